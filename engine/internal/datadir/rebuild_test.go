package datadir

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestFailedStoreIsRemembered checks that a store's failure is on record unless the caller gets an error, and that the
// record stays until a start has dealt with the store.
func TestFailedStoreIsRemembered(t *testing.T) {
	d := twoGroups(t)
	marker := filepath.Join(d.Dir, storeFailedFile)
	d.fail("create", marker, syscall.ENOSPC)
	if err := d.NoteStoreFailed(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on a full disk: %v", err)
	}
	d.mem.SetHook(nil)
	d.must(d.NoteStoreFailed())
	d.must(d.NoteStoreFailed())

	d.stores[2] = rottenStore{d.addStore(2, nil)}
	d.trim(2, 5)
	for range 2 {
		if err := d.start(Loader{}).err; !errors.Is(err, errCorrupt) {
			t.Errorf("without RebuildStore, the start returns %v", err)
		}
	}
	d.addStore(2, nil)
	d.fail("remove", marker, syscall.EIO)
	if err := d.start(Loader{}).err; !errors.Is(err, syscall.EIO) {
		t.Errorf("with a marker that cannot be removed, the start returns %v", err)
	}
}

// TestRebuildMovesOnlyWhatItCanReplace checks that a store stays if the log does not say which snapshot would replace it, or
// if the node was started with a state machine that cannot read it.
func TestRebuildMovesOnlyWhatItCanReplace(t *testing.T) {
	for name, edit := range map[string]func(*testDir){
		"corrupt log":       (*testDir).corruptLog,
		"started in memory": func(d *testDir) { clear(d.stores) },
	} {
		d := twoGroups(t)
		d.addStore(1, errCorrupt)
		d.trim(1, 5)
		edit(d)
		if err := d.start(Loader{RebuildStore: true}).err; err == nil || d.hasAside(d.StoreDir(1)) {
			t.Errorf("%s: the store was set aside: %v: %v", name, d.hasAside(d.StoreDir(1)), err)
		}
	}
}

// TestPeerAddrs checks that a node asks every peer that its settings or any group's log names, but never itself.
func TestPeerAddrs(t *testing.T) {
	d := twoGroups(t)
	d.Members = map[wire.NodeID]string{1: "own", 2: "b", 3: "c"}
	change := func(kind wire.Kind, g wire.GroupID, s wire.Slot, members ...wire.Member) {
		f := wire.NewMembersAccept(&wire.Membership{Last: 9, Members: members})
		d.append(recordOf(kind, g, 1, s, 0, parsed(f.Bytes()[wire.AcceptHeadroom:])))
	}
	change(wire.KindLearn, 1, 1, wire.Member{Node: 4, Addr: "d"}, wire.Member{Node: 5, Addr: "overridden"})
	d.append(wire.PromiseRecord(7, 1, 1, wire.NewBallot(1, 1), 1<<20, nil)) // the change has taken effect
	change(wire.KindAccept, 2, 1, wire.Member{Node: 1, Addr: "earlier"}, wire.Member{Node: 6, Addr: "f"},
		wire.Member{Node: 7, Addr: "own"})
	l := d.loader(Loader{PeerAddrs: map[wire.NodeID]string{5: "e"}})
	if got := l.peerAddrs(scanDir(d.Settings)); !slices.Equal(got, []string{"b", "c", "d", "e", "f"}) {
		t.Errorf("got %q", got)
	}
	delete(l.Members, 1)
	if got := l.peerAddrs(dirScan{}); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("without a log: got %q", got)
	}
}
