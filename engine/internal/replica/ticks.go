package replica

import (
	"math"
	"time"
)

// The core counts time in ticks, but the loop does not wake up for each one. It sleeps for as many ticks as the core
// allows (paxos.Replica.Slack), and makes up for the ticks that have passed whenever an event wakes it earlier. Ticks
// fall on multiples of Config.Tick, so one wakeup serves all groups of a node.

// ticker converts time to ticks.
type ticker struct {
	ticks uint64 // number of ticks given to the core
	at    int64  // time of the last tick
	slack int64  // number of ticks after the last one at which the loop must run
}

// start makes the current tick begin at the last multiple of tick.
func (t *ticker) start(now int64, tick time.Duration) {
	t.at, t.slack = now-now%int64(tick), 1
}

// NextTick returns the time at which the loop needs an iteration with a tick, or math.MaxInt64 if it is quiescent.
func (l *Loop) NextTick() int64 {
	if l.quiescence.idle {
		return math.MaxInt64
	}
	return l.clock.at + l.clock.slack*int64(l.c.Tick)
}

// TickDue reports whether the time for NextTick has come.
func (l *Loop) TickDue() bool {
	now := l.host.Now()
	return now >= l.NextTick() || now < l.clock.at && !l.quiescence.idle // a simulated clock may jump back
}

// makeUpTicks gives the core the ticks that the loop has slept through, except the one at NextTick. If tick is set, it
// leaves one tick for the end of the iteration.
//
// Ticks beyond NextTick are dropped. After a long pause (SIGSTOP, a slow iteration), a burst of them would start an
// election before the mailbox is read. The core is told of the delay instead, and lengthens its election timeout.
func (l *Loop) makeUpTicks(tick bool) {
	t, period := &l.clock, int64(l.c.Tick)
	if l.now < t.at {
		t.start(l.now, l.c.Tick)
	}
	if l.now-t.at < period {
		return
	}
	passed := (l.now - t.at) / period
	if late := passed - t.slack; late > 0 {
		l.core.Late(int(min(late, math.MaxInt32/2)))
		t.at, passed = t.at+late*period, t.slack
	}
	if tick || passed == t.slack {
		passed--
	}
	if passed > 0 {
		l.noteDurable() // otherwise the disk and the state machine would seem to have been stuck during these ticks
		l.noteApplied()
		l.tick(passed)
	}
}

// tick gives the core n ticks.
func (l *Loop) tick(n int64) {
	t := &l.clock
	if t.ticks == 0 || l.watch.at != l.now { // two looks at the same instant would always find the same call running
		l.checkApplier()
	}
	held := l.cluster.AwaitsInit()
	for range n {
		if !held {
			l.core.Tick()
		}
		if l.reloads.tick() {
			l.controls.ProbeDisk()
		}
	}
	t.ticks += uint64(n)
	t.at = min(t.at+n*int64(l.c.Tick), l.now) // a simulator may tick ahead of the clock
}

// planTick decides how long the loop may sleep.
func (l *Loop) planTick() {
	if l.quiescence.idle {
		return
	}
	if l.leading() && l.monitor != nil {
		l.core.Pace(l.pace())
	}
	l.clock.slack = int64(l.core.Slack())
}

// RoundTripTicks is how often the round-trip time to a peer is sampled.
const RoundTripTicks = 50

// afterTicks does the periodic work at the end of an iteration that included ticks. The argument is the number of ticks
// before that iteration.
func (l *Loop) afterTicks(before uint64) {
	st := l.core.Status()
	l.publish(st)
	l.noteApplier(st.Behind, st.Hung)
	l.shared.windowNow.Store(int64(l.window.slots(l.leading() && l.proposer.pacer.large())))
	l.load.mayPace = l.leading() && l.monitor != nil
	l.proposeUUID()
	l.checkLogFull()
	l.load.setBehind(st.Heard > st.Chosen)
	if before/RoundTripTicks != l.clock.ticks/RoundTripTicks {
		l.expectBallots()
		if d, ok := l.host.RoundTrip(st.Leader); ok { // the election timeout allows for the round trip
			l.core.RoundTrip(int(d / l.c.Tick))
		}
	}
	mustCommit := l.shared.logFull.Load() && l.snapshots.ExpediteCommit()
	if mustCommit || before/SnapshotRetryTicks != l.clock.ticks/SnapshotRetryTicks {
		l.applier.RetrySnapshot(st.LogBytes, st.Applied)
	}
}
