package snapshotter

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// Beyond EveryMax, the interval must follow the state's size only as far as the user and the disk
// allow. The log must still reach back to the previous snapshot, and fit within its limit.
func TestIntervalFollowsTheState(t *testing.T) {
	const size, ample = 100_000, 1 << 40
	for name, x := range map[string]struct {
		stretch         bool
		groups          int
		free, freeLater int64
		want, extra     int64
	}{
		"ample space":   {true, 1, ample, ample, 2 * size, 5 * size},
		"a fixed limit": {false, 1, ample, ample, 4000, 5 * size},
		"less space":    {true, 1, 11 * size, 11 * size, size, 2 * size},
		"shared space":  {true, 2, 22 * size, 22 * size, size, 2 * size},
		"many groups":   {true, 128, ample, ample, 2 * size, 5 * size},
		"unknown space": {true, 1, 0, 0, 4000, 0},
		"disk fills up": {true, 1, ample, size, size, 5 * size},
	} {
		k, h, _ := newKeeper(t)
		k.c.LogOnDisk = true
		k.c.Stretch = x.stretch
		k.c.Groups = x.groups
		slot := wire.Slot(2)
		k.c.LogFree = func() int64 {
			if slot > size/100 {
				return x.freeLater
			}
			return x.free
		}
		k.Restored(1, size, size)
		k.Started(1)
		for !k.Applied(slot, 100) {
			slot++
		}
		if got := int64(slot-1) * 100; got != x.want || k.ExtraLog() < x.extra {
			t.Errorf("%s: due after %d bytes, and the log may hold %d more", name, got, k.ExtraLog())
		}
		h.take(t, k, slot, "state")
		if h.trimmed > 1 {
			t.Errorf("%s: trimmed to %d, beyond the previous snapshot", name, h.trimmed)
		}
	}
}
