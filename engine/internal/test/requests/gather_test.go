package requests

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// outcomes is a CommandDone that records results in the order of their arrival.
type outcomes struct {
	mu   sync.Mutex
	text []string
	errs []error
	left sync.WaitGroup
}

func (o *outcomes) CommandDone(r *engine.CommandResult) {
	o.mu.Lock()
	o.text, o.errs = append(o.text, string(r.Result)), append(o.errs, r.Err)
	o.mu.Unlock()
	o.left.Done()
}

// TestGoKeepsOrderAndResults checks that commands from one goroutine are executed once and in order, and get their own
// results, even when they span several full blocks.
func TestGoKeepsOrderAndResults(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testGoKeepsOrderAndResults)
}

func testGoKeepsOrderAndResults(t *testing.T) {
	// A long election timeout keeps a stalled machine from replacing the leader.
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) { c.Window, c.ElectionTicks = 2, 250 })
	g := c.Leader().Group(1)
	const n = 3*request.GatherCommands + 17
	var o outcomes
	o.left.Add(n)
	for i := range n {
		if err := g.Go(fmt.Appendf(nil, "c%d", i), &o); err != nil {
			t.Fatal(err)
		}
	}
	o.left.Wait()
	for i := range n {
		if want := fmt.Sprintf("c%d:1", i); o.text[i] != want || o.errs[i] != nil {
			t.Fatalf("outcome %d: %q, %v; want %q", i, o.text[i], o.errs[i], want)
		}
	}
	if blocks := g.Metrics().Blocks; blocks >= n/10 {
		t.Errorf("%d blocks for %d commands: nothing was gathered", blocks, n)
	}
	if left := rig.Stages(g).Requests.Bytes(); left != 0 {
		t.Errorf("%d bytes still count as waiting", left)
	}
}

// TestGoTakesEverySize checks that Go accepts commands around the block size and up to the size limit without
// truncating them.
func TestGoTakesEverySize(t *testing.T) { synctest.Test(t, testGoTakesEverySize) }

func testGoTakesEverySize(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.Fsync = wal.Policy{Mode: wal.Never} })
	g := c.Leader().Group(1)
	sizes := []int{0, 1, 127, 128, request.GatherBytes - 100, request.GatherBytes - 1, request.GatherBytes,
		request.GatherBytes + 1,
		wire.CommandBytesMax}
	var o outcomes
	for _, n := range sizes {
		o.left.Add(1)
		if err := g.Go(make([]byte, n), &o); err != nil {
			t.Fatalf("%d bytes: %v", n, err)
		}
	}
	o.left.Wait()
	for i, n := range sizes {
		if o.errs[i] != nil || len(o.text[i]) != n+len(":1") {
			t.Errorf("%d bytes: result of %d bytes, %v", n, len(o.text[i]), o.errs[i])
		}
	}
	if err := g.Go(make([]byte, wire.CommandBytesMax+1), &o); !errors.Is(err, engine.ErrTooLarge) {
		t.Errorf("one byte too many: %v", err)
	}
}

// TestGoIsRefused checks that Go fails with *NotLeaderError on a follower and with ErrClosed on a closed node.
func TestGoIsRefused(t *testing.T) { synctest.Test(t, testGoIsRefused) }

func testGoIsRefused(t *testing.T) {
	c := rig.NewCluster(t, 3, false, nil)
	leader := c.Leader()
	for _, n := range c.Nodes {
		if n == leader {
			continue
		}
		testcluster.Eventually(t, "the follower knows the leader",
			func() bool { return n.Group(1).Status().Leader == rig.ID(leader) })
		testcluster.Eventually(t, "it has heard of the leader", func() bool {
			return n.Group(1).Status().Leader == rig.ID(leader)
		})
		var o outcomes
		o.left.Add(1)
		if err := n.Group(1).Go([]byte("x"), &o); err != nil {
			t.Fatal(err)
		}
		o.left.Wait()
		var not *engine.NotLeaderError
		if !errors.As(o.errs[0], &not) || not.Leader != rig.ID(leader) {
			t.Errorf("follower: %v", o.errs[0])
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if err := n.Group(1).Go([]byte("x"), &o); !errors.Is(err, engine.ErrClosed) {
			t.Errorf("closed: %v", err)
		}
		return
	}
}
