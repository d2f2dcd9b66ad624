package replica

// updateQuiescence decides at the end of an iteration whether the group still needs ticks.
func (l *Loop) updateQuiescence(tick bool) {
	if l.monitor == nil {
		return
	}
	if was := l.quiescent; was != l.idle() {
		l.quiescent, l.skippedUntil = !was, l.now
		l.monitor.SetActive(was)
	}
	if !l.quiescent {
		return
	}
	l.shared.awaitsPreferred.Store(l.core.AwaitsFavourite())
	l.tickAt = 0 // keep Loop.noteLate from counting the idle period as a delayed tick
	if !tick {
		l.publish(l.core.Status()) // the status is normally published on a tick, but an idle group gets no more ticks
	}
}

// reportSkippedTicks informs the core how many ticks have passed while the group was quiescent.
func (l *Loop) reportSkippedTicks() {
	tick := int64(l.c.Tick)
	ticks := (l.now - l.skippedUntil) / tick
	l.skippedUntil += ticks * tick
	l.core.Rested(uint64(ticks), l.monitor.Up())
}

// idle reports whether the group can quiesce: it has no pending work, and its heartbeats are not needed.
func (l *Loop) idle() bool {
	if l.held != nil || l.gathering || l.missed || l.proposingUUID || l.reloadsTick() || l.waits() ||
		l.watchesApplier() {
		return false
	}
	if l.core.Choked() || l.shared.logFull.Load() { // stay active, because shared.logFull is updated only on ticks
		return false
	}
	if l.leading && l.monitor.NeedsHeartbeats() {
		return false
	}
	up := l.monitor.Up()
	return l.core.Restful(up) && (!l.leading || l.monitor.SupportQuiescence(up))
}
