package identity

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

func unattended(c *Config) { c.Founders = []wire.NodeID{1, 2, 3} }

// What can go wrong: nodes that are always started in the same way found a cluster without one that has data and is away, or never found one.
func TestUnattendedFounding(t *testing.T) {
	w := newTown(t)
	a, b := w.start("a", 1, nil, unattended), w.start("b", 2, nil, unattended)
	w.meet(a, b)
	w.together(a, b, false)
	if ids := a.unheard(); len(ids) != 1 || ids[0] != 3 {
		t.Errorf("waits for %v, node 3 is away", ids)
	}
	c := w.start("c", 3, nil, unattended)
	w.meet(a, b, c)
	w.together(a, b, true)
	w.together(b, c, true)
	w.found(a, b, c)
	if len(a.doubts)+len(b.doubts)+len(c.doubts) > 0 {
		t.Error(a.doubts, b.doubts, c.doubts)
	}
	b = w.start("b", 2, b.disk, unattended) // the same start once more
	b.Voted()
	w.together(a, b, true)
}

// What can go wrong: members that have lost their directories are restarted by a program, and vote as new ones.
func TestUnattendedAfterLoss(t *testing.T) {
	w := newTown(t)
	a, b, _ := w.three()
	c := w.start("c", 3, nil, unattended)
	w.meet(a, b, c)
	if len(c.doubts) != 1 {
		t.Errorf("of one that is lost: doubts %q", c.doubts)
	}
	w.together(a, c, true) // it is healed

	a, _, _ = w.three()
	b, c = w.start("b", 2, nil, unattended), w.start("c", 3, nil, unattended)
	w.meet(a, b, c)
	w.together(b, c, false) // else they would found a cluster without what node 1 has

	c = w.start("c", 3, nil, unattended)
	if err := c.Judge(1, transport.Standing{}); err != nil || len(c.doubts) != 1 || !strings.Contains(c.doubts[0], "does not tell") {
		t.Errorf("beside an older build: %v, doubts %q", err, c.doubts)
	}
}
