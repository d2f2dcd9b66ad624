package replica

import "github.com/paxbench/paxbench/internal/aligned"

// Waits sums, by reason, the nanoseconds that blocks waited to be proposed. engine.BatchWaits explains the reasons.
type Waits struct {
	Window, Pipeline, Link, Delay, Clients, Disk, Applier, Memory, LogFull, Protocol, Interval aligned.Uint64
}

// waiting describes the blocks that the previous iteration could not propose.
type waiting struct {
	blocks int
	since  int64
	reason *aligned.Uint64 // a field of Counters.Waits
}

// noteWaits charges the time since the previous iteration to its reason, and finds the reason why Loop.batch has now stopped.
func (l *Loop) noteWaits() {
	w := &l.waiting
	if w.blocks > 0 {
		w.reason.Add(uint64(w.blocks) * uint64(l.now-w.since))
	}
	w.blocks = l.proposer.queued()
	if l.proposer.holds() || l.singles.waiting {
		w.blocks++
	}
	if w.blocks > 0 {
		w.since = l.now
		w.reason = l.waitReason()
	}
}

// waitReason returns the counter for the blocks that wait now. Only a proposing node has any, because Loop.batch
// rejects them on the others.
func (l *Loop) waitReason() *aligned.Uint64 {
	w := &l.Count.Waits
	switch {
	case l.ApplyBacklog() > l.c.ApplyBacklog:
		return &w.Applier
	case l.SyncBacklog() > l.c.SyncBacklog:
		return &w.Disk
	case l.proposer.starved:
		return &w.Memory
	case l.logFull.since != 0:
		return &w.LogFull
	case l.proposer.holds() || l.core.Yielding():
		return &w.Protocol
	}
	switch why, _ := l.proposer.pacer.hold(l.now); why {
	case holdInterval:
		return &w.Interval
	case holdWindow:
		return &w.Window
	case holdPipeline:
		return &w.Pipeline
	case holdLink:
		return &w.Link
	case holdDelay:
		return &w.Delay
	default:
		return &w.Clients
	}
}
