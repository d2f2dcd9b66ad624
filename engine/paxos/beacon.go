package paxos

import "github.com/paxbench/paxbench/wire"

// ModeBasic has no leader whose heartbeats would announce how far the log extends. Instead, every node periodically
// broadcasts its own progress in a message called a beacon. Beacons also reveal undecided slots, slow nodes and dead
// nodes.

// tick retries this node's proposals that have timed out or finished their backoff. It also starts Paxos for slots that
// other nodes left undecided, and periodically broadcasts this node's progress.
func (r *basic) tick() {
	r.qualify()
	r.pace = min(r.pace, r.roundTicksMax()) // a disk that was slow may have recovered, or may no longer be needed
	for i := 0; i < len(r.runs); i++ {
		u := r.runs[i]
		switch {
		case u.phase == waiting && r.now >= u.at:
			r.startRound(u)
		case u.phase == waiting && r.now-u.start >= uint64(r.c.RetransmitTicks) && r.onlyProposer():
			r.startRound(u) // end the back-off early, because no other node can finish the slot
		case u.phase == waiting: // the limit may have fallen since the back-off was drawn
			u.at = min(u.at, r.now+r.backoffMax(u))
		case u.phase == preparing && r.disk.durable < u.lsn:
			u.at = r.now // the first Prepare is still waiting for the disk, so do not repeat it yet
		case u.phase == preparing && r.expired(u.at, uint64(r.c.RetransmitTicks)):
			r.askSlot(u)
		case u.phase == accepting && u.tight && r.exceedsAhead(u.slot):
			// The peers would refuse the value again, and on a slow link it would delay the slot that they wait for.
		case u.phase == accepting:
			e := r.log.get(u.slot)
			to := r.members.configOf(u.slot).nodes
			if e.votes.ballot <= e.ballot { // voters at a higher ballot must get the Accept, so that they reject it
				to &^= e.votes.nodes
			}
			early := u.tight && u.slot == r.learner.chosen+1 && !r.onItsWayToAll(e, to)
			if !early && !r.resendDue(e, u.at, to) {
				continue
			}
			// u.tight means that the peers probably refused the value because their logs were full. That limit does not
			// apply to the first undecided slot, so resend as soon as u.slot is that slot. If we waited, the peers
			// would fill the slot with a no-op, and the value could lose every later slot in the same way.
			u.at, u.tight = r.now, u.tight && u.slot > r.learner.chosen+1
			r.resendFrame(e, e.frame, to)
		}
	}
	r.finishHoles()
	if r.election.beatDue() {
		r.sendBeacon()
	}
}

// hearsQuorum reports whether this replica is able to vote and has recently heard from a quorum, counting itself.
func (r *basic) hearsQuorum() bool {
	n := 1
	for i := range r.peers {
		if i != r.self && !r.silent(i, r.peers[i].heard, uint64(r.c.ElectionTicks)) {
			n++
		}
	}
	return n >= max(r.members.current().prepare, r.members.current().accept) && !r.disk.stalled && !r.passive() &&
		!r.apply.yielded
}

// onlyProposer reports whether this replica is the only one that can propose: it accepts proposals, and no peer has
// recently reported that it reaches a quorum.
func (r *basic) onlyProposer() bool {
	for i := range r.peers {
		if i != r.self && r.peerEligible(i) {
			return false
		}
	}
	return r.election.role == Proposer
}

// peerEligible reports whether peer i has recently announced that it hears from a quorum. Other messages do not renew
// that, because a node that may not vote still fetches slots, but sends no beacon.
func (r *Replica) peerEligible(i int) bool {
	return r.peers[i].eligible && !r.silent(i, r.peers[i].beaconAt, uint64(r.c.ElectionTicks))
}

// qualify updates whether this replica accepts proposals. It accepts them only while it hears from a quorum. With
// BackoffDistinguished, it must also have the lowest ID of all nodes that hear from a quorum. If two nodes each believe
// that they have the lowest ID, they compete for slots, which is safe.
func (r *basic) qualify() {
	eligible := r.hearsQuorum()
	role, leader := Follower, wire.NodeID(0)
	if r.c.Backoff == BackoffDistinguished {
		for i, n := range r.nodes {
			if i == r.self && eligible || i != r.self && r.peerEligible(i) {
				leader = n
				break
			}
		}
	} else if eligible {
		leader = r.c.Self
	}
	if leader == r.c.Self {
		role = Proposer
	}
	was := r.election.role
	switch {
	case was == role:
	case role == Proposer:
		r.event(Event{Kind: EventProposing})
	case r.apply.yielded:
		r.retire(hangReason)
	case eligible:
		r.retire("another node proposes")
	default:
		r.retire("no quorum answers")
	}
	r.election.role, r.election.leader = role, leader
}

// retire stops accepting proposals.
func (r *basic) retire(why string) {
	r.election.role, r.election.leader = Follower, 0
	r.reads.fail()
	r.event(Event{Kind: EventResting, Reason: why})
}

// sendBeacon broadcasts this replica's progress in a Heartbeat message. The message uses its ballot counter as a flag:
// 1 if this replica hears from a quorum, and 0 otherwise. While reads are pending, the beacon also asks the peers for
// their highest voted slot.
func (r *basic) sendBeacon() {
	r.election.beat = r.now
	m := wire.Message{
		Kind: wire.KindHeartbeat, Ballot: wire.NewBallot(0, r.c.Self), Slot: r.lastUsed(),
		Chain: r.audit.checksums.last, Incarnations: r.incarnations.stamp,
		Stamp: uint64(r.learner.behindFlag() | r.diskReport()),
	}
	if r.hearsQuorum() {
		m.Ballot = wire.NewBallot(1, r.c.Self)
	}
	if len(r.reads.queue) > 0 || r.reads.roundOpen {
		m.Round = r.readRound
	}
	r.members.broadcast(&m, 0)
}

func (r *basic) onBeacon(m *wire.Message, from int) {
	p := &r.peers[from]
	p.eligible, p.behind, p.writeTicks = m.Ballot.Counter() > 0, m.Stamp&behindBit != 0, m.Stamp>>writeShift
	p.beaconAt = r.now
	r.audit.compareChecksum(m)
	if m.Slot <= r.learner.chosen+wire.SlotsAheadMax {
		r.markUsed(m.Slot)
	}
	if m.Round != 0 {
		r.acceptor.tellVoted(m.From, m.Ballot, m.Round)
	}
}

// read starts a linearizable read. It asks the peers for the highest slot in which each has voted, and queues the read
// until a quorum replies.
func (r *basic) read(token uint64) Outcome {
	if r.election.role != Proposer {
		return NotLeader
	}
	if !r.reads.roundOpen {
		r.reads.roundOpen = true
		r.readRound++
		r.sendBeacon()
	}
	r.reads.await(pendingRead{token: token, round: r.readRound})
	return Taken
}

// lastUsed returns the highest slot that any node is known to have used.
func (r *basic) lastUsed() wire.Slot { return max(r.used, r.log.last(), r.learner.chosen) }

// finishHoles runs Paxos for slots that other nodes left undecided, because the state machine cannot advance past them.
// In each such slot it proposes the value found in phase 1, or a no-op if none is found.
func (r *basic) finishHoles() {
	last, ticks := r.lastUsed(), uint64(r.c.HoleTicks)+r.proposer.slowTicks()
	r.timeout = min(r.timeout, 2*ticks) // a disk that was slow when the timeout was drawn may have recovered
	switch {
	case r.election.role != Proposer || last <= r.learner.chosen: // we are not a proposer, or no slot is open
		r.open = 0
		return
	case r.open != r.learner.chosen+1:
		r.open, r.since = r.learner.chosen+1, r.now
		r.timeout = ticks + r.rng.below(ticks)
		return
	case !r.expired(r.since, r.timeout):
		return
	}
	if _, upTo := r.peerAhead(); upTo > r.learner.chosen && r.now-r.since < 4*r.timeout {
		return // a peer knows the chosen value, so allow extra time to fetch it
	}
	for s := r.open; s <= min(last, r.learner.chosen+wire.Slot(r.c.Window)); s++ {
		e := r.log.ensure(s)
		began := max(e.sent, r.since)
		if u, _ := r.find(s); u != nil || e.chosen || !r.expired(began, r.timeout) {
			continue
		}
		if e.frame == nil && r.learner.full(s) {
			// We may have refused this slot's value because our log was full. The proposer resends the value once all
			// earlier slots are chosen, so do not take over the slot.
			continue
		}
		r.event(Event{Kind: EventFinishing, Slot: s})
		r.startRun(s, nil)
		u, _ := r.find(s)
		u.hole, u.began = true, began
	}
}
