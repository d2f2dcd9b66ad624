package paxos

import (
	"cmp"
	"fmt"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// leader is the state that a replica has only while it leads. Stepping down drops it. newLeader makes one at the end of
// phase 1; this file is phase 2, heartbeats, and the reasons to resign.
type leader struct {
	*proposer

	next      wire.Slot      // the next slot to propose in
	pending   []*wire.Buffer // what phase 1 found from slot next on, where the configuration is not known yet; nil: chosen
	barrier   wire.Slot      // the first slot that is not from a predecessor: no read before it is chosen
	began     uint64         // tick at which this leadership began
	round     uint64         // of heartbeats, which confirm reads; ModeFast: 0
	quick     nodeSet        // the quorum that has confirmed reads since the last tick; 0: none has
	spared    bool           // some nodes were not asked in the last round
	crowded   uint64         // tick since which our log has been full; 0: it is not
	followers [wire.NodesMax]follower

	change      changing // of the membership
	inherited   bool     // a quorum of the members in force has learned what earlier members decided
	inheritMark wire.LSN // once this record is durable, this replica has learned it too
	lateAsked   uint64   // tick of the last late request for promises

	standby    standby     // whether auxiliary nodes are needed
	handover   handover    // to the node that should lead this group
	recoveries []*recovery // ModeFast: slots for which promises are collected
	ends       []int64     // scratch for leaseUntil
	tellEnd    bool        // tell the others when this leadership ends: some have granted it a lease
}

// follower is what a leader knows of another node.
type follower struct {
	seen    uint64    // tick of the last answer at the leader's ballot
	crowded bool      // its log is full
	leased  int64     // until when its grant of the lease counts
	learned wire.Slot // its chosen prefix, durable, as last told; with auxiliaries: see holds
	seeks   bool      // it has looked for a leader since its last answer
}

// finish ends phase 1. For each slot that the promises report, it learns the value if that is known to be chosen, and
// else proposes the vote of the highest ballot again (P2c). Holes get no-ops. Then it opens the log with a slot of its
// own, the barrier. put proposes a frame in the next slot; nil is for a slot that is known to be chosen.
func (l *leader) finish(found []foundVote, put func(wire.Slot, *wire.Buffer)) {
	ev := Event{Kind: EventLeading, Ballot: l.election.ballot}
	for i := range found {
		v := &found[i]
		s := l.promises.from + wire.Slot(i)
		switch {
		case s <= l.learner.chosen:
			put(s, nil)
		case v.chosen:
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

// put proposes in slot s, the next one, what phase 1 found there; nil: the slot is known to be chosen. If the slot's
// configuration is not known yet, the value waits in pending.
func (l *leader) put(s wire.Slot, f *wire.Buffer) {
	if s != l.next+wire.Slot(len(l.pending)) {
		panic(fmt.Sprintf("BUG: paxos: slot %d is found after slot %d, %d wait", s, l.next, len(l.pending)))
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

// proposePending proposes what phase 1 found in slots whose configuration was not known then.
func (l *leader) proposePending() {
	for len(l.pending) > 0 && l.next <= l.learner.chosen+wire.Slot(l.c.Alpha) {
		f := l.pending[0]
		l.pending = l.pending[1:]
		if e := l.log.get(l.next); f == nil || e != nil && e.chosen {
			f.Release()
			l.next++
		} else {
			l.proposeNext(f)
		}
	}
}

// propose puts a batch into the next slot.
func (l *leader) propose(accept *wire.Buffer) (wire.Slot, Outcome) {
	if !l.canPropose(l.c.Window) || l.change.waits || l.learner.applyLags() {
		return 0, Busy
	}
	return l.proposeNext(accept), Taken
}

// canPropose reports whether the next slot is free for a new value, with room in the log and in a window of this size.
func (l *leader) canPropose(window int) bool {
	return l.inFlight() < window && len(l.pending) == 0 && !l.learner.full(l.next)
}

// proposeNext runs phase 2 in the next slot. The same bytes go to every peer and into our own log. Accept doesn't wait
// for our disk; our own vote does (ownRecords).
func (l *leader) proposeNext(f *wire.Buffer) wire.Slot {
	s, b := l.next, l.election.ballot
	l.next++
	wire.SealAccept(f, l.c.Cluster, l.c.Group, l.c.Self, b, s, l.learner.chosen)
	e := l.log.ensure(s)
	if e.chosen || e.frame != nil && e.ballot >= b {
		panic(fmt.Sprintf("BUG: paxos: proposing in slot %d at ballot %v over a vote at %v (chosen: %v)", s, b, e.ballot, e.chosen))
	}
	l.acceptor.cast(e, s, b, wire.ScopeRange, l.learner.chosen, f)
	e.sent = l.now
	l.sendFrameTo(f, 0, l.asked(s)|l.members.replicas)
	l.acceptor.acknowledge(l.self, b, s, 0)
	return s
}

// inFlight is the number of slots proposed and not yet in the chosen prefix.
func (l *leader) inFlight() int { return int(l.next - 1 - l.learner.chosen) }

// readSlot is a slot whose state includes every write acknowledged so far. A new leader knows how far its predecessors
// got once the barrier is chosen.
func (l *leader) readSlot() wire.Slot {
	s := max(l.learner.chosen, l.barrier)
	if l.c.Learn != LearnOne {
		s = max(s, l.next-1) // others may have learned what this replica has not
	}
	return s
}

// resend repeats an Accept to the nodes that have not answered it for RetransmitTicks. A follower that misses chosen
// slots asks for them itself (Fetch).
func (l *leader) resend() {
	for s := l.learner.chosen + 1; s < l.next; s++ {
		e := l.log.get(s)
		if e.chosen || l.now-e.sent < uint64(l.c.RetransmitTicks) {
			continue
		}
		e.sent = l.now
		l.resendFrame(e.frame, l.asked(s)&^e.votes.nodes)
	}
}

// resendFetched repeats our proposals in the slots of Fetch m that aren't chosen yet. The answer has sent bytes so far.
func (l *leader) resendFetched(m *wire.Message, from, sent int) {
	if !l.asks(from) {
		return
	}
	b := l.ballots.classic(l.election.ballot)
	for s := max(m.Slot, l.learner.chosen+1); s <= min(m.Until, l.log.last(), m.Slot+fetchSlots) && sent < 2*fetchBytes; s++ {
		if e := l.log.get(s); e.frame != nil && e.ballot == b && !e.votes.nodes.has(from) {
			sent += e.frame.Len()
			l.count.resent++
			l.sendFrame(m.From, e.frame.Retain(), 0)
		}
	}
}

// alive is this replica and the nodes that have answered it lately.
func (l *leader) alive() nodeSet { return l.heardWithin(l.c.ElectionTicks) }

// heardWithin is this replica and the nodes that have answered it in so many ticks.
func (l *leader) heardWithin(ticks int) nodeSet {
	alive := nodeSet(0).with(l.self)
	for i := range l.peers {
		if i != l.self && l.now-l.followers[i].seen < uint64(ticks) {
			alive = alive.with(i)
		}
	}
	return alive
}

// aloneBeats is how many heartbeats may go without a quorum of answers before a leader reports that it is alone. It
// leads on, but clients should ask others as well.
const aloneBeats = 4

// tick sends heartbeats, and resigns when no quorum answers. A leader that is cut off must not let its clients wait for
// ever, nor keep a returning node from electing one that is connected. tick reports whether this replica still leads.
func (l *leader) tick() bool {
	if !l.members.canChoose(l.alive()) {
		l.stepDown("no quorum answers")
		return false
	}
	if l.crowdedOut() {
		l.stepDown("its log is full, and those of others are not")
		l.election.letOthersLead()
		return false
	}
	l.quick = 0
	if l.election.beatDue() || l.spared && len(l.reads.queue) > 0 {
		l.sendHeartbeat()
		if l.members.removed && l.inherited { // the members find a leader among themselves
			l.stepDown("it is no member any more")
			return false
		}
	}
	return true
}

// roomy is the nodes that have not reported a full log.
func (l *leader) roomy() (set nodeSet) {
	for i := range l.peers {
		if !l.followers[i].crowded {
			set = set.with(i)
		}
	}
	return set
}

// crowdedOut reports whether our log has been full for StallTicks while a quorum of others has room. The snapshots fail
// then, or the disk stalls under them, which checkDisk doesn't notice because there are no records to write. If the
// others have no room either, a new leader could do no better.
func (l *leader) crowdedOut() bool {
	if l.learner.hasRoom() {
		l.crowded = 0
		return false
	}
	if l.crowded == 0 {
		l.crowded = l.now
	}
	return l.now-l.crowded >= uint64(l.c.StallTicks) && l.members.canChoose((l.alive() & l.roomy()).without(l.self))
}

// askRound begins a round that confirms reads. The first round of a tick asks all nodes, and the others only the quorum that answered
// first. If one of these is slow, the next round or the next tick asks all again. Who is asked has no bearing on safety: a read still
// waits for the answers of a quorum.
func (l *leader) askRound() {
	l.round++
	if len(l.reads.queue) > 0 || !l.members.canChoose(l.quick) {
		l.sendHeartbeat()
		return
	}
	l.spared = true
	l.heartbeatTo(l.quick & l.members.fed())
}

// sendHeartbeat tells all nodes that this replica still leads.
func (l *leader) sendHeartbeat() {
	l.election.beat, l.spared = l.now, false
	l.heartbeatTo(l.members.fed())
	l.members.introduce(l.members.fed(), ^l.alive())
	l.tellHeld()
}

// heartbeatTo sends each peer its own frame, because the frame names that peer's last known vote (healing.checkVote).
func (l *leader) heartbeatTo(to nodeSet) {
	for i, n := range l.nodes {
		if to.has(i) && i != l.self {
			m := wire.Message{
				Kind: wire.KindHeartbeat, Ballot: l.election.ballot, Slot: l.peers[i].voted, Round: l.round,
				Chain: l.audit.sums.last, Incarnations: l.incarnations.stamp,
			}
			if plant.Is(plant.AnnouncedBeyondPrefix) && l.inFlight() != 0 {
				m.Chosen, m.Chain = l.next-1, 0
			}
			l.askLease(&m)
			l.send(n, &m, 0)
		}
	}
}

func (l *leader) onHeartbeatAck(m *wire.Message, from int) {
	if m.Ballot != l.election.ballot && !plant.Is(plant.AcksOfEarlierLead) {
		return
	}
	p, f := &l.peers[from], &l.followers[from]
	p.chosen = max(p.chosen, m.Chosen)
	f.seen, f.crowded, f.seeks = l.now, m.Slot != 0, false
	l.leaseGranted(m, from)
	if m.Round > p.round && m.Round <= l.round {
		p.round = m.Round
		l.quick = cmp.Or(l.reads.confirm(), l.quick)
	}
}

// heardFrom notes from a vote that its sender is alive, and what it has learned.
func (l *leader) heardFrom(m *wire.Message, from int) {
	f := &l.followers[from]
	f.seen, f.learned, f.seeks = l.now, max(f.learned, m.Chosen), false
}

// release releases the frames of the values that are not proposed yet.
func (l *leader) release() {
	for _, f := range l.pending {
		f.Release()
	}
	for _, u := range l.recoveries {
		u.release()
	}
	l.pending, l.recoveries = nil, nil
}
