package sim

import (
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/wire"
)

// clocked is a key-value store that asks for the replicated time, and shows it to the oracle.
type clocked struct {
	*observed
	now int64
}

// usesTime reports whether the schedule's state machines ask for the replicated time.
func (w *world) usesTime() bool { return w.o.Seed%3 == 2 }

func (c *clocked) SetTime(now time.Time) { c.now = now.UnixNano() }

func (c *clocked) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	if !c.r.p.duplicate {
		c.r.o.checkTime(c.r.p, s, c.now)
	}
	c.observed.Apply(s, b, out)
}

// checkTime checks that a slot has the same time on every replica, that the time never goes backwards, and that
// it is not ahead of a majority's clocks (S8).
func (o *oracle) checkTime(p *proc, s wire.Slot, now int64) {
	switch first, seen := o.times[s]; {
	case seen && now != first:
		o.w.fail("S8", p.id, s, "applies the slot at time %d, but another replica did so at %d", now, first)
	case seen:
	case now < o.lastTime:
		o.w.fail("S8", p.id, s, "the replicated time goes back from %d to %d", o.lastTime, now)
	case now > o.lastTime && o.w.aheadOfMajority(now):
		o.w.fail("S8", p.id, s, "the replicated time %d is ahead of a majority's clocks", now)
	default:
		if o.times == nil {
			o.times = map[wire.Slot]int64{}
		}
		o.times[s], o.lastTime = now, now
		o.w.counts["slots with a time"]++
	}
}

// aheadOfMajority reports whether no majority's clocks have reached a time. They never go back. It judges only clusters
// that keep their voters, and have had the highest level and these clocks from the start.
func (w *world) aheadOfMajority(now int64) bool {
	if !w.k.Standing || w.k.Upgrade || w.k.Changes || w.generation > 0 {
		return false
	}
	w.counts["times compared with a majority's clocks"]++
	// A reading of a peer's clock advances at the reader's rate.
	slack := int64(duty.ClockTolerance) + int64(w.now-epoch)*2*clockRate/1e6
	reached := 0
	for _, p := range w.procs[:w.k.Nodes] {
		if p.wallClock()+slack >= now {
			reached++
		}
	}
	return reached <= w.k.Nodes/2
}
