package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/internal/remedy"
)

// This file collects the evidence that a replica has lost votes, and starts the recovery that the verdict calls for.

// doubts holds the evidence against a replica's log. Only a completed recovery removes any.
type doubts struct {
	evidence remedy.Evidence
	verdict  remedy.Verdict // always evidence.Verdict(), which is too slow to call for each message
	why      string         // describes the evidence that has led to the verdict
}

// add notes further evidence, and reports whether it has changed the verdict.
func (d *doubts) add(e remedy.Evidence, why string) (changed bool) {
	d.evidence |= e
	if d.evidence.Verdict() == d.verdict {
		return false
	}
	d.verdict = d.evidence.Verdict()
	d.why = why
	return true
}

// on reports whether the replica is recovering.
func (d *doubts) on() bool { return d.verdict != remedy.Intact }

// tornTail reports whether the rules of torn_tail.go may end the recovery.
func (d *doubts) tornTail() bool { return d.verdict.BestEffort() }

// unsynced reports whether a reboot under relaxed fsync explains why the log lacks records.
func (d *doubts) unsynced() bool { return d.tornTail() && d.evidence.Has(remedy.SawReboot) }

// onlyUnfinished reports whether the log lacks nothing but its last write.
func (d *doubts) onlyUnfinished() bool {
	return d.verdict == remedy.UnfinishedWrite && !d.evidence.Has(remedy.SawReboot|remedy.SawMove)
}

// onCopy reports whether the log is a copy, or no better than one.
func (d *doubts) onCopy() bool { return d.evidence.Has(remedy.SawMove | remedy.SawCopy) }

// lostVotes reports whether this replica is recovering from more than an unfinished write.
func (rc *recovery) lostVotes() bool { return rc.state.on() && !rc.state.tornTail() }

// start begins the recovery that the state loaded from disk needs, if any.
func (rc *recovery) start(st *State) {
	switch d := st.doubts; {
	case d.verdict == remedy.Vouched:
		rc.state.doubts = d
		rc.vouched()
	case d.tornTail() && rc.c.Self != noNode:
		rc.state.doubts = d
		rc.event(Event{Kind: EventTornTail, Reason: d.why})
	case d.on() && !plant.Is(plant.SuspectVotes):
		rc.startRecovering(d.why)
	}
}

// Doubt tells the replica that it may have lost votes even though its own disk shows no damage. The replica starts
// recovery.
func (r *Replica) Doubt(why string) {
	r.begin()
	r.recovery.startRecovering(why)
}

// startRecovering stops this replica from promising and voting until a recovery quorum has replied. It discards the
// progress of any lesser recovery.
func (rc *recovery) startRecovering(why string) {
	d := rc.state.doubts
	if !d.add(remedy.SawReport, why) {
		return
	}
	rc.host.becomePassive("it may have lost votes")
	rc.state = recoveryState{doubts: d}
	rc.startup = startupCheck{}
	rc.event(Event{Kind: EventSuspect, Reason: why})
}

// lostRecords is like startRecovering, for a peer's proof that durable records are lost. It reports the proof even if the
// replica is recovering already, because the peer may have forgotten it by the next start.
func (rc *recovery) lostRecords(why string) {
	rc.startRecovering(why)
	if !rc.state.evidence.Has(remedy.SawMissing) {
		rc.state.add(remedy.SawMissing, why)
		rc.event(Event{Kind: EventOutdated, Reason: why})
	}
}

// lacksRecords is called when a peer has received a promise, a vote or a request that this replica's log lacks. An unsynced
// log can lose those without any damage, and on a majority at once. It is then no better than a copy of a running node's.
func (rc *recovery) lacksRecords(why string) {
	if !rc.state.unsynced() {
		rc.lostRecords(why)
	} else if rc.state.add(remedy.SawCopy, why) {
		rc.event(Event{Kind: EventTornTail, Reason: why})
	}
}
