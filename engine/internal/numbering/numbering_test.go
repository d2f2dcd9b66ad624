package numbering

import (
	"testing"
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
