package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestRecoveryAfterRestoreInModeFast lets a node recover from peers that hold only the promise that a restore wrote. No
// node owns that ballot in ModeFast. If the replies were dropped as invalid, the node would never vote again.
func TestRecoveryAfterRestoreInModeFast(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1, Mode: ModeFast})
	defer c.close()
	for _, nd := range c.nodes {
		nd.r.begin()
		nd.r.acceptor.promise(wire.NewBallot(1, nd.id))
		c.collect(nd)
	}
	c.syncAll()
	c.loseAndRecover(1, 2, 3)
	if st := c.node(1).r.Status(); st.Incarnation == 0 {
		t.Errorf("%d of 2 replies count, and %d messages were ignored", st.Healing, st.Ignored)
	}
}

// TestHoleKeepsItsBackOff lets a node that fills a hole lose to another proposer's Accept. If it then forgot its lost
// duels, several such nodes would keep disturbing each other on a long link.
func TestHoleKeepsItsBackOff(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1, Mode: ModeBasic})
	defer c.close()
	r := c.node(1).r.mode.(*basic)
	r.startRun(1, nil)
	u, _ := r.find(1)
	u.hole = true
	b := wire.NewBallot(5, 2)
	r.acceptor.cast(r.log.get(1), 1, b, wire.ScopeSlot, 0, sealedNoop(r, b))
	r.overtaken(1, b)
	if u, _ = r.find(1); u == nil || u.lost != 1 {
		t.Errorf("the run is %+v, want one that has lost a duel", u)
	}
	c.collect(c.node(1))
}

func sealedNoop(r *basic, b wire.Ballot) *wire.Buffer {
	f := wire.NewNoopAccept()
	wire.SealAcceptIn(f, r.c.Cluster, r.c.Group, b.Node(), b, 1, 0, wire.ScopeSlot)
	return f
}
