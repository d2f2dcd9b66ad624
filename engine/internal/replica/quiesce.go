package replica

// publishTicks is how often a quiescent follower publishes its status while it keeps voting.
const publishTicks = 25

// updateQuiescence decides at the end of an iteration whether the group still needs ticks. tick and voted report
// whether the iteration included a tick and a follower's vote.
func (l *Loop) updateQuiescence(tick, voted bool) {
	if l.monitor == nil {
		return
	}
	if was := l.quiescent; was != l.idle() {
		l.quiescent, l.skippedUntil = !was, l.now
		l.clock.start(l.now, l.c.Tick)
	}
	if !l.quiescent {
		return
	}
	if awaits := l.core.AwaitsFavourite(); awaits != l.shared.awaitsPreferred.Load() {
		l.shared.awaitsPreferred.Store(awaits)
	}
	// The status is normally published on a tick, but an idle group gets no more ticks. After a vote, publishing can
	// usually wait, because another message will announce the outcome.
	if !tick && (!voted || l.now-l.publishedAt >= publishTicks*int64(l.c.Tick)) {
		l.publishedAt = l.now
		l.publish(l.core.Status())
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
		l.watchesApplier() || l.core.Replaying() {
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
