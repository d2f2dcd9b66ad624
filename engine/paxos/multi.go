package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// multi implements Multi-Paxos (Paxos Made Simple, section 3). A leader runs phase 1 once for all slots, and then only
// phase 2 for each slot.
//
//	election.go  detecting that there is no leader
//	proposer.go  pre-vote, then phase 1 (Prepare, Promise)
//	leader.go    phase 2 (Accept), heartbeats and retransmission
//	follower.go  replies to a candidate or a leader
//	this file    message dispatch, votes and reads
type multi struct{ *Replica }

func (r multi) start() {}

func (r multi) step(m *wire.Message, from int) {
	switch m.Kind {
	case wire.KindPrepare:
		if r.leaseWithholdsPromise(m) {
			r.count.leased++
			return
		}
		r.onPrepare(m, from)
	case wire.KindPromise:
		if r.incarnations.isCurrent(m, from) || plant.Is(plant.PromiseOfEarlierLife) {
			r.peers[from].promised = max(r.peers[from].promised, m.Ballot)
			r.checkHeld(m, from)
			r.proposer.onPromise(m, from)
		}
	case wire.KindAccept:
		r.onAccept(m, from)
	case wire.KindAccepted:
		r.onAccepted(m, from)
	case wire.KindReadIndex:
		r.onReadIndex(m)
	case wire.KindReadIndexAck:
		r.onReadIndexAck(m)
	default:
		r.leadershipStep(m, from)
	}
}

// lead makes this replica the leader. The heartbeat rounds that confirm reads restart at 1.
func (r multi) lead(found []foundVote) {
	for i := range r.peers {
		if !plant.Is(plant.RoundsOfEarlierLead) {
			r.peers[i].round = 0
		}
	}
	r.reads.roundOpen = false
	l := r.proposer.newLeader(len(found))
	l.finish(found, l.put)
	l.sendHeartbeat()
}

// propose has the leader put a batch into the next slot.
func (r multi) propose(accept *wire.Buffer) (wire.Slot, Outcome) {
	if r.proposer.leading == nil {
		return 0, NotLeader
	}
	return r.proposer.leading.propose(accept)
}

// onAccept handles phase 2: it votes unless a higher ballot was promised (P1a).
func (r multi) onAccept(m *wire.Message, from int) {
	if !r.acceptor.admits(m, m.Ballot) {
		return
	}
	if m.Ballot > r.acceptor.promised && !plant.Is(plant.AcceptKeepsPromise) {
		r.raise(m.Ballot, "another node leads")
	}
	r.follow(m.From, m.Ballot)
	r.election.adaptiveTimeout.accepted = r.now
	// Advance the chosen prefix before voting, because that frees space for the vote.
	r.learner.noteChosen(m.Ballot, m.Chosen)
	if r.acceptor.vote(m) && !r.members.configOf(m.Slot).replicas.has(r.self) {
		// A read replica also calls vote, to store the value, but only a voting member sends an acknowledgement.
		r.acceptor.acknowledge(from, m.Ballot, m.Slot, 0)
	}
}

// witness remembers a peer's votes for its next startup check, and reports whether they are valid.
func (r multi) witness(m *wire.Message, from int) bool {
	if !r.incarnations.isCurrent(m, from) || r.members.onlyReads(from) {
		// Ignore votes that the sender cast before it lost data and recovered. Also ignore votes from a read replica,
		// which may send them before it learns that it is not a voter.
		return false
	}
	p := &r.peers[from]
	p.noteVotes(m)
	if !plant.Is(plant.VoteNoPromise) {
		p.promised = max(p.promised, m.Ballot)
	}
	return true
}

// onAccepted counts a peer's votes. Slots may reach their quorum in any order.
func (r multi) onAccepted(m *wire.Message, from int) {
	if !r.witness(m, from) || !r.countsAt(m.Ballot) {
		return
	}
	if r.proposer.leading != nil && m.Ballot == r.election.ballot {
		r.proposer.leading.heardFrom(m, from)
	}
	for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
		if r.log.get(s) != nil {
			r.learner.countVote(s, m.Ballot, from)
		}
	}
	r.learner.advance()
	if r.proposer.leading != nil {
		r.proposer.leading.proposeDeferred()
	}
	r.proposer.advanceResignation()
}

func (r multi) recorded(o ownRecord) {
	if l := r.proposer.leading; l != nil && o.ballot == r.election.ballot && !r.c.RelaxedSync {
		l.voted = max(l.voted, o.slot)
	}
	if r.countsAt(o.ballot) {
		r.learner.countVote(o.slot, o.ballot, r.self)
	}
}

// countsAt reports whether this replica counts votes at ballot b. A leader counts the votes at its own ballot. Unless
// Config.Learn is LearnOne, every node counts all votes that it receives.
func (r multi) countsAt(b wire.Ballot) bool {
	return r.proposer.leading != nil && b == r.election.ballot || r.c.Learn != LearnOne
}

func (r multi) tick() {
	l := r.proposer.leading
	if l == nil {
		r.proposer.repeatResignTick()
		r.proposer.campaign()
		return
	}
	if !l.tick() {
		return
	}
	l.auxTick()
	l.driveChange()
	l.checkInherited()
	l.proposeDeferred()
	l.resend()
	l.balanceTick()
}

func (r multi) read(token uint64) Outcome {
	if r.proposer.leading == nil {
		return NotLeader
	}
	r.confirmRead(pendingRead{token: token})
	return Taken
}

// confirmRead queues a read and has the leader confirm, with a heartbeat round, that a quorum still follows it.
func (r multi) confirmRead(q pendingRead) {
	l := r.proposer.leading
	if !r.reads.roundOpen {
		r.reads.roundOpen = true
		l.askRound()
	}
	q.slot, q.round = l.readSlot(), l.round
	if plant.Is(plant.ReadBeforeBarrier) {
		q.slot = r.learner.chosen
	}
	r.reads.await(q)
}

// confirms reports whether the nodes that answered form a phase 2 quorum. While such a quorum follows us, no other
// leader can complete phase 1.
func (r multi) confirms(answered nodeSet) bool {
	switch {
	case plant.Is(plant.ReadConfirmedByAnyNode):
		return answered.size() >= r.members.newest().accept
	case plant.Is(plant.ReadConfirmedByOldMembers):
		return r.members.current().chooses(answered)
	}
	return r.members.canChoose(answered)
}

// readSlot returns the highest slot in which this replica has voted. It is only a fallback: in ModeMulti, each read
// already gets its slot when it is queued.
func (r multi) readSlot() wire.Slot { return r.acceptor.lastVoted() }

func (r multi) source() (wire.NodeID, wire.Slot) { return r.learner.fromLeader() }

// learned does nothing, because followers learn from the chosen prefix in the leader's next message.
func (r multi) learned(wire.Slot, *entry, wire.Ballot) {}

func (r multi) skipTo(wire.Slot) {}

func (r multi) suspend() {}

func (r multi) listen(m *wire.Message) {
	if m.Kind == wire.KindAccept || m.Kind == wire.KindHeartbeat {
		r.hearLeader(m)
	}
	// A passive replica is a witness too: of a leader's own votes (tellOwnVote), and of replies to our previous process.
	switch from := r.index(m.From); {
	case m.Kind == wire.KindAccepted:
		r.witness(m, from)
	case m.Kind == wire.KindPromise && r.incarnations.isCurrent(m, from):
		r.peers[from].promised = max(r.peers[from].promised, m.Ballot)
	}
	// A HeartbeatAck would confirm reads and grant a lease. This reply only shows that the leader has the right address.
	if m.Kind == wire.KindHeartbeat && !r.members.fixed {
		r.send(m.From, &wire.Message{Kind: wire.KindPresent, Ballot: m.Ballot, Round: m.Round}, 0)
	}
}

func (r multi) rejoin(promised wire.Ballot) wire.Ballot { return promised }

func (r multi) uncount(int) {}

func (r multi) valid(m *wire.Message) bool {
	return m.Kind != wire.KindPrepare && m.Kind != wire.KindAccept || m.Scope == wire.ScopeRange
}

func (r multi) output() {}

func (r multi) status(st Status) Status {
	if r.proposer.leading != nil {
		st.InFlight, st.LeaseUntil = r.proposer.leading.inFlight(), r.heldLease().Until
		st.Engaged = r.proposer.leading.standby.engaged
		st.Alone = !r.members.canChoose(r.proposer.leading.heardWithin(r.proposer.leading.replyTicks(aloneBeats)))
	}
	return st
}

func (r multi) close() {}
