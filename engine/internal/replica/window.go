package replica

import (
	"cmp"

	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/internal/aligned"
)

// A window limits the number of slots in flight, which is the depth of the pipeline. It outlives the proposer, because
// a follower also measures how long it waits for a CPU.
type window struct {
	max   int           // Config.Window
	fixed aligned.Int64 // set by Loop.SetWindow, from any goroutine; 0 if the window adapts
	meter pacing.Meter
	load  *Load
}

// adapts reports whether the measured pace applies.
func (w *window) adapts() bool { return w.fixed.Load() == 0 }

func (w *window) pace() pacing.Pace { return w.meter.Pace(w.max, w.load.roundTrip.Load()) }

// slots returns how many slots may be in flight. The pace does not hold back a large batch.
func (w *window) slots(large bool) int {
	if w.adapts() && !large {
		return w.pace().Slots
	}
	return cmp.Or(int(w.fixed.Load()), w.max)
}

// forget discards the measurements at the end of a leadership.
func (w *window) forget() { w.meter = pacing.Meter{} }
