package client

import (
	"runtime"
	"testing"
)

// TestReturningCallersShareABlock submits commands one by one after as many have completed. If the first of them were
// sent at once, each round would take several blocks. If fewer commands follow, they must still be sent.
func TestReturningCallersShareABlock(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the manager must not run in the middle of a round
	const callers = 64
	f := newFakeCluster(t, 1)
	c := dial(t, testConfig(f))
	x, next := newCollector(), 0
	round := func(n int) (blocks uint64) {
		before := c.Stats().Blocks
		for range n {
			next++
			x.propose(t, c, name(next))
		}
		eventually(t, "the commands are sent", func() bool { return c.Stats().Commands == uint64(next) })
		x.wg.Wait()
		eventually(t, "the client is idle", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.dispatching == 0 && !c.lingering
		})
		return c.Stats().Blocks - before
	}
	for range 4 { // the client starts with small blocks, until it knows the size of the results
		round(callers)
	}
	for _, n := range []int{callers, callers, callers / 2, 1} {
		if blocks := round(n); blocks != 1 {
			t.Errorf("%d commands took %d blocks, want 1", n, blocks)
		}
	}
	x.check(t, f)
}
