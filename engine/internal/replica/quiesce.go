package replica

import "time"

// publishTicks is how often a quiescent follower publishes its status while it keeps voting.
const publishTicks = 25

// quiescence is the state of a group that may stop its ticks.
type quiescence struct {
	idle         bool  // the group gets no ticks until an event arrives
	skippedUntil int64 // while idle: the core knows of the ticks skipped up to this nanotime
	publishedAt  int64 // when the status of the idle group was last published
}

// set records whether the group is idle, and reports whether that has changed.
func (q *quiescence) set(idle bool, now int64) (changed bool) {
	if idle == q.idle {
		return false
	}
	q.idle = idle
	q.skippedUntil = now
	return true
}

// skipTicks returns the number of ticks that the idle group has skipped since the last call.
func (q *quiescence) skipTicks(now int64, tick time.Duration) uint64 {
	ticks := (now - q.skippedUntil) / int64(tick)
	q.skippedUntil += ticks * int64(tick)
	return uint64(ticks)
}

// publishDue reports whether the idle group must publish its status now, and if so records the time. After a vote, that
// can usually wait, because another message will announce the outcome.
func (q *quiescence) publishDue(now int64, tick time.Duration, voted bool) bool {
	if voted && now-q.publishedAt < publishTicks*int64(tick) {
		return false
	}
	q.publishedAt = now
	return true
}

// updateQuiescence decides at the end of an iteration whether the group still needs ticks.
func (l *Loop) updateQuiescence(ticked, voted bool) {
	if l.monitor == nil {
		return
	}
	if l.quiescence.set(l.mayQuiesce(), l.now) {
		l.clock.start(l.now, l.c.Tick)
	}
	if !l.quiescence.idle {
		return
	}
	if awaits := l.core.AwaitsFavourite(); awaits != l.shared.awaitsPreferred.Load() {
		l.shared.awaitsPreferred.Store(awaits)
	}
	// The status is normally published on a tick, but an idle group gets no more ticks.
	if !ticked && l.quiescence.publishDue(l.now, l.c.Tick, voted) {
		l.publish(l.core.Status())
	}
}

// mayQuiesce reports whether the group has no pending work, and its heartbeats are not needed.
func (l *Loop) mayQuiesce() bool {
	switch {
	case l.proposer.holds(), l.singles.waiting, l.inbox.missed.any, l.proposingUUID:
		return false
	case l.reloadsTick(), l.batchDue(), l.watchesApplier(), l.core.Replaying():
		return false
	case l.core.Choked(), l.shared.logFull.Load(): // stay active, because shared.logFull is updated only on ticks
		return false
	case l.leading() && l.monitor.NeedsHeartbeats():
		return false
	}
	return l.core.Restful(l.monitor.Up())
}
