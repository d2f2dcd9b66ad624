package identity

import (
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

func unattended(c *Config) { c.InitialMembers = []wire.NodeID{1, 2, 3} }

// TestUnattendedBootstrap checks that unattended nodes bootstrap a cluster once all initial members are up, and not
// before, since a missing member might have data.
func TestUnattendedBootstrap(t *testing.T) {
	w := newTestNet(t)
	a, b := w.start("a", 1, nil, unattended), w.start("b", 2, nil, unattended)
	w.meet(a, b)
	w.together(a, b, false)
	if ids := a.missing(); len(ids) != 1 || ids[0] != 3 {
		t.Errorf("waits for %v, node 3 is away", ids)
	}
	c := w.start("c", 3, nil, unattended)
	w.meet(a, b, c)
	w.together(a, b, true)
	w.together(b, c, true)
	w.bootstrap(a, b, c)
	if len(a.recoveries)+len(b.recoveries)+len(c.recoveries) > 0 {
		t.Error(a.recoveries, b.recoveries, c.recoveries)
	}
	b = w.start("b", 2, b.disk, unattended) // restart with the same settings
	b.Voted()
	w.together(a, b, true)
}

// TestUnattendedAfterLoss checks that unattended members that lost their directories never vote as new nodes.
func TestUnattendedAfterLoss(t *testing.T) {
	w := newTestNet(t)
	a, b, _ := w.three()
	c := w.start("c", 3, nil, unattended)
	w.meet(a, b, c)
	if len(c.recoveries) != 1 {
		t.Errorf("after one directory was lost: recoveries %q", c.recoveries)
	}
	w.together(a, c, true) // the node may connect in order to recover

	a, _, _ = w.three()
	b, c = w.start("b", 2, nil, unattended), w.start("c", 3, nil, unattended)
	w.meet(a, b, c)
	w.together(b, c, false) // otherwise they would bootstrap a cluster without node 1's data
}

// TestEmptyNodeRecoversBesideDeadMember checks that an unattended node of five recovers from three peers. Only a node that
// might bootstrap the cluster has to hear from all.
func TestEmptyNodeRecoversBesideDeadMember(t *testing.T) {
	vary(t, "waits for no one", func(x *situation) bool { return x.missing() == nil && recovers(x) }, func(x *situation) {
		x.wipe()
		x.initialMembers = []wire.NodeID{1, 2, 3, 4, 5}
		x.recoveryQuorum = 3
		x.s = answerOf(2, closed)
		x.heard = map[wire.NodeID]transport.Standing{2: x.s, 3: answerOf(3, closed), 4: answerOf(4, closed)}
	}, nil, changes{
		"two answers": func(x *situation) { delete(x.heard, 4) },
		"unconfirmed": func(x *situation) { x.heard[4] = answerOf(4, 0) },
	})
}
