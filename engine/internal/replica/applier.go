package replica

// This file watches the applier for the Paxos core, which decides what to do about a state machine that hangs (see
// paxos/applying.go).

// applierWatch is what the loop knew about the applier at the last tick.
type applierWatch struct {
	turn   uint32 // the value of Applier.Turn
	at     int64  // when turn was read
	behind bool
	hung   bool
}

// checkApplier tells the core whether the applier is still handling the same item as at the last tick.
func (l *Loop) checkApplier() {
	turn := l.applier.Turn()
	l.core.Blocked(turn != 0 && turn == l.watch.turn)
	l.watch.turn, l.watch.at = turn, l.now
}

// noteApplier records whether the core considers the state machine to be behind or hung, and logs when a hang begins or
// ends.
func (l *Loop) noteApplier(behind, hung bool) {
	switch {
	case hung && !l.watch.hung:
		l.log.Warn("the state machine hangs or is far behind: this node lets another one serve its clients if it can",
			"call", l.applier.BusyWith())
	case !hung && l.watch.hung:
		l.log.Info("the state machine keeps up again")
	}
	l.watch.behind, l.watch.hung = behind, hung
}

// watchesApplier reports whether the group must keep ticking, so that it would notice if its busy applier hangs.
func (l *Loop) watchesApplier() bool {
	if l.shared.watched.Load() && !l.applier.Busy() {
		l.shared.watched.Store(false)
	}
	return l.watch.behind || l.shared.watched.Load()
}
