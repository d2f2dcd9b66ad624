package identity

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// upgraded starts this build on the data of a member at the given level.
func (w *testNet) upgraded(id wire.NodeID, level int) *testNode {
	p := w.start("", id, nil, func(c *Config) {
		from(NoOrigin)(c)
		c.Descriptor.Stored.Level = level
	})
	p.sees(1, 2, 3)
	p.Voted()
	return p
}

// hears lets p hear from a member at level 5, whose build supports the given level.
func (p *testNode) hears(id wire.NodeID, supports int, holds bool) error {
	details := usual.details().With(levelKey, "5").With(supportsKey, number(supports)).With(holdsKey, yes(holds))
	return p.Check(id, transport.Standing{Directory: uint64(id), Starts: 1, Life: uint64(id), Details: details})
}

func (p *testNode) expectLevel(t *testing.T, want int) {
	t.Helper()
	stored, err := ReadDescriptor(p.disk, "data")
	if stored.Level == 0 { // nothing was written
		stored = p.c.Descriptor.Stored
	}
	if shown := reachedIn(p.Own().Details).Level; err != nil || stored.Level != want || shown != want {
		t.Errorf("node %d has stored level %d and shows %d, want %d: %v", p.id, stored.Level, shown, want, err)
	}
}

// A node among old builds must neither store nor show a higher level. It could not be rolled back, and its peers would
// consider themselves outdated.
func TestOldBuildIsRefused(t *testing.T) {
	p := newTestNet(t).upgraded(1, 5)
	for supports := range feature.Lowest {
		if err := p.hears(2, supports, false); err == nil || !strings.Contains(err.Error(), "stop all nodes") {
			t.Errorf("a build that supports level %d: %v", supports, err)
		}
	}
	p.expectLevel(t, 5)
}

// The usual rise needs every member, and no fallback is left for a cluster that stays at its old level without one.
func TestLowestLevelNeedsOnePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for level := range feature.Lowest {
			w := newTestNet(t)
			a, b := w.upgraded(1, level), w.upgraded(2, level)
			w.outwait(a, b)
			w.together(a, b, true)
			a.expectLevel(t, feature.Lowest)
			b.expectLevel(t, feature.Lowest)
		}
	})
}

// outwait lets two upgraded nodes wait in vain for the third member, which might hold the level.
func (w *testNet) outwait(a, b *testNode) {
	w.t.Helper()
	w.together(a, b, false)
	time.Sleep(holdWait)
}

// Two upgraded nodes must not raise the level past a running member that holds it.
func TestHoldOutlastsTwoUpgrades(t *testing.T) {
	p := newTestNet(t).upgraded(1, 5)
	if err := p.hears(3, Level, false); err != ErrWait {
		t.Errorf("before node 2 has answered: %v", err)
	}
	if p.hears(2, feature.Lowest, true) == nil || p.hears(3, Level, false) == nil {
		t.Error("a peer is admitted although node 2 holds the level")
	}
	p.expectLevel(t, 5)
}

// A typed node checks its build against a log without a schema only while its stored level is that of the release which
// wrote the log. If a handshake raised it, an edited build could drop acknowledged writes, at the latest after a restart.
func TestTypedNodeTakesTheUsualRise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestNet(t)
		a, b := w.upgraded(1, feature.Schemas-1), w.upgraded(2, feature.Schemas-1)
		a.SetSchema("digest", Checking)
		b.SetSchema("digest", Checking)
		w.outwait(a, b)
		w.together(a, b, true)
		if err := a.StoreLowest(); err != nil {
			t.Fatal(err)
		}
		a.expectLevel(t, feature.Schemas-1)
		a.SetSchema("digest", Offering)
		b.SetSchema("digest", Offering)
		w.together(a, b, true)
		a.RaiseLevel([]wire.NodeID{1, 2}, noLimit)
		a.expectLevel(t, Level)
	})
}

// v0.1.0 and v0.2.0 read no level, so the log must have its mark before the node takes part.
func TestLogIsMarkedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestNet(t)
		a, b := w.upgraded(1, 0), w.upgraded(2, 0)
		w.outwait(a, b)
		a.c.Descriptor.MarkLog = func() error { return syscall.ENOSPC }
		if err, _ := w.call(a, b); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("without the mark: %v", err)
		}
		a.expectLevel(t, 0)
	})
}

// One member of v0.9.0 can hold its cluster below the lowest level. A node that admitted another member would end the hold.
func TestHoldBelowLowestLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestNet(t).upgraded(1, 5)
		time.Sleep(2 * holdWait) // it replays a long log
		if err := p.hears(2, feature.Lowest, false); err != ErrWait {
			t.Errorf("before node 3 has answered: %v", err)
		}
		for _, id := range []wire.NodeID{3, 2} {
			err := p.hears(id, feature.Lowest, id == 3)
			if err == nil || !strings.Contains(err.Error(), "node 3 holds the upgrade back") {
				t.Errorf("node %d: %v", id, err)
			}
		}
		p.expectLevel(t, 5)

		time.Sleep(holdWait) // node 3 has stopped
		if err := p.hears(2, feature.Lowest, false); err != errLevelRose {
			t.Errorf("the handshake that has shown level 5: %v", err)
		}
		if err := errors.Join(p.hears(2, feature.Lowest, false), p.hears(3, feature.Lowest, true)); err != nil {
			t.Errorf("after the rise: %v", err)
		}
		p.expectLevel(t, feature.Lowest)
	})
}

// v0.9.0 takes a peer without these flags and keys for an older build.
func TestCapabilitiesAreSent(t *testing.T) {
	s := newTestNet(t).upgraded(1, feature.Lowest).IdentityFor(2, transport.Standing{})
	if want := transport.Flags(1<<8 | 1<<20 | 1<<28); s.Flags&want != want {
		t.Errorf("the flags are %x", s.Flags)
	}
	for _, key := range []string{"native", "settled", "speed"} {
		if s.Details.Get(key) != "yes" {
			t.Errorf("%q is missing from:\n%s", key, s.Details)
		}
	}
}
