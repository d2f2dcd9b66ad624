//go:build !race

package client_test

import (
	"math"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// reader repeatedly queries the same list of keys.
type reader struct {
	t    *testing.T
	cl   *client.Client
	mode wire.QueryMode
	reqs [][]byte
	done chan struct{}
}

func (r *reader) QueriesDone(res *client.QueriesResult) {
	n := 0
	for {
		one, ok := res.Next()
		if !ok {
			break
		}
		if one.Err != nil || len(one.Reply) == 0 {
			r.t.Errorf("query %d: %q, %v", n, one.Reply, one.Err)
		}
		n++
	}
	if res.Err != nil || n != len(r.reqs) {
		r.t.Errorf("%d answers to %d queries, %v", n, len(r.reqs), res.Err)
	}
	r.done <- struct{}{}
}

func (r *reader) read() {
	list := r.cl.NewQueries(r.mode)
	for _, req := range r.reqs {
		list.Add(req)
	}
	if err := r.cl.Ask(list, r); err != nil {
		r.t.Fatal(err)
	}
	<-r.done
}

// messagesOf returns how many messages the leader of three nodes sends while fn runs, apart from its heartbeats.
func messagesOf(leader *engine.Node, fn func()) int64 {
	const followers, heartbeat = 2, 20 * time.Millisecond // the default interval
	began := time.Now()
	before := leader.Group(1).Metrics().MessagesSent
	fn()
	sent := leader.Group(1).Metrics().MessagesSent - before
	return int64(sent) - followers*int64(time.Since(began)/heartbeat)
}

// TestReadsDoNotAllocate checks that reads allocate nothing in the client or the nodes. It also checks that a list of
// reads causes only a few messages between the nodes. Otherwise garbage collection and system calls would dominate the
// cost of a read. Periodic work is not counted, because a slow machine would do more of it.
func TestReadsDoNotAllocate(t *testing.T) {
	c := newClusterWith(t, 3, false, func(cfg *engine.Config) { cfg.Lease = 100 * time.Millisecond })
	cl := c.dial()
	const keys, rounds = 500, 50
	put(t, cl, 10, 16)
	leader := c.Nodes[c.leader()]
	for _, mode := range []wire.QueryMode{wire.QueryLinearizable, wire.QueryLease, wire.QueryStale} {
		r := &reader{t: t, cl: cl, mode: mode, done: make(chan struct{}, 1)}
		for i := range keys {
			r.reqs = append(r.reqs, kv.AppendQueryGet(nil, queryKey(i%20))) // half of the keys do not exist
		}
		readAll := func() {
			for range rounds {
				r.read()
			}
		}
		allocated, sent := int64(math.MaxInt64), int64(math.MaxInt64)
		tooMany := func() bool { return allocated > rounds*keys/1000 || sent > rounds*keys/100 }
		for try := 0; try < 8 && tooMany(); try++ {
			sent = min(sent, messagesOf(leader, readAll)) // also warms the buffer pools before allocations are counted
			allocated = min(allocated, testutil.CountAllocs(readAll))
		}
		t.Logf("mode %d: %d allocations and %d messages for %d lists of %d reads", mode, allocated, sent, rounds, keys)
		if tooMany() {
			t.Errorf("mode %d: %d allocations and %d messages for %d reads", mode, allocated, sent, rounds*keys)
		}
	}
}
