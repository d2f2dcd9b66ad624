// Package numbering decides where the numbers of a restored or refounded cluster begin.
//
// The recovered data does not show how far the old cluster went on, or what earlier recoveries of the same data have
// handed out. Only the clock does. So the slots jump to a number that follows the clock faster than any cluster uses
// them up, and the epochs and the versions of keys derive from that slot.
//
// The jump is a log entry, so that nodes which were restored at different times agree on it.
package numbering

import (
	"fmt"
	"math"
	"time"

	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// The clock advances by 65,536 slots, 4 ballot counters and 2,097,152 versions a second. The slots last until 2162, and
// the counters until 2057.
const (
	slotsPerSecond  = 1 << 16
	slotsPerCounter = 1 << 14
	versionsPerSlot = 1 << 5 // so versions stay below 2^53, which JSON readers hold exactly
	secondsPerDay   = 24 * 3600
	slotsPerDay     = secondsPerDay * slotsPerSecond

	origin         = 1767225600 // the start of 2026, in seconds since 1970
	synctestOrigin = 946684800  // the start of 2000, where the clock of testing/synctest begins

	skew = 60 * slotsPerSecond // how far correct clocks may differ

	// The rest of each range is left for the cluster's own use.
	slotMax    = wire.SlotMax - 1<<44
	CounterMax = math.MaxUint32 - 1<<28
)

// SlotAt returns the slot that stands for a time.
func SlotAt(now time.Time) wire.Slot {
	seconds := min(max(now.Unix()-origin, 0), slotMax/slotsPerSecond)
	return wire.Slot(seconds*slotsPerSecond + int64(now.Nanosecond())*slotsPerSecond/1e9)
}

// CheckClock returns an error if now, a reading of time.Now, is certainly wrong.
func CheckClock(now time.Time) error {
	simulated := now == now.Round(0) // only the clock of testing/synctest lacks a monotonic reading
	if now.Unix() >= origin || simulated {
		return nil
	}
	return fmt.Errorf("this machine's clock shows %s, which is before this program was built. The new cluster's slots, epochs "+
		"and versions follow the clock, and could repeat earlier ones: correct the clock and try again", now.Format(time.DateOnly))
}

// Jump returns the slot after which a cluster continues that is recovered now, from data that reaches the slot last.
//
// In each of the three cases, the result advances with the clock at the full rate, so recoveries of the same data stay apart.
// It falls when the clock catches up with the data.
func Jump(now time.Time, last wire.Slot) wire.Slot {
	if now.Unix() < origin { // see CheckClock
		now = now.Add((origin + secondsPerDay - synctestOrigin) * time.Second)
	}
	switch slot := SlotAt(now); {
	case slot > last+wire.SlotsAheadMax:
		return slot
	case slot+skew > last: // the data is from a recovery a moment ago
		return slot + 2*skew
	default: // this clock is behind, or that of an earlier recovery was ahead; nothing shows which
		room := max((wire.SlotMax-last)/2, slotsPerDay) // decades, unless the data is near the end of the range
		return min(last+slotsPerDay+slot%room, wire.SlotMax)
	}
}

// Counter returns the ballot counter that stands for a slot.
func Counter(s wire.Slot) uint32 { return uint32(min(s/slotsPerCounter, CounterMax)) }

// Version returns the lowest version that a key has after a jump to the slot s.
func Version(s wire.Slot) uint64 { return uint64(s) * versionsPerSlot }

// Machine is a state machine that hands out numbers of its own.
type Machine interface {
	// Renumber is called at a jump to the slot s. It must be deterministic, and repeatable: after a failed
	// snapshot or a crash, it is called again with the same slot.
	Renumber(s wire.Slot)
}

// Entry returns the log entry that jumps to the slot s.
func Entry(s wire.Slot) wire.Directive {
	return wire.Directive{Kind: wire.DirectiveJump, Value: uint64(s), Arg: feature.Renumbering}
}

// Target returns the slot to which the value v jumps, or 0 if v is no jump. A jump has its slot to itself.
func Target(v wire.Batch) wire.Slot {
	if v.Commands() != 0 || v.BlockCount() != 1 || v.Compressed() {
		return 0
	}
	blocks := v.Blocks()
	blk, _ := blocks.Next()
	if d := blk.Directive(); d.Kind == wire.DirectiveJump {
		return wire.Slot(d.Value)
	}
	return 0
}
