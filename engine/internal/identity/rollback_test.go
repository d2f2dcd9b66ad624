package identity

import (
	"errors"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// TestFailedStartsDoNotHideRollback starts a node on an older copy several times. All starts but the last end before a
// peer's verdict arrives. If they were counted, the peers would accept the copy and the node would vote without
// recovering.
func TestFailedStartsDoNotHideRollback(t *testing.T) {
	w := newTestNet(t)
	a, b, c := w.three()
	old := b.disk.(*memfs.FS).Clone()
	start := func(disk vfs.FS, failures int) {
		for i := range failures + 1 {
			b = w.start("b", 2, disk, func(c *Config) { c.Loading = true })
			if i%2 == 1 { // the other starts fail while the node loads its data
				b.Voted()
				b.Started()
				b.IdentityFor(a.id, transport.Standing{})
				if err := b.Check(c.id, c.IdentityFor(b.id, transport.Standing{})); err != ErrWait {
					t.Errorf("a peer that connects without a verdict: %v", err)
				}
			}
		}
		w.meet(a, b, c)
		w.together(a, b, true)
	}
	if start(b.disk, 1); len(b.recoveries) != 0 {
		t.Fatalf("recovers on its own directory: %q", b.recoveries)
	}
	if start(old, 5); len(b.recoveries) != 1 {
		t.Errorf("recoveries on the older copy: %q, want one", b.recoveries)
	}
}

// TestCopyWithoutUUIDRecovers rolls a member back to before the cluster UUID was chosen, and restarts it in isolation
// until its start count looks current. The node must recover, instead of refusing its peers for ever.
func TestCopyWithoutUUIDRecovers(t *testing.T) {
	w := newTestNet(t)
	a, b, c := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
	w.meet(a, b, c)
	old := b.disk.(*memfs.FS).Clone()
	w.bootstrap(a, b, c)
	for range 3 {
		b = w.start("b", 2, old, nil)
	}
	w.meet(a, b, c)
	w.together(a, b, true)
	if len(b.recoveries) != 1 || b.Own().Founding != a.Own().Founding {
		t.Errorf("recoveries %q and UUID %x, want one recovery and %x", b.recoveries, b.Own().Founding, a.Own().Founding)
	}
}

// TestLeftoverNodeDuringBootstrap starts a node of an earlier cluster just as two others bootstrap again, when only one
// of them has voted. The other must not recover from both clusters, and neither may take the old UUID, with which the
// old node would accept them as intact members.
func TestLeftoverNodeDuringBootstrap(t *testing.T) {
	w := newTestNet(t)
	old, _, _ := w.three()
	late, early := w.start("late", 2, nil, nil), w.start("early", 3, nil, nil)
	w.meet(late, early)
	early.Voted()
	w.meet(old, late, early)
	if len(late.recoveries) > 0 || late.Own().Founding != 0 {
		t.Errorf("the empty node has UUID %x, and recoveries %q", late.Own().Founding, late.recoveries)
	}
	s := late.Own()
	s.Founding, s.Flags = old.Own().Founding, s.Flags|transport.Suspect|transport.Judges
	if err := early.Check(late.id, s); early.Own().Founding != 0 {
		t.Errorf("a recovering peer passed on the old UUID (%v)", err)
	}
	w.together(old, early, false)
}

// TestWhenStartIsCounted checks that a non-member's handshake does not count a start, which could hide a rollback.
func TestWhenStartIsCounted(t *testing.T) {
	w := newTestNet(t)
	a := w.start("a", 1, nil, from(NoOrigin))
	a = w.start("a", 1, a.disk, func(c *Config) { from(NoOrigin)(c); c.Loading = true })
	a.sees(1, 2, 3)
	a.Voted()
	a.Started()
	w.call(a, w.start("stranger", 9, nil, from(NoOrigin)))
	if saved, err := ReadSaved(a.disk, "data/standing"); err != nil || saved.Count != 1 {
		t.Errorf("start count %d, %v", saved.Count, err)
	}
}

// TestRestartsDoNotHideEmptyCopy rolls a voter back to before its first vote. A peer polls it, and it crashes before it
// hears a verdict. If that start counted, the next one would pass the count that the peers remember.
func TestRestartsDoNotHideEmptyCopy(t *testing.T) {
	w := newTestNet(t)
	restart := func(c *Config) {
		from(NoOrigin)(c)
		c.Loading = true
	}
	a := w.start("a", 1, nil, from(NoOrigin))
	for range 2 {
		a = w.start("a", 1, a.disk, restart)
		a.sees(1, 2, 3)
		a.Started()
		a.IdentityFor(2, transport.Standing{})
	}
	if saved, err := ReadSaved(a.disk, "data/standing"); err != nil || saved.Count != 1 {
		t.Errorf("start count %d, %v", saved.Count, err)
	}
}

// TestFailedSaveDoesNotHideRollback tells a node that it runs on an older copy just when it cannot save that. It must
// not act as if it were recovering, and must not vote with a lagging peer once the disk works again.
func TestFailedSaveDoesNotHideRollback(t *testing.T) {
	w := newTestNet(t)
	a, b, lagging := w.three()
	old := b.disk.(*memfs.FS).Clone()
	w.meet(a, w.start("b", 2, b.disk, nil))
	b = w.start("b", 2, old, func(c *Config) { c.Loading = true })
	b.Voted()
	b.Started()
	old.SetHook(func(memfs.Op) error { return syscall.ENOSPC })
	if err, _ := w.call(b, a); !errors.Is(err, syscall.ENOSPC) || len(b.recoveries) > 0 ||
		b.Own().Flags&transport.Suspect != 0 {
		t.Fatalf("on a full disk: %v, recoveries %q, identity %+v", err, b.recoveries, b.Own())
	}
	old.SetHook(nil)
	if w.meet(b, lagging); len(b.recoveries) != 1 {
		t.Errorf("recoveries %q, want one", b.recoveries)
	}
}

// TestRollbackToEmptiedDirectory reverts a recovering voter to its empty directory before the cluster has a UUID. Its peers
// have replaced their record of its first directory by then, so only the start count can reveal the lost votes.
func TestRollbackToEmptiedDirectory(t *testing.T) {
	w := newTestNet(t)
	a, b, c := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
	w.meet(a, b, c)
	for _, p := range []*testNode{a, b, c} {
		p.Voted()
	}
	b = w.start("b", 2, nil, nil)
	emptied := b.disk.(*memfs.FS).Clone()
	w.meet(a, b, c)
	if len(b.recoveries) != 1 {
		t.Fatalf("recoveries on the empty directory: %q, want one", b.recoveries)
	}
	b = w.start("b", 2, emptied, nil)
	w.meet(a, b, c)
	if len(b.recoveries) != 1 {
		t.Errorf("recoveries after the rollback: %q, want one", b.recoveries)
	}
}
