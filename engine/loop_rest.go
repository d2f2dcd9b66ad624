package engine

import "github.com/paxbench/paxbench/wire"

// updateQuiescence decides at the end of an iteration whether the group still needs ticks.
func (l *loop) rest(tick bool) {
	if !l.node.watcher.rests {
		return
	}
	if was := l.resting; was != l.idle() {
		l.resting, l.restedTo = !was, l.now
		l.node.watcher.wake(l.g.id, was)
	}
	if !l.resting {
		return
	}
	l.g.awaits.Store(l.core.AwaitsFavourite())
	l.tickAt = 0 // the first tick after waking must not count as late
	if !tick {
		l.g.publish(l.core.Status()) // no tick will come to publish the final status
	}
}

// reportSkippedTicks informs the core how many ticks have passed while the group was quiescent.
func (l *loop) countRest() {
	tick := int64(l.node.c.Tick)
	ticks := (l.now - l.restedTo) / tick
	l.restedTo += ticks * tick
	l.core.Rested(uint64(ticks), *l.node.watcher.up.Load())
}

func (l *loop) idle() bool {
	w := &l.node.watcher
	if l.held != nil || l.gathering || l.missed || l.chartering || l.reloadsTick() || l.waits() {
		return false
	}
	if l.core.Choked() || l.g.logFull.Load() { // only checkLogFull, on a tick, sets and clears logFull
		return false
	}
	if l.leading {
		if b := wire.GroupID(w.beacon.Load()); b == 0 || b == l.g.id || l.g.id == 1 || w.closed.Load() && !l.g.closed.Load() {
			return false
		}
	}
	up := *w.up.Load()
	return l.core.Restful(up) && (!l.leading || l.node.restKnown(up))
}
