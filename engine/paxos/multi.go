package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// multi is Multi-Paxos (Paxos Made Simple, section 3). A leader runs phase 1 once, for all slots, and then only phase 2
// for each slot.
//
//	election.go   nobody leads
//	proposer.go   Probe, then phase 1: Prepare, Promise
//	leader.go     phase 2: Accept to all; heartbeats, repeats
//	follower.go   the answers to a candidate or a leader
//	this file     what each message means; votes; reads
type multi struct{ *Replica }

func (r multi) start() {}

func (r multi) step(m *wire.Message, from int) {
	switch m.Kind {
	case wire.KindPrepare:
		r.onPrepare(m, from)
	case wire.KindPromise:
		if r.incarnations.fresh(m, from) || plant.Is(plant.PromiseOfEarlierLife) {
			r.peers[from].promised = max(r.peers[from].promised, m.Ballot)
			r.checkHeld(m, from)
			r.proposer.onPromise(m, from)
		}
	case wire.KindAccept:
		r.onAccept(m, from)
	case wire.KindAccepted:
		r.onAccepted(m, from)
	default:
		r.leadershipStep(m, from)
	}
}

// lead begins a leadership. The rounds that confirm its reads count from 1 again.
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

// onAccept answers phase 2 (P1a again: vote unless a higher ballot was promised).
func (r multi) onAccept(m *wire.Message, from int) {
	if !r.acceptor.admits(m, m.Ballot) {
		return
	}
	if m.Ballot > r.acceptor.promised && !plant.Is(plant.AcceptKeepsPromise) {
		r.raise(m.Ballot, "another node leads")
	}
	r.follow(m.From, m.Ballot)
	r.learner.noteChosen(m.Ballot, m.Chosen)                                    // first: it makes room for the vote
	if r.acceptor.vote(m) && !r.members.configOf(m.Slot).replicas.has(r.self) { // a read replica only keeps the value
		r.acceptor.acknowledge(from, m.Ballot, m.Slot, 0)
	}
}

// onAccepted counts a peer's votes. Slots may reach their quorum in any order.
func (r multi) onAccepted(m *wire.Message, from int) {
	if !r.incarnations.fresh(m, from) || r.members.onlyReads(from) { // it has yet to learn that it is a read replica
		return
	}
	p := &r.peers[from]
	p.noteVotes(m) // even if it counts for nothing
	if !plant.Is(plant.VoteNoPromise) {
		p.promised = max(p.promised, m.Ballot)
	}
	if !r.countsAt(m.Ballot) {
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
		r.proposer.leading.leadOn()
	}
}

func (r multi) recorded(o ownRecord) {
	if r.countsAt(o.ballot) {
		r.learner.countVote(o.slot, o.ballot, r.self)
	}
}

// countsAt reports whether this replica counts votes at ballot b. A leader counts those at its own ballot. With other
// learners than one, everybody who is told of votes counts them.
func (r multi) countsAt(b wire.Ballot) bool {
	return r.proposer.leading != nil && b == r.election.ballot || r.c.Learn != LearnOne
}

func (r multi) tick() {
	r.election.farewellTick()
	l := r.proposer.leading
	if l == nil {
		r.election.recallTick()
		r.proposer.campaign()
		return
	}
	if !l.tick() {
		return
	}
	l.auxTick()
	l.driveChange()
	l.checkInherited()
	l.leadOn()
	l.resend()
	l.spreadTick()
}

// read makes the leader ask, with its next heartbeat, whether a quorum still follows it.
func (r multi) read(token uint64) Outcome {
	l := r.proposer.leading
	if l == nil {
		return NotLeader
	}
	if !r.reads.roundOpen {
		r.reads.roundOpen = true
		l.askRound()
	}
	slot := l.readSlot()
	if plant.Is(plant.ReadBeforeBarrier) {
		slot = r.learner.chosen
	}
	r.reads.await(pendingRead{token, slot, l.round})
	return Taken
}

// confirms asks for a quorum of votes: while these nodes follow us, no other leader can finish phase 1.
func (r multi) confirms(answered nodeSet) bool { return r.members.canChoose(answered) }

// readSlot is only a fallback: read gives each read the leader's slot.
func (r multi) readSlot() wire.Slot { return r.acceptor.lastVoted() }

func (r multi) source() (wire.NodeID, wire.Slot) { return r.learner.fromLeader() }

// learned does nothing: followers learn from the watermark in the leader's next message.
func (r multi) learned(wire.Slot, *entry, wire.Ballot) {}

// skipTo ends phase 1, or a leadership. Its Prepare asked for slots that are now in the snapshot, and what it proposed
// there is decided.
func (r multi) skipTo(wire.Slot) {
	if r.election.role == Preparing || r.election.role == Leader {
		r.proposer.stepDown("a snapshot overtook its prepare")
	}
}

func (r multi) suspend() {}

func (r multi) listen(m *wire.Message) {
	if m.Kind == wire.KindAccept || m.Kind == wire.KindHeartbeat {
		r.hearLeader(m)
	}
}

func (r multi) rejoin(promised wire.Ballot) wire.Ballot { return promised }

func (r multi) uncount(int) {}

func (r multi) sensible(m *wire.Message) bool {
	return m.Kind != wire.KindPrepare && m.Kind != wire.KindAccept || m.Scope == wire.ScopeRange
}

func (r multi) output() {}

func (r multi) status(st *Status) {
	if r.proposer.leading != nil {
		st.InFlight, st.LeaseUntil = r.proposer.leading.inFlight(), r.heldLease().Until
		st.Engaged = r.proposer.leading.standby.engaged
		st.Alone = !r.members.canChoose(r.proposer.leading.heardWithin(aloneBeats * r.c.HeartbeatTicks))
	}
}

func (r multi) close() {}
