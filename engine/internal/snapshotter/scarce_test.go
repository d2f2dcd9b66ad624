package snapshotter

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// The log for an absent member must go before it takes the reserve, even if the member is still connected. A member that
// is catching up must keep it.
func TestAbsentMemberGetsOnlySpareSpace(t *testing.T) {
	k, _ := storeKeeper(t, 0)
	k.LimitLog(1 << 20)
	k.SetReserve(48 << 20)
	k.c.Slowest = func() wire.Slot { return 5 }
	for free, want := range map[int64]wire.Slot{60 << 20: 5, 49 << 20: 10} {
		k.c.Free = func() int64 { return free }
		if got := k.pin(10); got != want {
			t.Errorf("with %d bytes free, it trims to %d, want %d", free, got, want)
		}
	}
	k.c.Free = func() int64 { return 40 << 20 }
	k.Fetching(2, 5)
	if got := k.pin(10); got != 5 {
		t.Errorf("it trims to %d, although a member is fetching from slot 5", got)
	}
}

// Spare snapshots and their log must go without a new snapshot, but never the only intact one.
func TestDropFallbacks(t *testing.T) {
	for damaged, oldest := range map[bool]wire.Slot{false: 3, true: 2} {
		k, h, _ := newKeeper(t)
		path := func(s wire.Slot) string { return filepath.Join(k.c.Dir, snapshot.Name(1, s)) }
		for s := range wire.Slot(Kept) {
			h.take(t, k, s+1, "state")
		}
		if damaged {
			if err := os.Truncate(path(3), 20); err != nil {
				t.Fatal(err)
			}
		}
		k.DropFallbacks()
		h.work()
		left, _ := filepath.Glob(filepath.Join(k.c.Dir, "*"))
		if left[0] != path(oldest) || h.trimmed != oldest {
			t.Errorf("damaged %v: it keeps %v, and the log after slot %d", damaged, left, h.trimmed)
		}
		if k.Busy() || k.DropFallbacks() {
			t.Error("it reads the same snapshot again")
		}
	}
}

// A snapshot that took the reserve would make the store refuse writes.
func TestSnapshotLeavesReserve(t *testing.T) {
	k, _ := storeKeeper(t, 0)
	k.SetReserve(4 << 30)
	k.c.StateBytes = func() int64 { return 100 << 30 }
	k.c.Free = func() int64 { return 102 << 30 }
	if !k.LacksRoom() {
		t.Error("a backup would write a file")
	}
	k.c.Free = func() int64 { return 4<<30 + spareStep }
	if k.checkSpace(spareStep) == nil {
		t.Error("the file may grow into the reserve")
	}
}

func TestFallbackStaysWhileItFits(t *testing.T) {
	k, h, _ := newKeeper(t)
	k.SetReserve(300 << 20)
	k.LimitLog(80 << 20)
	for free, want := range map[int64]int{1200 << 20: Kept, 400 << 20: 1} {
		k.c.Free = func() int64 { return free }
		for range Kept {
			h.take(t, k, k.Newest()+1, "state")
		}
		files, _ := os.ReadDir(k.c.Dir)
		if got := len(files); got != want {
			t.Errorf("with %d bytes free, it keeps %d snapshots, want %d", free, got, want)
		}
	}
}

func TestShortLogReachesSlowMember(t *testing.T) {
	k, _ := storeKeeper(t, 0)
	k.LimitLog(1 << 20)
	k.c.Free = func() int64 { return 60 << 20 }
	k.store.trimmed.Store(5)
	for slowest, want := range map[wire.Slot]wire.Slot{4: 10, 5: 5, 20: 10} {
		k.c.Slowest = func() wire.Slot { return slowest }
		if got := k.pin(10); got != want {
			t.Errorf("with a member at slot %d, it trims to %d, want %d", slowest, got, want)
		}
		if got := k.forSlowMember(10, 8<<20); got != 10 {
			t.Errorf("a log that is too long is trimmed only to %d", got)
		}
	}
}
