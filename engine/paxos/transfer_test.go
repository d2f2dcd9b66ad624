package paxos

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestLeadersAreBalanced checks that each group has a different preferred leader, that this node is elected first, and
// that it regains leadership after an outage. The transfer must not leave any command's outcome unknown, and must wait
// until the node has been up for a long time.
func TestLeadersAreBalanced(t *testing.T) {
	c := newTestCluster(t, 3, Config{Spread: true, Seed: 7})
	defer c.close()
	for nodes, leaders := range map[int][]wire.NodeID{2: {1, 2, 1}, 3: {1, 2, 3, 1}} {
		for i, want := range leaders {
			r := New(Config{Group: wire.GroupID(i + 1), Self: 1, Nodes: c.cfg.Nodes[:nodes], Spread: true}, nil)
			if got := r.members.preferredLeader(); got != want {
				t.Errorf("of %d nodes, the preferred leader of group %d is node %d", nodes, i+1, got)
			}
			drain(r)
			r.Close()
		}
	}
	leads := func(id wire.NodeID) func() bool {
		return func() bool { l := c.leader(); return l != nil && l.id == id }
	}
	if !c.settle(3*30, leads(1)) {
		t.Fatal("the preferred leader is not elected first")
	}
	c.isolated = 1
	if !c.settle(3*30, func() bool { l := c.leader(); return l != nil && l.id != 1 }) {
		t.Fatal("no other node is elected")
	}
	c.isolated = 0

	// Node 1 is back and the load continues. Every command that the leader accepts must be chosen before it resigns.
	moved, taken, early := 0, 0, 0
	c.onEvent = func(n *testNode, e Event) {
		if e.Kind == EventLost && strings.Contains(e.Reason, "the preferred leader") {
			moved++
			if open := n.r.log.last() - n.r.learner.chosen; open != 0 {
				t.Errorf("node %d resigns with %d slots in flight", n.id, open)
			}
		}
	}
	back := c.settle(70*30, func() bool {
		l := c.leader()
		if early++; l == nil || l.id == 1 {
			return l != nil
		}
		if !l.r.Yielding() {
			if _, o := c.propose(l, fmt.Sprint("command ", taken)); o == Taken {
				taken++
			}
		}
		return false
	})
	if !back || moved != 1 || early < 30*30 {
		t.Errorf("preferred leader back = %v after %d ticks and %d transfers", back, early, moved)
	}
	if taken < early/2 {
		t.Errorf("%d commands were taken in %d ticks", taken, early)
	}
	if !c.settle(100, func() bool { return len(c.where) >= taken }) {
		t.Errorf("of %d commands %d were chosen", taken, len(c.where))
	}
	if !leads(1)() {
		t.Error("the preferred leader does not keep leadership")
	}
}

// TestTransfersBackOff checks that leadership is transferred less and less often to a preferred leader that keeps
// losing it. The back-off matters because each transfer costs the group an election.
func TestTransfersBackOff(t *testing.T) {
	testutil.Long(t)
	c := newTestCluster(t, 3, Config{Spread: true, Seed: 7})
	defer c.close()
	moved := 0
	c.onEvent = func(_ *testNode, e Event) {
		if e.Kind == EventLost && strings.Contains(e.Reason, "the preferred leader") {
			moved++
		}
	}
	const ticks = 60 * 60 * 100 // an hour
	for range ticks / 10 {
		c.settle(10, func() bool { return false })
		if l := c.leader(); l != nil && l.id == 1 {
			l.r.Resign("its disk stalls")
			l.r.election.deadline += 200 // let another node win the election
			c.collect(l)
		}
	}
	if moved < 2 || moved > 24 {
		t.Errorf("leadership was transferred %d times in an hour", moved)
	}
}

// TestTransfer checks that a leadership transfer soon produces a new leader, and that the target node wins at least
// nine out of ten of these elections.
func TestTransfer(t *testing.T) {
	for _, c := range []struct {
		nodes int
		lease int64 // in ticks
	}{{3, 0}, {5, 0}, {3, 20}, {5, 20}} {
		nodes, lease := c.nodes, c.lease
		won, slowest := 0, 0
		const times = 40
		for seed := range uint64(times) {
			c := newTestCluster(t, nodes, Config{Seed: seed, Lease: lease})
			if !c.settle(300, func() bool { return c.leader() != nil }) {
				t.Fatal("no leader")
			}
			from := c.leader()
			to := wire.NodeID(1 + int(from.id)%nodes)
			if _, o := c.propose(from, "before"); o != Taken {
				t.Fatal(o)
			}
			for tries := 0; ; tries++ { // a new leader cannot transfer immediately
				o, err := from.r.Transfer(to)
				c.collect(from)
				if o == Taken {
					break
				}
				if tries == 50 {
					t.Fatalf("%v, %v", o, err)
				}
				c.settle(1, func() bool { return false })
			}
			ticks := 0
			if !c.settle(200, func() bool {
				ticks++
				l := c.leader()
				return l != nil && l != from
			}) {
				t.Fatalf("%d nodes, seed %d: no leader after the transfer", nodes, seed)
			}
			if c.leader().id == to {
				won++
			}
			slowest = max(slowest, ticks)
			c.close()
		}
		t.Logf("%d nodes, leases of %d: the target won %d of %d elections; the slowest took %d ticks", nodes, lease,
			won, times, slowest)
		if won < times*9/10 {
			t.Errorf("%d nodes, leases of %d: the target won only %d of %d elections", nodes, lease, won, times)
		}
	}
}

// TestPreferredLeads checks that the node in Config.Prefer is elected first, and leads again some time after it returns
// from an outage.
func TestPreferredLeads(t *testing.T) {
	c := newTestCluster(t, 3, Config{Prefer: 2, Seed: 3})
	defer c.close()
	leads := func() bool { l := c.leader(); return l != nil && l.id == 2 }
	if !c.settle(3*30, leads) {
		t.Fatal("the preferred leader is not elected first")
	}
	c.isolated = 2
	if !c.settle(3*30, func() bool { l := c.leader(); return l != nil && l.id != 2 }) {
		t.Fatal("no other node is elected")
	}
	c.isolated = 0
	if !c.settle(70*30, leads) {
		t.Error("the preferred leader does not regain leadership")
	}
}
