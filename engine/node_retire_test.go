package engine

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestCloseTransfersLeadership checks that the nearest peer leads when Close returns, and that no command is left with
// an unknown outcome.
func TestCloseTransfersLeadership(t *testing.T) {
	for _, lease := range []time.Duration{0, 2 * time.Second} {
		for near, sites := range map[wire.NodeID][]int{2: {0, 0, 1}, 3: {0, 1, 0}} {
			t.Run(fmt.Sprint(lease, sites), virtual(func(t *testing.T) {
				layout := handoverScenario{Sites: sites, Spokes: []time.Duration{0, 30 * time.Millisecond}, Lease: lease}
				c := layout.start(t, false)
				g := c.Nodes[1].Group(1)
				var callers sync.WaitGroup
				defer callers.Wait()
				for range 4 {
					callers.Go(func() {
						var err error
						for err == nil {
							_, err = g.Propose(t.Context(), []byte("x"))
						}
						if !errors.Is(err, ErrClosed) || MayBeDone(err) {
							t.Errorf("Propose: %v", err)
						}
					})
				}
				time.Sleep(time.Second)
				began := time.Now()
				c.Stop(1)
				if took := time.Since(began); !c.Nodes[near].Group(1).ledHere() || took > 20*time.Millisecond {
					t.Errorf("Close took %v, and then node %d leads", took, c.leader().c.Node)
				}
			}))
		}
	}
}

// TestIdleLeaderNamesNearestPeer has peers that have voted in the same slots, so only their distance tells them apart.
func TestIdleLeaderNamesNearestPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := handoverScenario{Sites: []int{0, 1, 0}, Spokes: []time.Duration{0, 30 * time.Millisecond}}.start(t, false)
		for range 10 {
			c.propose("x")
			time.Sleep(time.Second)
		}
		c.Stop(1)
		if id := c.leader().c.Node; id != 3 {
			t.Errorf("node %d leads", id)
		}
	})
}

// TestCloseTransfersQuiescentGroups stops two nodes. The second must not name the first, although its groups have had no
// ticks since they last heard from it.
func TestCloseTransfersQuiescentGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := handoverCluster(t, 5, func(c *Config) { c.Groups = 40 })
		for _, id := range []wire.NodeID{1, 2} {
			began := time.Now()
			c.Stop(id)
			time.Sleep(time.Millisecond)
			leaderless := slices.ContainsFunc(c.Nodes[3].groups, func(g *Group) bool { return g.loop.Leader() <= id })
			if took := time.Since(began); leaderless || took > 50*time.Millisecond {
				t.Errorf("node %d took %v to close; a group has no leader: %v", id, took, leaderless)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

// TestCloseDoesNotWaitForLostPeers checks that a successor which never answers delays Close only briefly.
func TestCloseDoesNotWaitForLostPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := handoverCluster(t, 3, func(c *Config) { c.ElectionTicks = 100 })
		c.Net.Isolate(leader.c.Node, true)
		began := time.Now()
		c.Stop(leader.c.Node)
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

// TestDistantSuccessorWins checks that a node beside the old leader, which hears the Resign first, does not take its place.
func TestDistantSuccessorWins(t *testing.T) {
	for _, trip := range []time.Duration{80, 150, 250} {
		t.Run(fmt.Sprint(int(trip)), virtual(func(t *testing.T) {
			layout := handoverScenario{Sites: []int{0, 0, 1}, Spokes: []time.Duration{0, trip * time.Millisecond}, Prefer: 1}
			c := layout.start(t, false)
			c.must(c.Nodes[1].Group(1).Transfer(t.Context(), 3))
		}))
	}
}

// TestFailedPeerIsNoSuccessor breaks the nearest peer. If a leader named it, writes would wait for an election timeout.
func TestFailedPeerIsNoSuccessor(t *testing.T) {
	for name, inject := range map[string]func(*cluster){
		"disk": func(c *cluster) {
			c.Nodes[2].c.FS.(slowDisk).extra.Store(int64(3 * time.Second))
			c.propose("x")
			time.Sleep(time.Second)
		},
		"silence": func(c *cluster) {
			c.Net.Isolate(2, true)
			time.Sleep(200 * time.Millisecond)
		},
	} {
		t.Run(name, virtual(func(t *testing.T) {
			c := handoverScenario{Sites: []int{0, 0, 1, 1, 1}, Spokes: []time.Duration{0, 30 * time.Millisecond}}.start(t, false)
			for range 10 {
				c.propose("x")
				time.Sleep(200 * time.Millisecond)
			}
			inject(c)
			began := time.Now()
			if err := c.Nodes[1].Group(1).Transfer(t.Context(), 2); !errors.Is(err, ErrTransfer) {
				t.Errorf("Transfer: %v", err)
			}
			c.Stop(1)
			c.propose("x")
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("writes paused for %v", took)
			}
		}))
	}
}

// TestRollingRestartDoesNotPause names a successor that has just started, and so still expects the preferred leader.
func TestRollingRestartDoesNotPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := handoverCluster(t, 3, func(c *Config) { c.Prefer = 1 })
		for _, id := range []wire.NodeID{2, 3} {
			c.Stop(id)
			c.Start(id)
			time.Sleep(200 * time.Millisecond)
		}
		began := time.Now()
		c.Stop(1)
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("Close took %v, and then node %d leads", took, c.leader().c.Node)
		}
	})
}
