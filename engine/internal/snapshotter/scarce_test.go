package snapshotter

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

func TestHeldLogIsNotTrimmed(t *testing.T) {
	k, _ := storeKeeper(t, 0)
	k.LimitLog(1)
	for _, held := range []bool{true, false} {
		k.HoldLog(held)
		if trim := k.pin(10); (trim == 0) != held {
			t.Errorf("held %v: the log is trimmed to slot %d", held, trim)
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
	k.c.Free = func() int64 { return 3 << 30 }
	if k.checkSpace(99<<30) == nil {
		t.Error("the file may grow into the reserve")
	}
}

func TestFallbackStaysWhileItFits(t *testing.T) {
	k, _, _ := newKeeper(t)
	k.size.Store(250 << 20)
	k.LimitLog(80 << 20)
	for free, want := range map[int64]int{1200 << 20: Kept, 400 << 20: 1} {
		k.c.Free = func() int64 { return free }
		if got := k.kept(); got != want {
			t.Errorf("with %d bytes free, it keeps %d snapshots, want %d", free, got, want)
		}
	}
}

func TestShortLogReachesSlowMember(t *testing.T) {
	k, _ := storeKeeper(t, 0)
	k.LimitLog(1 << 20)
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
