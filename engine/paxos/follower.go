package paxos

import "github.com/paxbench/paxbench/wire"

// This file handles the messages that a replica receives from a candidate or a leader. ModeMulti and ModeFast share it.

// leadershipStep dispatches the messages that elect a leader and maintain its leadership.
func (r *Replica) leadershipStep(m *wire.Message, from int) {
	switch m.Kind {
	case wire.KindReject:
		r.proposer.onReject(m)
	case wire.KindHeartbeat:
		r.onHeartbeat(m, from)
	case wire.KindHeartbeatAck:
		if r.proposer.leading != nil {
			r.proposer.leading.onHeartbeatAck(m, from)
			r.proposer.advanceResignation()
		} else if r.proposer.awaits(m, from) {
			r.election.restart() // see onPrepare
		}
	case wire.KindPresent:
		if r.proposer.leading != nil {
			r.proposer.leading.onPresent(m, from)
		}
	case wire.KindProbe:
		r.onPreVote(m)
	case wire.KindProbeAck:
		r.proposer.onPreVoteAck(m, from)
	case wire.KindResign:
		if r.election.onResign(m) {
			r.proposer.startPreVote()
		}
	default:
		r.count.ignored++
	}
}

// onPreVote replies whether this replica would promise the sender's ballot. It would if it has not heard from a leader
// recently and the sender is not too far behind. The sender is too far behind if its Prepare would ask for slots that
// we have trimmed, or for many chosen slots. Clients would have to wait until those had crossed the link.
func (r *Replica) onPreVote(m *wire.Message) {
	from := r.index(m.From)
	r.proposer.noteSeeksLeader(from)
	r.election.notePreVote(m.From)
	if m.Ballot <= r.acceptor.promised {
		r.acceptor.reject(m, m.Ballot, r.acceptor.promised)
		return
	}
	near := r.acceptor.canReport(m.Chosen+1) && m.Chosen+2*wire.WindowMax >= r.learner.chosen
	if r.peers[from].link.Window != 0 && m.Chosen < r.learner.chosen { // each refusal brings a Fetch; see fetch.go
		near = near && r.log.bytesAbove(m.Chosen+1) <= wire.PromiseBytesMax
	}
	r.send(m.From, &wire.Message{Kind: wire.KindProbeAck, Ballot: m.Ballot, Granted: near &&
		r.election.grantsPreVote(m.From)}, 0)
}

// onPrepare handles phase 1 (Paxos Made Simple, section 2.2, P1a). It either promises and reports its votes, or rejects
// the ballot.
func (r *Replica) onPrepare(m *wire.Message, from int) {
	if !r.acceptor.admits(m, m.Ballot) {
		return
	}
	if m.Ballot > r.acceptor.promised {
		if r.election.leasedFrom(m.From) {
			r.count.leased++
			return // do not reply; the candidate will retry
		}
		r.raise(m.Ballot, "another node prepares")
		r.election.leader = 0
		r.election.candidate = m.From
		r.election.fruitless = true
	} else if r.election.leader == 0 && (r.disk.waited(r.now) >= uint64(r.c.RetransmitTicks) ||
		r.acceptor.reporting(from, m.Ballot, m.Slot)) {
		// The candidate asks again because our promise is waiting for a slow disk or link. Tell it to keep waiting.
		r.send(m.From, &wire.Message{Kind: wire.KindHeartbeatAck, Ballot: m.Ballot, Chain: r.diskReport()}, 0)
	}
	r.election.restart()
	r.acceptor.recordInherited()
	r.acceptor.report(wire.KindPromise, from, m.Ballot, m.Slot, wire.SlotMax, r.incarnations.stamp)
	if m.Chosen+1 < r.members.current().From {
		// The candidate is waiting for a quorum of former members, which may be gone. This makes it catch up.
		r.members.tell(m.From)
	}
}

// onHeartbeat resets a follower's election timer. The reply confirms reads, grants the lease and reports whether our
// log is full, our state machine is behind or our disk is slow.
func (r *Replica) onHeartbeat(m *wire.Message, from int) {
	if !r.acceptor.admits(m, m.Ballot) {
		return
	}
	if r.recovery.checkVote(m); r.recovery.state.on() {
		r.mode.listen(m)
		return
	}
	r.promiseAndFollow(m.From, m.Ballot)
	r.learner.noteChosen(r.ballots.classic(m.Ballot), m.Chosen)
	r.audit.compareChecksum(m)
	if r.c.Mode == ModeFast {
		r.peers[from].behind = m.Stamp != 0
	}
	ack := wire.Message{Kind: wire.KindHeartbeatAck, Ballot: m.Ballot, Round: m.Round,
		Chain: r.learner.behindFlag() | r.diskReport()}
	if r.election.retired { // report as behind, so that a successor that also stops does not choose this node
		ack.Chain |= behindBit
	}
	if !r.learner.hasSpace() {
		ack.Slot = r.learner.chosen + 1
	}
	if m.Ballot != r.election.resigned { // a new grant would keep the successor waiting
		r.lease.give(m, &ack)
	}
	r.send(m.From, &ack, 0)
}

// hearLeader handles an Accept or Heartbeat while this replica is not voting. It only notes which node leads and which
// slots are chosen.
func (r *Replica) hearLeader(m *wire.Message) {
	if m.Kind == wire.KindHeartbeat && r.recovery.startup.waiting() {
		r.recovery.checkVote(m)
	}
	if m.Ballot >= max(r.acceptor.promised, r.election.ballot) {
		r.follow(m.From, m.Ballot)
	}
	r.learner.noteChosen(r.ballots.classic(m.Ballot), m.Chosen)
}

// raise promises the higher ballot b. If this replica is a candidate or the leader, it first steps down, giving why as
// the reason.
func (r *Replica) raise(b wire.Ballot, why string) {
	if l := r.proposer.leading; l != nil {
		l.announceResign = false // another node is about to lead, and a Resign would trigger competing elections
	}
	r.proposer.stepDown(why)
	r.acceptor.promise(b)
}

// promiseAndFollow follows the leader of ballot b, which the acceptor must already have admitted. If b is above our
// promise, we missed the leader's Prepare. A quorum has promised b, so we promise it too.
func (r *Replica) promiseAndFollow(leader wire.NodeID, b wire.Ballot) {
	if b > r.acceptor.promised {
		r.raise(b, "another node leads")
	}
	r.follow(leader, b)
}

// follow notes a message from the leader of ballot b and ends any election or leadership of ours.
func (r *Replica) follow(leader wire.NodeID, b wire.Ballot) {
	if b == r.election.resigned {
		return // the Resign has overtaken this message, which must not end the successor's election
	}
	if leader == r.election.candidate && r.election.candidateDown() {
		return // the news of its exit has overtaken this message
	}
	r.proposer.stepDown("another node leads")
	r.proposer.undecided.changes = nil
	if r.election.follow(leader, b) {
		r.learner.fetch.reset()
	}
}
