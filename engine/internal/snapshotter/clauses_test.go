package snapshotter

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// storeKeeper returns the Keeper of a store that has committed the given slot.
func storeKeeper(t *testing.T, committed wire.Slot) (*Keeper, *host) {
	k, h, _ := newKeeper(t)
	if err := k.UseStore(1); err != nil {
		t.Fatal(err)
	}
	k.Committed(committed, false)
	return k, h
}

// TestStoreKeepsANeededSnapshot checks when the snapshot of slot 30 is given up. It is the only copy of the state if the
// store is behind it, or has lost its files.
func TestStoreKeepsANeededSnapshot(t *testing.T) {
	idle := func(k *Keeper, h *host) {
		h.now += int64(snapshotIdle)
		k.RemoveUnused()
		h.work()
	}
	read := func(k *Keeper, _ *host) { _, _ = k.Latest() }
	lose := func(k *Keeper, h *host) {
		if err := os.Remove(filepath.Join(k.c.Dir, snapshot.Name(1, 30))); err != nil {
			t.Fatal(err)
		}
		read(k, h)
	}
	for name, c := range map[string]struct {
		committed, newest wire.Slot
		then              func(*Keeper, *host)
	}{
		"unused":                {30, 0, idle},
		"store is behind":       {20, 30, idle},
		"store is lost":         {30, 30, func(k *Keeper, h *host) { k.KeepLog(); idle(k, h) }},
		"being read":            {30, 30, func(k *Keeper, h *host) { k.store.readers.Add(1); idle(k, h) }},
		"intact":                {30, 30, read},
		"lost":                  {30, 0, lose},
		"lost, store is behind": {20, 30, lose},
	} {
		k, h := storeKeeper(t, c.committed)
		h.take(t, k, 30, "state")
		if c.then(k, h); k.Newest() != c.newest {
			t.Errorf("%s: the newest snapshot is %d, want %d", name, k.Newest(), c.newest)
		}
	}
}

// TestCheckpointIsNoSnapshot checks that a start from the store's own commit records no snapshot. If the store's files
// were then deleted, the node would stop without saving its state.
func TestCheckpointIsNoSnapshot(t *testing.T) {
	for start, want := range map[wire.Slot]wire.Slot{5: 0, 6: 6} {
		k, _ := storeKeeper(t, 5)
		if err := k.Recovered(start, true); err != nil || k.Newest() != want {
			t.Errorf("start at slot %d: the newest snapshot is %d: %v", start, k.Newest(), err)
		}
	}
}

// TestNoCheckpointAfterStop checks that a stopped node writes only its last commit. Another process may own the directory.
func TestNoCheckpointAfterStop(t *testing.T) {
	for _, closing := range []bool{false, true} {
		k, h := storeKeeper(t, 5)
		if close(h.stopping); closing {
			k.Closing()
		}
		if _, ok := k.Checkpoint(Position{Slot: 6, Ballot: 1}, text("sessions").Encode); ok != closing {
			t.Errorf("closing: %v, written: %v", closing, ok)
		}
	}
}

// TestStartKeepsTheOnlyValidSnapshot checks that a start removes the oldest snapshot only if none is damaged, and that
// another group's snapshot is not taken for this one's.
func TestStartKeepsTheOnlyValidSnapshot(t *testing.T) {
	for _, intact := range []bool{false, true} {
		k, _, _ := newKeeper(t)
		for s := range wire.Slot(Kept + 1) {
			if err := os.WriteFile(filepath.Join(k.c.Dir, snapshot.Name(1, s+1)), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := k.Recovered(1, intact); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(k.c.Dir, snapshot.Name(1, 1))); (err != nil) != intact {
			t.Errorf("intact: %v, the oldest snapshot: %v", intact, err)
		}
		if s, err := NewestName(nil, k.c.Dir, 2); s != 0 || err != nil {
			t.Errorf("group 2 has a snapshot of slot %d: %v", s, err)
		}
	}
}

// TestWhoLeavesSpaceFree checks that a snapshot is refused only beside a store, and only if the disk is known to be short
// of space. Any other node needs the snapshot to trim its log.
func TestWhoLeavesSpaceFree(t *testing.T) {
	little, unknown := func() int64 { return 1 }, func() int64 { return UnknownSpace }
	for name, c := range map[string]struct {
		free           func() int64
		store, refused bool
	}{
		"short of space": {little, true, true},
		"full":           {func() int64 { return 0 }, true, true},
		"no store":       {little, false, false},
		"space unknown":  {unknown, true, false},
		"not measured":   {nil, true, false},
	} {
		k, _, _ := newKeeper(t)
		if c.store {
			k, _ = storeKeeper(t, 5)
		}
		k.c.Free = c.free
		if err := k.checkSpace(100); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestOnlyAFailedStoreStopsAHash checks that no other error while the state is hashed stops the node. One request for the
// hashes could otherwise stop every member.
func TestOnlyAFailedStoreStopsAHash(t *testing.T) {
	for _, c := range []struct {
		err          error
		store, stops bool
	}{{api.ErrStoreFailed, true, true}, {api.ErrStoreFailed, false, false}, {io.ErrUnexpectedEOF, true, false}} {
		k, h, _ := newKeeper(t)
		if c.store {
			k, h = storeKeeper(t, 5)
		}
		k.Read(func() (api.Snapshot, error) { return nil, c.err }, nil, func([]byte) {})
		if (h.failed != nil) != c.stops {
			t.Errorf("%+v: the node's error is %v", c, h.failed)
		}
	}
}
