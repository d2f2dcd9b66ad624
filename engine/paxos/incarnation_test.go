package paxos

import (
	"fmt"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestRecalledIncarnationIsSent covers a node that becomes a contact only after the start, with an incarnation loaded
// from disk. If messages omitted the number, an emptied read replica would never learn it, and its promotion would hang.
func TestRecalledIncarnationIsSent(t *testing.T) {
	ins := incarnations{env: &env{nodes: []wire.NodeID{1}}, remembered: map[wire.NodeID]uint64{3: 1 << 32}}
	ins.recall(0)
	ins.start()
	ins.nodes = append(ins.nodes, 3)
	ins.recall(1)
	if got := incarnationOf(&wire.Message{Incarnations: ins.stamp}, 3); got != 1<<32 {
		t.Errorf("messages list incarnation %d for node 3", got)
	}
}

// A node that loses the records of a recovery and of its next elections must not use those ballots again, although no
// peer has seen them. The cluster fails the test if it does.
func TestBallotsAfterTwoLosses(t *testing.T) {
	for _, mode := range []Mode{ModeMulti, ModeFast} {
		c := newTestCluster(t, 3, Config{Mode: mode, Seed: 1})
		(&trace{c: c, quiet: true}).elect(t, c.node(1))
		nd := c.node(3)
		kept := len(nd.disk)
		for range 2 {
			c.crash(nd, 0)
			c.rot(nd, len(nd.disk)-kept)
			c.start(nd)
			if !c.settle(20, func() bool { return nd.recoveryReason == "" }) {
				t.Fatalf("mode %v: node 3 does not recover", mode)
			}
			for range 3 {
				c.candidate(3)
				c.net = nil
			}
		}
		c.close()
	}
}

// TestReplyToAnEarlierRecovery delays the replies to a node's recovery until the node has recovered, voted, lost that vote
// and begun to recover again. The old replies lack the vote, so they must not end the second recovery.
func TestReplyToAnEarlierRecovery(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1})
	defer c.close()
	tr, nd := &trace{c: c, quiet: true}, c.node(3)
	tr.elect(t, c.node(1))
	lose := func() {
		c.crash(nd, 0)
		c.rot(nd, 1)
		c.start(nd)
		c.poll(nd)
	}
	vote := func() { // in a slot that stays open, so that both recoveries ask for the same slots
		c.propose(c.node(1), fmt.Sprint(len(nd.disk)))
		c.to(wire.KindAccept, 1, 3)
		c.net = nil
	}
	vote()
	vote()
	lose()
	c.to(wire.KindHealRequest, 3, 1)
	c.to(wire.KindHealRequest, 3, 2)
	late := slices.DeleteFunc(slices.Clone(c.net), func(p packet) bool { return p.kind() != wire.KindHealReply })
	tr.settle()
	if len(late) < 2 || nd.r.Status().Suspect != "" {
		t.Fatalf("%d replies, status %+v", len(late), nd.r.Status())
	}
	vote()
	lose()
	for _, p := range late {
		c.hand(p)
		c.sync(nd, 1<<30)
	}
	if nd.r.Status().Suspect == "" {
		t.Error("the node has recovered from replies that are older than its vote")
	}
}

// TestRetryIsNotRecordedAsOwnIncarnation checks that a later run knows of a repeated recovery request, but keeps its
// incarnation. It could otherwise not tell that a peer knows a later one, which may be the only evidence of a rollback.
func TestRetryIsNotRecordedAsOwnIncarnation(t *testing.T) {
	const retried = 3<<32 | 7
	for peer, want := range map[wire.NodeID]uint64{2: retried, noNode: 0} {
		ins := incarnations{env: &env{nodes: []wire.NodeID{1, peer}}, numbers: []uint64{1 << 32, 0}}
		ins.start()
		ins.retried = retried
		var st State
		st.loadIncarnations(ins.forRecord())
		later := incarnations{env: ins.env, remembered: st.incarnations}
		later.recall(0)
		later.recall(1)
		later.start()
		if later.retried != want || !slices.Equal(later.numbers, ins.numbers) {
			t.Errorf("beside node %d, a later run has the request %#x and the incarnations %#x", peer, later.retried, later.numbers)
		}
	}
}

func TestRetryIsLeftOutOfFullRecord(t *testing.T) {
	ins := incarnations{env: &env{}, retried: 3 << 32}
	for n := range wire.NodeID(wire.NodesMax) {
		ins.nodes, ins.numbers = append(ins.nodes, n+1), append(ins.numbers, 1<<32)
	}
	ins.set(0, 1<<32)
	if got := len(slices.Collect(wire.IterIncarnations(ins.forRecord()).All())); got != wire.NodesMax {
		t.Errorf("the record lists %d incarnations, and the limit is %d", got, wire.NodesMax)
	}
}
