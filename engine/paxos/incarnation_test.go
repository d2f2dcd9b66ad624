package paxos

import (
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
