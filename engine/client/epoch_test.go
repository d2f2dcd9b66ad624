package client_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// epochChecker checks that epochs (leader ballots) never go backwards. An answer's epoch must be at least as high as
// every epoch that was seen before the request was sent.
type epochChecker struct {
	mu     sync.Mutex
	latest wire.Ballot
	seen   map[wire.Ballot]int
	modes  map[string]int
	faults []string
}

// epochs returns the number of distinct epochs seen in answers.
func (w *epochChecker) epochs() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.seen)
}

func (w *epochChecker) ask(what string, send func(client.Done) error) {
	w.mu.Lock()
	before := w.latest
	w.mu.Unlock()
	done := make(chan struct{})
	err := send(client.DoneFunc(func(r *client.Result) {
		w.mu.Lock()
		defer w.mu.Unlock()
		defer close(done)
		switch {
		case r.Err != nil: // a failed request has no meaningful epoch
		case r.Epoch == 0:
			w.faults = append(w.faults, what+" is answered in no epoch")
		case r.Epoch < before:
			w.faults = append(w.faults, fmt.Sprintf("%s is answered in epoch %v, an answer of epoch %v had come before", what, r.Epoch, before))
		default:
			w.latest = max(w.latest, r.Epoch)
			w.seen[r.Epoch]++
			w.modes[what]++
		}
	}))
	if err != nil {
		time.Sleep(time.Millisecond)
		return
	}
	<-done
}

// TestEpochs checks that the epoch (the leader's ballot) in replies never decreases, and that each new leader has a new
// epoch. While leaders restart, three clients send writes, quorum reads and lease reads. The test would catch a node
// that reports its own ballot instead of the current leader's.
func TestEpochs(t *testing.T) {
	testutil.Slow(t)
	c := newClusterWith(t, 3, false, func(cfg *engine.Config) { cfg.Lease = 100 * time.Millisecond })
	w := &epochChecker{seen: map[wire.Ballot]int{}, modes: map[string]int{}}
	var all sync.WaitGroup
	stop := make(chan struct{})
	for i := range 3 {
		cl := c.dial()
		all.Go(func() {
			key := []byte(fmt.Sprint("k", i))
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				switch n % 3 {
				case 0:
					w.ask("a write", func(d client.Done) error { return cl.Go(kv.AppendPut(nil, key, key), d) })
				case 1:
					w.ask("a read", func(d client.Done) error { return cl.GoQuery(kv.AppendQueryGet(nil, key), wire.QueryLinearizable, d) })
				case 2:
					w.ask("a read by lease", func(d client.Done) error { return cl.GoQuery(kv.AppendQueryGet(nil, key), wire.QueryLease, d) })
				}
			}
		})
	}
	const changes = 3
	stopped := uint64(0)
	leases := func() uint64 {
		n := stopped
		for _, node := range c.Nodes {
			n += node.Group(1).Metrics().LeaseReads
		}
		return n
	}
	for n := range changes + 1 {
		for end := time.Now().Add(20 * time.Second); w.epochs() <= n || leases() == 0; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("after %d changes of the leader: answers in %d epochs, %d by lease", n, w.epochs(), leases())
			}
		}
		time.Sleep(150 * time.Millisecond)
		if n == changes {
			break
		}
		id := c.leader()
		stopped += c.Nodes[id].Group(1).Metrics().LeaseReads
		c.Stop(id)
		c.leader()
		c.Start(id)
	}
	close(stop)
	all.Wait()
	for _, f := range w.faults {
		t.Error(f)
	}
	if len(w.modes) < 3 {
		t.Errorf("answers %v", w.modes)
	}
	t.Logf("epochs %v, answers %v, %d by lease", w.seen, w.modes, leases())
}
