package client

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// TestReturningCallersShareABlock submits commands one by one after as many have completed. If the first of them were
// sent at once, each round would take several blocks. If fewer commands follow, they must still be sent.
func TestReturningCallersShareABlock(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the manager must not run in the middle of a round
	synctest.Test(t, returningCallers)
}

func returningCallers(t *testing.T) {
	const callers = 64
	f := newFakeCluster(t, 1)
	cfg := testConfig(f)
	c := dial(t, cfg)
	x, next := newCollector(), 0
	round := func(n int) (blocks uint64) {
		before := c.Stats().Blocks
		for range n {
			next++
			x.propose(t, c, name(next))
		}
		synctest.Wait()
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
	round(callers)
	time.Sleep(2 * returnWithin)
	if blocks := round(callers); blocks <= uint64(c.c.Pipeline) {
		t.Errorf("a burst after a pause took %d blocks: its first commands must go alone", blocks)
	}
	x.check(t, f)
}
