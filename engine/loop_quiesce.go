package engine

import "github.com/paxbench/paxbench/wire"

// updateQuiescence decides at the end of an iteration whether the group still needs ticks.
func (l *loop) updateQuiescence(tick bool) {
	if !l.node.monitor.canQuiesce {
		return
	}
	if was := l.quiescent; was != l.idle() {
		l.quiescent, l.skippedUntil = !was, l.now
		l.node.monitor.wake(l.g.id, was)
	}
	if !l.quiescent {
		return
	}
	l.g.awaitsPreferred.Store(l.core.AwaitsFavourite())
	l.tickAt = 0 // keep loop.noteLate from counting the idle period as a delayed tick
	if !tick {
		l.g.publish(l.core.Status()) // the status is normally published on a tick, but an idle group gets no more ticks
	}
}

// reportSkippedTicks informs the core how many ticks have passed while the group was quiescent.
func (l *loop) reportSkippedTicks() {
	tick := int64(l.node.c.Tick)
	ticks := (l.now - l.skippedUntil) / tick
	l.skippedUntil += ticks * tick
	l.core.Rested(uint64(ticks), *l.node.monitor.up.Load())
}

// idle reports whether the group can quiesce: it has no pending work, and its heartbeats are not needed.
func (l *loop) idle() bool {
	w := &l.node.monitor
	if l.held != nil || l.gathering || l.missed || l.proposingUUID || l.reloadsTick() || l.waits() ||
		l.watchesApplier() {
		return false
	}
	if l.core.Choked() || l.g.logFull.Load() { // stay active, because g.logFull is updated only on ticks
		return false
	}
	if l.leading {
		if b := wire.GroupID(w.beacon.Load()); b == 0 || b == l.g.id || l.g.id == 1 || w.uuidConfirmed.Load() &&
			!l.g.uuidConfirmed.Load() {
			return false
		}
	}
	up := *w.up.Load()
	return l.core.Restful(up) && (!l.leading || l.node.supportQuiescence(up))
}
