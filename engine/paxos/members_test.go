package paxos

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// changesMax limits the number of nodes in a schedule, including removed ones.
const changesMax = 9

// readReplica adds a read replica. It is called before the faults begin, because joining nodes rarely catch up under
// faults.
func (c *simCluster) readReplica() {
	c.settle(100, func() bool { return c.leader() != nil })
	id := c.join(0).id
	added := c.settle(400, func() bool {
		if nd := c.leader(); nd != nil {
			c.change(nd, Change{Add: wire.Member{Node: id}, ReadReplica: true})
		}
		return c.configs[len(c.configs)-1].HasReadReplica(id)
	})
	if !added {
		c.t.Fatalf("LIVENESS: without faults, node %d does not become a read replica", id)
	}
}

// countChange counts the membership scenarios that cannot be recognized from the event kind alone.
func (c *simCluster) countChange(nd *testNode, e Event) {
	switch {
	case e.Kind == EventLost && e.Reason == "it is no longer a member":
		c.stats["removed leaders"]++
	case e.Kind == EventLeading && len(nd.r.members.proposed) > 0:
		c.stats["changes by the next leader"]++
	case e.Kind == EventChanged && c.cfg.Quorums != (Quorums{}):
		c.stats["changes with quorums that are no majorities"]++
	}
}

// randomChange asks the leader for a random change: adding a voter or a read replica, promoting a read replica, moving
// a node or removing a node.
func (c *simCluster) randomChange(rng *rand.Rand) {
	nd := c.leader()
	if nd == nil {
		return
	}
	m := nd.r.members.newest()
	all := m.All()
	if len(m.ReadReplicas) > 0 && rng.IntN(2) == 0 {
		c.change(nd, Change{Promote: m.ReadReplicas[rng.IntN(len(m.ReadReplicas))].Node})
	} else if rng.IntN(3) == 0 {
		c.randomMove(rng, nd)
	} else if rng.IntN(2) == 0 && len(all) < 6 {
		next := m.Last + 1
		for len(c.nodes) < int(next) && len(c.nodes) < changesMax {
			c.join([]wire.NodeID{0, 1}[rng.IntN(2)])
		}
		if int(next) <= len(c.nodes) {
			c.change(nd, Change{Add: wire.Member{Node: next}, ReadReplica: rng.IntN(2) == 0})
		}
	} else if len(all) > 1 {
		gone := all[rng.IntN(len(all))].Node
		if rng.IntN(3) == 0 {
			gone = nd.id
		}
		c.change(nd, Change{Remove: gone})
	}
}

// randomMove asks the leader to change a member's address. One time in three the member does not actually move, so the
// new address is wrong.
func (c *simCluster) randomMove(rng *rand.Rand, leader *testNode) {
	all := leader.r.members.newest().All()
	nd := c.node(all[rng.IntN(len(all))].Node)
	addr := fmt.Sprint("abc"[rng.IntN(3):][:1], nd.id)
	if rng.IntN(3) > 0 {
		nd.addr = addr
	}
	c.change(leader, Change{Move: wire.Member{Node: nd.id, Addr: addr}})
}

// TestLeaderCountsItsOwnPromise elects a leader on its peers' promises, before it learns that its own promise is
// durable. The leader must still count its own promise for a later membership change. Otherwise every change that needs
// the leader in its quorum would fail until the next election.
func TestLeaderCountsItsOwnPromise(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1})
	defer c.close()
	nd := c.node(1)
	nd.r.begin()
	nd.r.proposer.startPreVote()
	nd.r.proposer.startPrepare()
	c.collect(nd)
	nd.synced = len(nd.disk) // make the promise durable and send the Prepare, but do not tell the replica yet
	for _, g := range nd.waiting {
		c.emit(nd, g.to, g.frame)
	}
	nd.waiting = nil
	for _, n := range []wire.NodeID{2, 3} {
		c.to(wire.KindPrepare, 1, n)
	}
	for len(c.net) > 0 {
		c.deliver(0)
	}
	if nd.r.proposer.leading == nil {
		t.Fatal("node 1 does not lead")
	}
	c.stepUntil("the barrier is chosen", func() bool { return nd.applied > 0 })
	c.changeUpTo(Change{Remove: 3}, changeInForce)
}

// TestJoinerWithHungDisk checks that the leader gives up adding a node that answers heartbeats but completes no write.
// Otherwise the node would block all other changes for an hour.
func TestJoinerWithHungDisk(t *testing.T) {
	c := newTestCluster(t, 1, Config{Seed: 1})
	defer c.close()
	nd := c.node(1)
	c.settle(200, func() bool { return nd.applied > 0 })
	joiner := c.join(0)
	if o, err := c.change(nd, Change{Add: wire.Member{Node: joiner.id}}); o != Taken {
		t.Fatal(o, err)
	}
	ticks, limit := 0, diskHung*nd.r.c.ElectionTicks
	for ; nd.r.proposer.leading.change.on && ticks < 2*limit; ticks++ {
		for len(c.net) > 0 {
			c.deliver(0)
		}
		c.sync(nd, 1<<30)
		c.tick(nd)
		if joiner.synced == 0 {
			// Sync only the first promise, without which the node could not reply at all. Then let the disk hang.
			c.sync(joiner, 1)
		}
		c.tick(joiner)
	}
	if ticks < limit || ticks == 2*limit || nd.r.members.newest().Has(joiner.id) {
		t.Errorf("after %d ticks the members are %v", ticks, nd.r.Memberships())
	}
}

// TestUndecidedChangeIsForgotten lets a candidate find an unchosen membership change in phase 1. The only node that
// voted for the change then disappears, along with the node that it would have added. The candidate must eventually
// forget the change and become leader, instead of waiting forever for the new configuration's quorum.
func TestUndecidedChangeIsForgotten(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1})
	defer c.close()
	first, nd := c.node(1), c.node(3)
	(&trace{c: c}).elect(t, first)
	c.changeUpTo(Change{Add: wire.Member{Node: 4}}, changeProposed)
	c.net = nil
	c.crash(c.node(4), 0)
	c.crash(c.node(2), 0)
	first.r.Resign("it is told to")
	c.collect(first)
	(&trace{c: c}).elect(t, nd)
	if len(nd.r.members.proposed) == 0 {
		t.Fatal("node 3 has not found the change")
	}
	c.crash(first, 0)
	c.stepUntil("phase 1 times out", func() bool { return nd.r.election.role == Probing })
	c.told = true
	c.start(c.node(2))
	for range (undecidedFor + 5) * nd.r.c.ElectionTicks {
		c.tick(nd) // node 2 gets no ticks, so it starts no election
		(&trace{c: c}).settle()
	}
	if c.leader() != nd {
		t.Errorf("node 3 is %v, want the leader", nd.r.election.role)
	}
}

// TestRecoveringNodeReportsRemoval checks that a recovering node reports a removal that it has learned from the log,
// although it never learns the slot in which the removal takes effect. It would otherwise wait for recovery forever.
func TestRecoveringNodeReportsRemoval(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1, Window: 2, Alpha: 8})
	defer c.close()
	nd := c.node(3)
	(&trace{c: c}).elect(t, c.node(1))
	c.changeUpTo(Change{Remove: 3}, changeProposed)
	c.stepUntil("node 3 learns the change", nd.r.members.upcoming)
	c.isolated = nd.id
	c.settle(1, func() bool { return false })
	nd.r.Doubt("it is told to")
	c.collect(nd)
	if nd.r.Status().Removed {
		t.Fatal("node 3 knew of its removal before, so the test proves nothing")
	}
	if !c.settle(2*nd.r.c.ElectionTicks, func() bool { return nd.r.Status().Removed }) {
		t.Error("node 3 does not report its removal")
	}
}

// TestCandidateWithOldMembers checks that a candidate learns of a change that it has missed, even if it never gets a
// quorum of the old members. Node 2 grants pre-votes, but its disk hangs. Node 3 would otherwise repeat phase 1 forever,
// and keep resetting the election timer of node 1, although the two form a quorum of the new members.
func TestCandidateWithOldMembers(t *testing.T) {
	c := newTestCluster(t, 4, Config{Seed: 1, Window: 2, Alpha: 2})
	defer c.close()
	first, nd := c.node(1), c.node(3)
	(&trace{c: c}).elect(t, first)
	c.isolated = nd.id
	c.changeUpTo(Change{Remove: 4}, changeInForce)
	c.crash(c.node(4), 0)
	first.r.Resign("it is told to")
	c.collect(first)
	c.node(2).r.PeerGone(first.id)
	c.net, c.isolated = nil, 0
	for range 5 * nd.r.c.ElectionTicks {
		c.tick(nd)
		c.sync(nd, 1<<30)
		c.sync(first, 1<<30)
		for len(c.net) > 0 {
			c.deliver(0)
		}
	}
	if c.leader() != nd {
		t.Errorf("node 3 is %v with the members %v, want the leader", nd.r.election.role, nd.r.Memberships())
	}
}

// TestCandidateFindsChosenChange checks that a candidate that finds missed changes in phase 1 catches up even if the
// messages with the current members are lost. The quorum of the members in between is gone for good.
func TestCandidateFindsChosenChange(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1, Window: 2, Alpha: 2})
	defer c.close()
	nd := c.node(3)
	(&trace{c: c}).elect(t, c.node(1))
	c.isolated = nd.id
	c.changeUpTo(Change{Add: wire.Member{Node: 4}}, changeInForce)
	c.changeUpTo(Change{Remove: 4}, changeInForce)
	c.settle(10, func() bool { return false })
	c.crash(c.node(1), 0)
	c.crash(c.node(4), 0)
	c.node(2).r.PeerGone(1)
	c.net, c.isolated = nil, 0
	for range 3 * nd.r.c.ElectionTicks {
		c.tick(nd)
		c.sync(nd, 1<<30)
		c.sync(c.node(2), 1<<30)
		for len(c.net) > 0 {
			if h, _ := wire.CheckFrame(c.net[0].frame); h.Kind == wire.KindMembers {
				c.net = c.net[1:]
			} else {
				c.deliver(0)
			}
		}
	}
	if nd.applied != c.maxSeen {
		t.Errorf("node 3 has learned %d of %d slots", nd.applied, c.maxSeen)
	}
}

// TestRemovedNodeStaysAwakeWhileNeeded checks that a lagging node that has been told of its removal catches up before
// it quiesces. The old members decide the slots before the removal takes effect, and their quorum needs this node.
func TestRemovedNodeStaysAwakeWhileNeeded(t *testing.T) {
	c := newTestCluster(t, 4, Config{Seed: 1, Window: 2, Alpha: 8})
	defer c.close()
	nd, up := c.node(3), []wire.NodeID{1, 2}
	(&trace{c: c}).elect(t, c.node(1))
	c.isolated = nd.id
	first := c.changeUpTo(Change{Remove: 3}, changeChosen)
	c.crash(c.node(4), 0)
	c.net, c.isolated = nil, 0
	chosen := first.r.learner.chosen
	for range 3 * nd.r.c.ElectionTicks {
		for _, x := range c.nodes[:3] {
			c.sync(x, 1<<30)
			if x != nd || !nd.r.Status().Removed || !nd.r.Restful(up) {
				c.tick(x)
			}
		}
		for len(c.net) > 0 {
			c.deliver(0)
		}
	}
	if !nd.r.Status().Removed || nd.r.learner.chosen < chosen {
		t.Errorf("node 3 has learned %d of %d slots, removed: %v", nd.r.learner.chosen, chosen, nd.r.Status().Removed)
	}
}

// TestRemovedNodeQuiescesWithoutLeader checks that a removed node notices the loss of its leader, because it would
// otherwise refuse pre-votes forever. It then quiesces.
func TestRemovedNodeQuiescesWithoutLeader(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1})
	defer c.close()
	nd := c.node(3)
	(&trace{c: c}).elect(t, c.node(1))
	c.settle(5, func() bool { return false })
	c.isolated = nd.id
	nd.r.Dismiss()
	c.collect(nd)
	if !c.settle(3*nd.r.c.ElectionTicks, func() bool { return nd.r.Restful(nil) }) || nd.r.election.leader != 0 {
		t.Errorf("quiescent: %v with leader %d, want quiescent with none", nd.r.Restful(nil), nd.r.election.leader)
	}
}
