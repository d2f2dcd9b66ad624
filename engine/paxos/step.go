package paxos

import "github.com/paxbench/paxbench/wire"

// Step handles a message from a peer. Messages may be lost, duplicated, delayed or reordered. An invalid message is
// counted and dropped. The caller keeps its reference to the frame, and Step retains the frame if it needs it.
func (r *Replica) Step(m *wire.Message) {
	r.begin()
	if r.Lacks(m) != 0 {
		return
	}
	switch from := r.index(m.From); {
	case from == r.self || m.Group != r.c.Group:
		r.count.ignored++
	case !r.members.hears(from):
		r.stepOutsider(m, from)
	case m.Kind == wire.KindMembers:
		r.onMembers(m)
	case !r.validate(m):
		r.count.ignored++
	default:
		r.recovery.noteIncarnations(m)
		r.deliver(m, from)
	}
}

// onMembers handles the configuration that a member has sent.
func (r *Replica) onMembers(m *wire.Message) {
	r.recovery.adoptInitialMembers(m)
	if removed := r.members.onMembers(m); removed {
		r.proposer.stepDown("it is no longer a member")
	}
	if r.members.removed || r.members.newest().Removes(r.c.Self) {
		// The members answer a removed node's Fetch with their configuration, so the exchange would repeat without a
		// pause. Such a node cannot lead, and has no need to catch up.
		return
	}
	if r.election.leader == 0 && m.Slot > r.members.current().Slot && !r.members.fixed {
		// We have missed a membership change, so catch up from the sender without waiting for a leader. We may be the
		// only node that reaches a quorum (docs/reference/faults.md F4), and we cannot lead with an outdated
		// configuration.
		r.learner.catchUpWith(m)
	}
}

// deliver notes that the sender of the valid message m is alive, and handles m.
func (r *Replica) deliver(m *wire.Message, from int) {
	if m.From == r.election.adaptiveTimeout.timedOut {
		r.election.heardAgain(from)
	}
	r.peers[from].heard, r.peers[from].prefix = r.now, m.Chosen
	r.route(m, from)
}

// route passes a message to the role that handles it.
func (r *Replica) route(m *wire.Message, from int) {
	distrusted := r.recovery.state.on() || r.audit.divergence.on
	switch m.Kind {
	case wire.KindFetch:
		if sent, ok := r.learner.onFetch(m, from); ok && r.proposer.leading != nil {
			r.proposer.leading.resendFetched(m, from, sent)
		}
	case wire.KindLearn:
		if r.learner.overrules(m) {
			r.proposer.stepDown("another leader has had a value chosen")
		}
		r.learner.onLearn(m)
	case wire.KindHeld:
		r.onHeld(m)
	case wire.KindSum:
		r.audit.onSum(m, from)
	case wire.KindBack:
		r.proposer.noteSeeksLeader(from)
		if m.Round&roundPoll != 0 {
			r.recovery.onPoll(m, from, r.passive())
		} else {
			r.recovery.sendSeen(m.From, m.Round)
		}
	case wire.KindSeen:
		if m.Round&roundPoll != 0 {
			r.recovery.onPollAnswer(m, from)
		} else if !distrusted || r.recovery.state.tornTail() {
			r.recovery.onSeen(m, from)
		}
	case wire.KindHealRequest:
		switch {
		case distrusted:
			r.recovery.onRequestWhileRecovering(m, from)
		case r.passive(): // we are still checking whether our own data was rolled back; the peer will retry
			r.recovery.serve(m)
		default:
			r.recovery.onHealRequest(m, from)
		}
	case wire.KindHealReply:
		if r.passive() {
			r.recovery.onHealReply(m, from)
		} else {
			r.count.ignored++
		}
	default:
		if r.passive() {
			r.mode.listen(m)
		} else {
			r.mode.step(m, from)
		}
	}
}

// passive reports whether this replica only learns and serves chosen values. A passive replica does not promise, vote,
// reject, grant or lead.
func (r *Replica) passive() bool {
	return r.recovery.state.on() || r.audit.divergence.on || r.recovery.startup.waiting()
}

// validate reports whether m is valid. It rejects ballots that the sender cannot own or that would exhaust the counter,
// and slots that are too far ahead (docs/reference/faults.md F36 and F40). It also notes the highest ballot seen, so
// that our next ballot exceeds it.
func (r *Replica) validate(m *wire.Message) bool {
	if r.recovery.lostVotes() || r.c.Join && r.acceptor.promised == 0 {
		r.ballots.trustPeers()
	}
	for _, b := range [...]wire.Ballot{m.Ballot, m.Promised} {
		if r.ballots.tooHigh(b) {
			return false
		}
		if b != 0 && r.index(b.Node()) < 0 && r.knowsAllNodes() {
			return false
		}
	}
	switch m.Kind {
	case wire.KindPrepare, wire.KindAccept, wire.KindHeartbeat, wire.KindProbe, wire.KindAny, wire.KindResign,
		wire.KindReadIndexAck:
		if m.Ballot.Node() != m.From && m.Scope != wire.ScopeAny {
			return false
		}
	case wire.KindReject:
		if m.Ballot.Node() != r.c.Self {
			return false
		}
	case wire.KindLearn:
		if m.Ballot == 0 {
			return false
		}
	}
	if !r.mode.valid(m) || !r.withinReach(m) {
		return false
	}
	if m.Kind != wire.KindProbe { // a pre-vote's ballot is not in use yet
		r.ballots.see(max(m.Ballot, m.Promised))
	}
	return true
}

// knowsAllNodes reports whether this replica is sure that it knows every node that has ever been a member.
func (r *Replica) knowsAllNodes() bool {
	ms := &r.members
	return !ms.met && !ms.changed() && ms.newest().Slot == 0 && !r.recovery.lostVotes()
}

// withinReach reports whether the slots that m refers to are close enough to the chosen prefix for this replica to
// store them.
func (r *Replica) withinReach(m *wire.Message) bool {
	last := m.Slot
	switch m.Kind {
	case wire.KindLearn:
	case wire.KindPrepare:
		if m.Scope == wire.ScopeRange {
			return true
		}
	case wire.KindAccept:
		if r.onlyVotes() {
			return r.acceptor.reaches(m)
		}
	case wire.KindAccepted, wire.KindChosen, wire.KindFastAccepted, wire.KindFastChosen:
		last += wire.Slot(m.Count) - 1
	default:
		return true
	}
	return m.Slot > 0 && (last <= r.learner.chosen || last-r.learner.chosen <= wire.SlotsAheadMax)
}
