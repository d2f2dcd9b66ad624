package paxos

import (
	"cmp"
	"fmt"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// leader is the state that a replica has only while it leads. newLeader creates it at the end of phase 1, and stepping
// down discards it. This file implements phase 2, heartbeats and the conditions for stepping down.
type leader struct {
	*proposer

	next wire.Slot // the next slot to propose in
	// pending holds values found in phase 1 that cannot be proposed until we know which members decide their slots. An
	// element is nil if its slot is already chosen.
	pending      []*wire.Buffer
	barrier      wire.Slot // slot of the no-op that this leader proposed on election; reads wait until it is chosen
	unrecorded   wire.Slot // the last slot that we saw chosen out of order at an earlier ballot, or 0
	voted        wire.Slot // the highest slot in which our vote at this ballot is durable
	began        uint64    // tick at which this leadership began
	proposed     uint64    // tick of the last new proposal
	round        uint64    // current heartbeat round, used to confirm reads; always 0 in ModeFast
	readQuorum   nodeSet   // first quorum to confirm a read since the last tick, or empty
	partialRound bool      // the last heartbeat round went only to readQuorum
	logFullSince uint64    // tick since which our log has been full, or 0 if it is not full
	leftOut      nodeSet   // the nodes that were not sent the last Accept, because they lag
	followers    [wire.NodesMax]follower

	pace       int    // see Replica.Pace; 0 counts as 1
	pacedUntil uint64 // tick until which replies may be rare, because pace was above 1

	change      changing // the membership change in progress
	inherited   bool     // a quorum of the current members has learned the slots that earlier members decided
	inheritMark wire.LSN // LSN that must be durable before the leader counts itself in that quorum (see checkInherited)
	lateAsked   uint64   // tick of the last Prepare sent since becoming leader

	standby        standby         // decides whether auxiliary nodes are asked to vote
	resigning      *resignation    // nil unless a resignation is in progress
	balanceDue     uint64          // when to resign in favor of the preferred leader; 0 while that could not lead
	recoveries     []*slotRecovery // ModeFast: slots for which we are collecting promises
	ends           []int64         // scratch space for leaseUntil
	announceResign bool            // broadcast Resign on stepping down, so that followers release their lease grants
}

// follower is what a leader knows about another node.
type follower struct {
	seen           uint64    // tick of the node's last reply at the leader's ballot
	logFull        bool      // the node reports that its log is full
	diskHung       bool      // the node reports that its disk has completed no write for a long time
	leased         int64     // time until which the leader may rely on the node's lease grant
	learned        wire.Slot // the node's last reported durable chosen prefix; see also leader.holds
	witnessed      wire.Slot // the last of our votes that the node was told of; see tellOwnVote
	nextWitness    uint64    // the first tick at which it may be told again
	lacksSince     uint64    // tick at which the first slot that the node lacks was chosen; see AppendLags
	needsHeartbeat bool      // the node may not know the leader, so it needs a heartbeat
	passive        bool      // the node has answered the last heartbeat with Present, so it would ignore an Accept
}

// finish completes phase 1. For each slot that the promises report, it learns the value if it is known to be chosen,
// and otherwise proposes the highest-ballot vote again (P2c). It fills holes with no-ops. It then proposes one more
// no-op, called the barrier.
//
// finish calls the put function for each slot in order, with the frame to propose there. A nil frame means that the
// slot is already chosen.
func (l *leader) finish(found []foundVote, put func(wire.Slot, *wire.Buffer)) {
	ev := Event{Kind: EventLeading, Ballot: l.election.ballot}
	for i := range found {
		v := &found[i]
		s := l.promises.from + wire.Slot(i)
		switch {
		case s <= l.learner.chosen:
			put(s, nil)
		case v.chosen:
			if e := l.log.get(s); e != nil && e.chosen {
				l.unrecorded = s
			}
			l.learner.learn(s, &v.Vote)
			put(s, nil)
		case v.Ballot != 0 && !plant.Is(plant.BarrierOverVotes):
			put(s, copyAccept(v.Value.Bytes()))
			ev.Reproposed++
		case plant.Is(plant.GapsSkipped):
			put(s, nil)
		default:
			put(s, wire.NewNoopAccept())
			ev.Holes++
		}
	}
	l.promises.drop()
	l.learner.advance()
	for s := l.promises.from + wire.Slot(len(found)); s <= l.learner.chosen; s++ {
		put(s, nil)
	}
	l.barrier = max(l.promises.from+wire.Slot(len(found)), l.learner.chosen+1)
	put(l.barrier, wire.NewNoopAccept())
	l.proposePending()
	ev.Slot = l.barrier
	l.event(ev)
}

// put proposes the value that phase 1 found for slot s, which must be the next slot. f is nil if the slot is known to
// be chosen. If the slot's configuration is not known yet, the value waits in pending.
func (l *leader) put(s wire.Slot, f *wire.Buffer) {
	if s != l.next+wire.Slot(len(l.pending)) {
		panic(fmt.Sprintf("BUG: paxos: phase 1 result for slot %d is out of order: the next slot is %d, with %d pending",
			s, l.next, len(l.pending)))
	}
	switch {
	case len(l.pending) > 0 || s > l.learner.chosen+wire.Slot(l.c.Alpha):
		l.pending = append(l.pending, f)
	case f == nil:
		l.next++
	default:
		l.proposeNext(f)
	}
}

// proposePending proposes the values left over from phase 1, in slot order. It stops at the first slot whose
// configuration is not known yet.
func (l *leader) proposePending() {
	for len(l.pending) > 0 && l.next <= l.learner.chosen+wire.Slot(l.c.Alpha) {
		f := l.pending[0]
		l.pending = l.pending[1:]
		if f == nil || l.learner.knows(l.next) {
			f.Release()
			l.next++
		} else {
			l.proposeNext(f)
		}
	}
}

// propose puts a batch into the next slot.
func (l *leader) propose(accept *wire.Buffer) (wire.Slot, Outcome) {
	if !l.canPropose(l.batchWindow()) || l.change.waits || l.change.round.throttles(l.now) || l.learner.applyLags() {
		return 0, Busy
	}
	l.change.round.batches++
	return l.proposeNext(accept), Taken
}

// canPropose reports whether a new value can be proposed: fewer than window slots are in flight, no value from phase 1
// is pending, and the log has space.
func (l *leader) canPropose(window int) bool {
	return l.inFlight() < window && len(l.pending) == 0 && !l.learner.full(l.next)
}

// proposeNext runs phase 2 in the next slot. The same frame goes to every peer and into our own log. The Accept does
// not wait for our disk, but our own vote counts only once it is durable (see ownRecords).
func (l *leader) proposeNext(f *wire.Buffer) wire.Slot {
	s, b := l.next, l.election.ballot
	l.next++
	wire.SealAccept(f, l.c.Cluster, l.c.Group, l.c.Self, b, s, l.learner.chosen)
	e := l.log.ensure(s)
	if e.chosen || e.frame != nil && e.ballot >= b {
		panic(diverged("proposing in slot %d at ballot %v over a vote at %v (chosen: %v)", s, b,
			e.ballot, e.chosen))
	}
	l.acceptor.cast(e, s, b, wire.ScopeRange, l.learner.chosen, f)
	l.proposed, e.sentTo, e.resends = l.now, 0, 0
	l.sendValue(e, f, l.recipients(s))
	l.acceptor.acknowledge(l.self, b, s, 0)
	return s
}

// inFlight returns the number of slots that are proposed but not yet in the chosen prefix.
func (l *leader) inFlight() int { return int(l.next - 1 - l.learner.chosen) }

// readSlot returns the slot that must be applied before a read is served, so that the read sees every acknowledged
// write. It is never below l.barrier, the new leader's first no-op, because earlier leaders may have had values chosen
// in any slot before that.
func (l *leader) readSlot() wire.Slot {
	s := max(l.learner.chosen, l.barrier)
	if l.c.Learn != LearnOne {
		s = max(s, l.next-1) // other learners may know of chosen slots before we do
	}
	if l.change.on && l.change.join >= 0 {
		// An invitation relies on a read to show that a node is no voter, and its addition may be chosen before we know.
		s = max(s, l.change.slot)
	}
	return s
}

// resend resends each open slot's Accept to the nodes that have not acknowledged it in time. Chosen slots are not
// resent, because followers fetch them.
func (l *leader) resend() {
	for s := l.learner.chosen + 1; s < l.next; s++ {
		e := l.log.get(s)
		if e.chosen {
			continue
		}
		if to := l.asked(s) &^ e.votes.nodes; l.resendDue(e, e.sent, to&e.sentTo) {
			e.sent = l.now
			l.resendFrame(e, e.frame, to)
		}
	}
}

// resendFetched resends our proposals for the unchosen slots that Fetch m requests. The sent argument is the number of
// bytes already sent in reply to m.
func (l *leader) resendFetched(m *wire.Message, from, sent int) {
	if !l.asks(from) {
		return
	}
	b := l.ballots.classic(l.election.ballot)
	for s := max(m.Slot, l.learner.chosen+1); s <= min(m.Until, l.log.last(), m.Slot+fetchSlots) &&
		sent < 2*fetchBytes; s++ {
		if e := l.log.get(s); e.frame != nil && e.ballot == b && !e.votes.nodes.has(from) {
			sent += e.frame.Len()
			l.resendFrame(e, e.frame, nodeSet(0).with(from))
		}
	}
}

// alive returns this replica and the nodes that have replied to it within the election timeout.
func (l *leader) alive() nodeSet { return l.heardWithin(int(l.election.ticks())) }

// heardWithin returns this replica and the nodes that have replied to it within the given number of ticks.
func (l *leader) heardWithin(ticks int) nodeSet {
	alive := nodeSet(0).with(l.self)
	for i := range l.peers {
		if i != l.self && !l.silent(i, l.followers[i].seen, uint64(ticks)) {
			alive = alive.with(i)
		}
	}
	return alive
}

// aloneBeats is how many heartbeat intervals may pass without replies from a quorum before the leader sets
// Status.Alone. The leader keeps leading, but clients should try other nodes as well.
const aloneBeats = 4

// tick sends heartbeats and reports whether this replica still leads. The leader steps down if no quorum replies.
// Otherwise a partitioned leader would keep its clients waiting forever, and could prevent the other nodes from
// electing a leader that can reach a quorum.
func (l *leader) tick() bool {
	if !l.members.canChoose(l.alive()) {
		l.stepDown("no quorum answers")
		return false
	}
	if l.logFullTooLong() {
		l.resign(resignation{reason: "its log is full while other nodes have space"})
	}
	l.advanceResignation()
	if l.leading == nil {
		return false
	}
	l.recordOldSlots()
	l.reads.confirm() // after a membership change, the replies that have already arrived may be a quorum
	l.readQuorum = 0
	if l.now >= l.nextHeartbeat() || l.partialRound && len(l.reads.queue) > 0 {
		l.sendHeartbeat()
		if l.members.removed && l.inherited { // the remaining members will elect a new leader
			l.stepDown("it is no longer a member")
			return false
		}
	}
	return true
}

// recordOldSlots records the chosen prefix once it covers the slots that we saw chosen out of order at an earlier ballot.
// Nothing else in the log shows that they are chosen, so a restart would hold all later values in memory.
func (l *leader) recordOldSlots() {
	if l.unrecorded <= l.learner.chosen {
		l.acceptor.recordPrefix(l.unrecorded)
	}
}

// withLogSpace returns the nodes that have not reported a full log.
func (l *leader) withLogSpace() (set nodeSet) {
	for i := range l.peers {
		if !l.followers[i].logFull {
			set = set.with(i)
		}
	}
	return set
}

// logFullTooLong reports whether our log has been full for StallTicks while a quorum of other nodes has space. This
// happens when snapshots fail or the disk stalls while writing one. checkDisk does not notice such a stall, because a
// replica with a full log writes no records. If the other nodes are full too, a new leader would do no better.
func (l *leader) logFullTooLong() bool {
	if l.learner.hasSpace() {
		l.logFullSince = 0
		return false
	}
	if l.logFullSince == 0 {
		l.logFullSince = l.now
	}
	return l.now-l.logFullSince >= uint64(l.c.StallTicks) &&
		l.members.canChoose((l.alive() & l.withLogSpace()).without(l.self))
}

// askRound starts a heartbeat round to confirm reads. The first round in a tick goes to all nodes, and later rounds go
// only to the quorum that replied first. If one of those nodes is slow, the next round or tick goes to all nodes again.
// This choice does not affect safety, because a read always waits for replies from a quorum.
func (l *leader) askRound() {
	l.round++
	if len(l.reads.queue) > 0 || !l.members.canChoose(l.readQuorum) {
		l.sendHeartbeat()
		return
	}
	l.partialRound = true
	l.heartbeatTo(l.readQuorum & l.members.replicationTargets())
}

// sendHeartbeat tells all nodes that this replica still leads.
func (l *leader) sendHeartbeat() {
	l.election.beat, l.partialRound = l.now, false
	l.heartbeatTo(l.members.replicationTargets())
	l.members.introduce(l.members.replicationTargets(), ^l.alive())
	l.tellHeld()
}

// heartbeatTo sends a heartbeat to the given peers. Each peer gets its own frame, which names the highest slot in which
// that peer has acknowledged a vote. The peer uses it to detect lost votes (see recovery.checkVote).
func (l *leader) heartbeatTo(to nodeSet) {
	for i, n := range l.nodes {
		if to.has(i) && i != l.self {
			m := wire.Message{
				Kind: wire.KindHeartbeat, Ballot: l.election.ballot, Slot: l.peers[i].voted, Round: l.round,
				Chain: l.audit.checksums.last, Incarnations: l.incarnations.stamp,
			}
			if plant.Is(plant.AnnouncedBeyondPrefix) && l.inFlight() != 0 {
				m.Chosen, m.Chain = l.next-1, 0
			}
			if l.c.Mode == ModeFast {
				// ModeFast has no leases, so it reuses the lease field Stamp to report a lagging state machine.
				m.Stamp = uint64(l.learner.behindFlag())
			}
			l.askLease(&m)
			l.send(n, &m, 0)
			l.tellOwnVote(i)
		}
	}
}

func (l *leader) onHeartbeatAck(m *wire.Message, from int) {
	if m.Ballot != l.election.ballot && !plant.Is(plant.AcksOfEarlierLead) {
		return
	}
	p, f := &l.peers[from], &l.followers[from]
	p.chosen, p.behind = max(p.chosen, m.Chosen), m.Chain&(behindBit|diskHungFlag) != 0
	f.seen, f.logFull, f.needsHeartbeat = l.now, m.Slot != 0, false
	f.diskHung, p.writeTicks = m.Chain&diskHungFlag != 0, uint64(m.Chain>>writeShift)
	f.passive = false
	l.leaseGranted(m, from)
	if m.Round > p.round && m.Round <= l.round {
		p.round = m.Round
		l.readQuorum = cmp.Or(l.reads.confirm(), l.readQuorum)
	}
}

// heardFrom notes that the sender of vote m is alive, and how much it has learned.
func (l *leader) heardFrom(m *wire.Message, from int) {
	f := &l.followers[from]
	f.seen, f.learned, f.needsHeartbeat = l.now, max(f.learned, m.Chosen), false
	l.peers[from].chosen = max(l.peers[from].chosen, m.Chosen)
}

// release releases the frames of the values that have not been proposed yet.
func (l *leader) release() {
	for _, f := range l.pending {
		f.Release()
	}
	for _, u := range l.recoveries {
		u.release()
	}
	l.pending, l.recoveries = nil, nil
}
