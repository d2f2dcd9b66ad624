package snapshotter

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A store's log must reach back to a member that lags, but must neither outgrow the state nor fill the disk.
func TestStoreRetainsLogForLaggingMember(t *testing.T) {
	for name, c := range map[string]struct {
		slowest           wire.Slot
		state, free, want int64
	}{
		"none lags":   {1000, 1e6, 1e9, 1000},
		"one lags":    {900, 1e6, 1e9, 1000 + 100*100},
		"small state": {900, 5000, 1e9, 5000},
		"little disk": {900, 1e6, 16000, 1000 + 16000/stretchShare},
	} {
		k, _ := storeKeeper(t, 0)
		k.c.Stretch = true
		k.c.LogOnDisk = true
		k.c.Slowest = func() wire.Slot { return c.slowest }
		k.c.StateBytes = func() int64 { return c.state }
		k.c.LogFree = func() int64 { return c.free }
		for s := range wire.Slot(1000) {
			k.Applied(s+1, 100)
		}
		if got := k.retainedByStore(1000); got != c.want || k.ExtraLog() < got-k.c.Retain {
			t.Errorf("%s: it retains %d bytes, want %d; the log may grow by %d", name, got, c.want, k.ExtraLog())
		}
	}
}

// A follower must not write a snapshot for a peer that is about to find the leader, but must for one that never does.
func TestFollowerLeavesSnapshotToLeader(t *testing.T) {
	k, h := storeKeeper(t, 30)
	h.applied = 30
	k.c.Follows = func() bool { return true }
	k.Send(2, 1)
	if k.Wanted() {
		t.Error("the first request causes a snapshot")
	}
	h.now += int64(leaderFirst)
	k.Send(2, 1)
	if !k.Wanted() {
		t.Error("a repeated request causes none")
	}
}
