package numbering

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Whatever the clock shows, a jump must leave the data behind, rise with the time, and keep every number in its range.
func TestJump(t *testing.T) {
	for _, year := range []int{1970, 2027, 2056, 2100, 9999} {
		now := time.Date(year, 6, 1, 12, 0, 0, 0, time.UTC)
		for _, last := range []wire.Slot{0, 1e9, SlotAt(now), SlotAt(now.AddDate(1, 0, 0))} {
			first, second := Jump(now, last), Jump(now.Add(time.Second), last)
			inRange := year >= 2026 && year < 2150
			if first <= last+wire.SlotsAheadMax || second > wire.SlotMax || Version(second) >= 1<<53 || inRange && second <= first {
				t.Errorf("in %d, slot %d jumps to %d, and a second later to %d", year, last, first, second)
			}
		}
	}
}

// Recoveries of data that is ahead of the clock must stay apart at every time of day, also under testing/synctest.
func TestJumpRisesWhileBehindData(t *testing.T) {
	last := SlotAt(time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC))
	for _, year := range []int{2000, 2027} {
		now := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		for range 100 {
			later := now.Add(time.Hour)
			if first, second := Jump(now, last), Jump(later, last); second != first+3600*slotsPerSecond {
				t.Fatalf("at %v, the jump is to %d, and an hour later to %d", now, first, second)
			}
			now = later
		}
	}
}

func TestCheckClockAllowsSynctest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := CheckClock(time.Now()); err != nil {
			t.Error(err)
		}
	})
}
