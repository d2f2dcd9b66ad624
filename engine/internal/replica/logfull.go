package replica

import "github.com/paxbench/paxbench/engine/api"

// fullTicks is how long the log may stay full before clients are rejected. If snapshots are failing, clients are
// rejected immediately.
const fullTicks = 500

// logFull describes a log that is full, here or on other nodes, so that only a snapshot can free space.
type logFull struct {
	since uint64 // tick at which the log became full, or 0 if it is not full
	why   string // why clients are rejected with ErrLogFull, or empty while they wait
}

// update is called on ticks while the log is full. fault says why snapshots fail, if they do.
func (f *logFull) update(ticks uint64, fault string) {
	if f.since == 0 {
		f.since = ticks
	}
	switch {
	case fault != "":
		f.why = "snapshots fail: " + fault
	case ticks-f.since >= fullTicks:
		f.why = "snapshots are slow, or fail at other nodes: see their status"
	default:
		f.why = ""
	}
}

// checkLogFull rejects the waiting blocks if the log stays full. Clients get an error with the reason instead of waiting
// indefinitely.
func (l *Loop) checkLogFull() {
	full := l.core.Choked()
	l.shared.logFull.Store(full)
	if !full {
		l.logFull = logFull{}
		return
	}
	l.logFull.update(l.clock.ticks, l.snapshots.Fault())
	if l.logFull.why != "" && l.leading() {
		l.proposer.refuseWaiting(func(c api.Completion) { l.requests.RefuseLogFull(c, l.logFull.why) })
		l.gatherAll()
	}
}
