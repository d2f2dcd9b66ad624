package replica

import (
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/paxos"
)

// mayStamp reports whether the next batch can be proposed with the stamp s.
//
// A migration that fails in the log stops every replica, after the previous build has been locked out. So a typed state
// machine first tries it on exactly the state that it will meet, and commands wait meanwhile.
func (l *Loop) mayStamp(s apply.Stamp) bool {
	if l.applier.AwaitsVersion(s.Levels) || l.applier.Typed.MustWait(s) {
		return false
	}
	if !l.applier.Typed.NeedsTrial(s) {
		return true
	}
	if l.c.Mode != paxos.ModeMulti { // other nodes propose too, so no trial can be exact
		return l.applier.Typed.Tried(s.Version, false)
	}
	status := l.core.Status()
	if status.InFlight > 0 {
		return false
	}
	l.applier.ReportProgress()
	return l.applier.Applied() >= status.Chosen && l.applier.Typed.Tried(s.Version, true)
}

// Drained reports whether all proposals have been applied, after apply.Typed.BeginClose has ended them.
func (l *Loop) Drained() bool {
	return l.shared.drained.Load() && l.applier.Applied() >= l.Status().Chosen
}
