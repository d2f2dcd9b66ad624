package paxos

import "github.com/paxbench/paxbench/wire"

// This file answers a recovering peer (vote_recovery.go). Two rules make its recovery end, however slow its link is:
//
//   - The goal is fixed. A reply ends where our log did at the attempt's first request. A peer that is slower than the load
//     never reaches the end of the log, but it does reach the goal, and then needs only our promise.
//   - The peer learns the chosen slots first, like any node that lags. A reply is of no use until it is complete, so a long
//     one would take the peer's link and memory from the Learn messages, whose values it repeats.

// recoveryGoal is the last slot that our replies to one recovery attempt cover.
type recoveryGoal struct {
	attempt uint64 // the peer's incarnation, or 0 if no goal is noted
	slot    wire.Slot
}

// logEnd returns the last slot in which we may have voted. An auxiliary trims slots that it has never learned.
func (rc *recovery) logEnd() wire.Slot {
	return max(rc.log.last(), rc.learner.chosen, rc.learner.trimmed)
}

// noteGoal fixes the goal of peer i, unless its incarnation has one. Our later votes carry that incarnation (case 2).
func (rc *recovery) noteGoal(i int) {
	if attempt := rc.incarnations.numbers[i]; rc.peers[i].goal.attempt != attempt {
		rc.peers[i].goal = recoveryGoal{attempt, rc.logEnd()}
	}
}

// goal returns the last slot that a reply to the request m must cover. Replica.Lacks asks before the request is handled,
// and gets the same answer.
func (rc *recovery) goal(m *wire.Message) wire.Slot {
	i := rc.index(m.From)
	if i < 0 {
		return rc.logEnd()
	}
	g := rc.peers[i].goal
	current := g.attempt != 0 && g.attempt == rc.incarnations.numbers[i]
	if current && g.attempt == incarnationOf(m, m.From) {
		return g.slot
	}
	return rc.logEnd()
}

// replyChosenBytes is the size of the chosen slots that a reply may include. So few bytes cost less than another request.
const replyChosenBytes = 16 << 10

// near reports whether the recovering sender of m has learned nearly all chosen slots up to its goal.
func (rc *recovery) near(m *wire.Message) bool {
	goal := rc.goal(m)
	if m.Slot > goal {
		return true
	}
	if m.Slot <= rc.learner.trimmed {
		return false
	}
	last := min(goal, rc.learner.chosen)
	return m.Slot > last || rc.log.bytesAbove(m.Slot-1)-rc.log.bytesAbove(last) <= replyChosenBytes
}

// serve reports whether the recovering sender of m is near its goal. If it is not, serve helps it to catch up.
func (rc *recovery) serve(m *wire.Message) (near bool) {
	if rc.near(m) {
		return true
	}
	if !rc.leaderServes(m.From) {
		fetch := wire.Message{Kind: wire.KindFetch, From: m.From, Slot: m.Slot, Chosen: m.Chosen, Until: rc.learner.chosen}
		rc.learner.onFetch(&fetch, rc.index(m.From))
	}
	return false
}

// leaderServes reports whether the catch-up of the recovering node n can be left to the leader. Its request goes to all
// peers, which would each send the same slots or a snapshot. If n does not hear that leader, it sends a Fetch
// (learnWithoutLeader).
func (rc *recovery) leaderServes(n wire.NodeID) bool {
	leader, _ := rc.learner.fromLeader()
	if leader == 0 || leader == n || rc.aux.nodes != 0 {
		return false
	}
	return rc.c.Mode == ModeMulti
}

// onHealRequest replies to a recovering peer. The reply waits until the peer's new incarnation is durable here. From
// then on, even after a crash, our messages tell every node that the peer's earlier promises and votes no longer count.
func (rc *recovery) onHealRequest(m *wire.Message, from int) {
	if incarnationOf(m, m.From) == 0 {
		rc.count.ignored++
		return
	}
	rc.election.notePassive(m.From)
	rc.sendInitialMembers(from)
	rc.reply(m, from, true)
}

// onRequestWhileRecovering handles a recovery request while this replica's own state cannot be trusted either. At
// best, the sender gets a best-effort reply.
func (rc *recovery) onRequestWhileRecovering(m *wire.Message, from int) {
	rc.reply(m, from, false)
	rc.noteRecovering(from)
}

// reply answers the recovery request m. Unless intact is set, it does so only if the sender accepts a best-effort reply.
func (rc *recovery) reply(m *wire.Message, from int, intact bool) {
	rc.noteGoal(from)
	near := rc.serve(m)
	if !near && !rc.skipsTrimmed(m) {
		return
	}
	stamp := rc.incarnations.stamp
	if !intact || !near {
		if !isBestEffort(m) || rc.incarnations.numbers[from] == 0 || m.From == noNode {
			return
		}
		stamp = bestEffortStamp(m.From, rc.incarnations.numbers[from])
	}
	if !rc.incarnations.recorded {
		rc.acceptor.renew()
	}
	rc.acceptor.report(wire.KindHealReply, from, rc.acceptor.highestPromise(), m.Slot, rc.goal(m), stamp)
}

// lacksToReply is Replica.Lacks for a recovery request.
func (r *Replica) lacksToReply(m *wire.Message) wire.Slot {
	switch rc := &r.recovery; {
	case m.Slot > rc.goal(m):
		return 0
	case rc.near(m), rc.skipsTrimmed(m):
		return r.lacksToReport(m.Slot)
	case rc.leaderServes(m.From):
		return 0
	}
	return r.lacksForFetch(m, r.learner.chosen)
}
