package leaders

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestCloseTransfersLeadership checks that the nearest peer leads when Close returns, and that no command is left with
// an unknown outcome.
func TestCloseTransfersLeadership(t *testing.T) {
	for _, lease := range []time.Duration{0, 2 * time.Second} {
		for near, sites := range map[wire.NodeID][]int{2: {0, 0, 1}, 3: {0, 1, 0}} {
			t.Run(fmt.Sprint(lease, sites), rig.Virtual(func(t *testing.T) {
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
						if !errors.Is(err, engine.ErrClosed) || engine.MayBeDone(err) {
							t.Errorf("Propose: %v", err)
						}
					})
				}
				time.Sleep(time.Second)
				began := time.Now()
				c.Stop(1)
				if took := time.Since(began); !rig.Leads(c.Nodes[near].Group(1)) || took > 20*time.Millisecond {
					t.Errorf("Close took %v, and then node %d leads", took, rig.ID(c.Leader()))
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
			c.Propose("x")
			time.Sleep(time.Second)
		}
		c.Stop(1)
		if id := rig.ID(c.Leader()); id != 3 {
			t.Errorf("node %d leads", id)
		}
	})
}

// TestCloseTransfersQuiescentGroups stops two nodes. The second must not name the first, although its groups have had no
// ticks since they last heard from it.
func TestCloseTransfersQuiescentGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := handoverCluster(t, 5, func(c *engine.Config) { c.Groups = 40 })
		for _, id := range []wire.NodeID{1, 2} {
			began := time.Now()
			c.Stop(id)
			time.Sleep(time.Millisecond)
			leaderless := slices.ContainsFunc(rig.Groups(c.Nodes[3]), func(g *engine.Group) bool {
				return rig.Stages(g).Loop.Leader() <= id
			})
			if took := time.Since(began); leaderless || took > 50*time.Millisecond {
				t.Errorf("node %d took %v to close; a group has no leader: %v", id, took, leaderless)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

// TestSeveralNodesCloseTogether stops two of five nodes, which may name each other, and then the rest. Neither a group nor a
// call of Close may wait for a successor that has stopped.
func TestSeveralNodesCloseTogether(t *testing.T) {
	gaps := []int{0, 1, 4}
	if testutil.LongEnabled() {
		gaps = []int{0, 1, 2, 3, 4, 5, 6, 7}
	}
	for _, gap := range gaps {
		t.Run(fmt.Sprint(gap), rig.Virtual(func(t *testing.T) {
			c, _ := handoverCluster(t, 5, func(c *engine.Config) {
				c.Groups = 20
				c.ElectionTicks = 100
			})
			c.Net.SetFault(transport.Fault{DelayMin: time.Millisecond, DelayMax: time.Millisecond})
			closeAll := func(ids ...wire.NodeID) {
				began := time.Now()
				var closing sync.WaitGroup
				for _, id := range ids {
					closing.Go(func() { c.Nodes[id].Close() })
					time.Sleep(time.Duration(gap) * time.Millisecond)
				}
				closing.Wait()
				if took := time.Since(began); took > 200*time.Millisecond {
					t.Errorf("nodes %v took %v to close", ids, took)
				}
			}
			closeAll(1, 2)
			time.Sleep(300 * time.Millisecond)
			for _, g := range rig.Groups(c.Nodes[3]) {
				if leader := rig.Stages(g).Loop.Leader(); leader <= 2 {
					t.Errorf("group %d has the leader %d", g.ID(), leader)
				}
			}
			closeAll(3, 4, 5)
		}))
	}
}

// TestCloseDoesNotWaitForLostPeers checks that a successor which never answers delays Close only briefly.
func TestCloseDoesNotWaitForLostPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := handoverCluster(t, 3, func(c *engine.Config) { c.ElectionTicks = 100 })
		c.Net.Isolate(rig.ID(leader), true)
		began := time.Now()
		c.Stop(rig.ID(leader))
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

// TestDistantSuccessorWins checks that a node beside the old leader, which hears the Resign first, does not take its place.
func TestDistantSuccessorWins(t *testing.T) {
	for _, trip := range []time.Duration{80, 150, 250} {
		t.Run(fmt.Sprint(int(trip)), rig.Virtual(func(t *testing.T) {
			layout := handoverScenario{Sites: []int{0, 0, 1}, Spokes: []time.Duration{0, trip * time.Millisecond}, Prefer: 1}
			c := layout.start(t, false)
			c.Must(c.Nodes[1].Group(1).Transfer(t.Context(), 3))
		}))
	}
}

// TestFailedPeerIsNoSuccessor breaks the nearest peer. If a leader named it, writes would wait for an election timeout.
func TestFailedPeerIsNoSuccessor(t *testing.T) {
	for name, inject := range map[string]func(*rig.Cluster){
		"disk": func(c *rig.Cluster) {
			rig.ConfigOf(c.Nodes[2]).FS.(rig.SlowDisk).Extra.Store(int64(3 * time.Second))
			c.Propose("x")
			time.Sleep(time.Second)
		},
		"silence": func(c *rig.Cluster) {
			c.Net.Isolate(2, true)
			time.Sleep(200 * time.Millisecond)
		},
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			c := handoverScenario{Sites: []int{0, 0, 1, 1, 1},
				Spokes: []time.Duration{0, 30 * time.Millisecond}}.start(t, false)
			for range 10 {
				c.Propose("x")
				time.Sleep(200 * time.Millisecond)
			}
			inject(c)
			began := time.Now()
			if err := c.Nodes[1].Group(1).Transfer(t.Context(), 2); !errors.Is(err, engine.ErrTransfer) {
				t.Errorf("Transfer: %v", err)
			}
			c.Stop(1)
			c.Propose("x")
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("writes paused for %v", took)
			}
		}))
	}
}

// TestRollingRestartDoesNotPause names a successor that has just started, and so still expects the preferred leader.
func TestRollingRestartDoesNotPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := handoverCluster(t, 3, func(c *engine.Config) { c.Prefer = 1 })
		for _, id := range []wire.NodeID{2, 3} {
			c.Stop(id)
			c.Start(id)
			time.Sleep(200 * time.Millisecond)
		}
		began := time.Now()
		c.Stop(1)
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("Close took %v, and then node %d leads", took, rig.ID(c.Leader()))
		}
	})
}
