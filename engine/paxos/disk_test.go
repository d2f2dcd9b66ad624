package paxos

import (
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// slowDisks runs a cluster in which each write of node i takes ticks[i] ticks, with a client that proposes one value at a
// time. It returns the number of values chosen in the given number of ticks.
func (c *simCluster) slowDisks(ticks []int, rounds int) int {
	before, writing, done := len(c.where), make([]int, len(c.nodes)), make([]int, len(c.nodes))
	for now := range rounds {
		for i, nd := range c.nodes {
			if nd.r == nil {
				continue
			}
			if writing[i] == 0 {
				writing[i], done[i] = len(nd.disk)-nd.synced, now+ticks[i]
			}
			if now >= done[i] {
				c.sync(nd, writing[i])
				writing[i] = 0
			}
			c.tick(nd)
			for len(c.net) > 0 {
				c.deliver(0)
			}
		}
		if nd := c.leader(); nd != nil && nd.r.Status().InFlight == 0 {
			c.token++
			c.propose(nd, fmt.Sprint(c.token))
		}
	}
	return len(c.where) - before
}

// If every quorum has a slow disk, a leader or a candidate that gave up would be replaced by one that does no better, and
// nothing would be chosen. Once the disks are fast again, a disk that hangs must be noticed as early as before.
func TestSlowDisks(t *testing.T) {
	testutil.Slow(t)
	seeds := *seedsFlag / 300
	if !testutil.LongEnabled() {
		seeds = min(seeds, 1)
	}
	for _, mode := range []Mode{ModeMulti, ModeFast, ModeBasic} {
		for _, ticks := range [][]int{{70, 70, 70}, {300, 300, 300}, {0, 70, 70}, {70, 200, 0}, {40, 90, 300}} {
			for seed := range seeds {
				t.Run(fmt.Sprint(mode, ticks, seed), func(t *testing.T) {
					c := newTestCluster(t, 3, Config{Mode: mode, Seed: seed})
					defer c.close()
					if seed%2 == 0 { // otherwise the first election is slow too
						(&trace{c: c, quiet: true}).elect(t, c.node(1))
					}
					slowest := max(ticks[0], ticks[1], ticks[2])
					if n := c.slowDisks(ticks, 100*slowest); n < 5 || mode == ModeMulti && (n < 40 || c.stats["leading"] > 3) {
						t.Fatalf("%d values are chosen in the time of 100 writes, under %d leaders", n, c.stats["leading"])
					}
					c.slowDisks([]int{0, 0, 0}, 200)
					nd, hangs := c.leader(), []int{0, 0, 0}
					hangs[nd.id-1] = 1 << 20
					if c.slowDisks(hangs, nd.r.c.StallTicks+2); nd.r.election.role != Follower {
						t.Errorf("node %d is still a %v, although only its disk hangs", nd.id, nd.r.election.role)
					}
				})
			}
		}
	}
}
