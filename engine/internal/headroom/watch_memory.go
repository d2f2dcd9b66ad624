package headroom

import (
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// memoryWatch measures the process's memory, and makes the stores give it back when it is tight.
type memoryWatch struct {
	warnOnly  bool
	gauge     Gauge
	meter     MemoryMeter
	collector Collector
	groups    []memorySaver
	saving    bool // some store is at work
}

// memorySaver follows one group's calls of upkeep.Growth.SaveMemory.
type memorySaver struct {
	tight   bool      // the argument of the last call
	applied wire.Slot // the applied slot at that time
	pending atomic.Bool
	worked  atomic.Bool
}

func (w *memoryWatch) measure(n *duty.Node, state int64, holdsState bool) {
	for _, g := range n.Groups {
		state += int64(g.Applier.Sizes.ReceiptMemory())
	}
	r, ok := w.meter.Read(state, holdsState)
	if !ok {
		return
	}
	w.gauge.Update(r, n.Log)
	if !w.warnOnly {
		w.collector.Step(&w.gauge, &w.meter, Work{State: state, Written: int64(n.WAL.Stats().Bytes), Repacking: w.saving})
	}
}

// save lets each store in memory take a step, if it may have something to free.
func (w *memoryWatch) save(n *duty.Node) {
	if w.groups == nil {
		w.groups = make([]memorySaver, len(n.Groups))
	}
	tight := w.gauge.Free-w.gauge.Reserve < w.meter.Used
	w.saving = false
	for i, g := range n.Groups {
		s := &w.groups[i]
		w.saving = w.saving || s.worked.Load()
		written := tight && s.applied != g.Applier.Applied()
		changed := tight != s.tight || written
		due := changed || s.worked.Load()
		able := g.Store == nil && g.Applier.Sizes.Bounded()
		if !due || !able || s.pending.Swap(true) {
			continue
		}
		s.tight = tight
		s.applied = g.Applier.Applied()
		g.Applier.Sizes.SaveMemory(tight, func(worked bool) {
			s.worked.Store(worked)
			s.pending.Store(false)
		})
	}
}
