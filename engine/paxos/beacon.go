package paxos

import "github.com/paxbench/paxbench/wire"

// Independent instances have no leader whose heartbeats tell how far the log goes. Instead, every node sends a beacon.
// Beacons also show holes, slow nodes and dead nodes.

// tick advances each run, finishes holes, and sends a beacon.
func (r *basic) tick() {
	r.qualify()
	for i := 0; i < len(r.runs); i++ {
		u := r.runs[i]
		switch {
		case u.phase == waiting && r.now >= u.at:
			r.startRound(u)
		case u.phase == preparing && r.disk.durable < u.lsn:
			u.at = r.now // as in repeatPrepare
		case u.phase == preparing && r.now-u.at >= uint64(r.c.RetransmitTicks):
			r.askSlot(u)
		case u.phase == accepting && (r.now-u.at >= uint64(r.c.RetransmitTicks) || u.tight && u.slot == r.learner.chosen+1):
			// Every node has room for the next slot's value, so it is sent at once. If it came too late, the others would fill the slot
			// with a no-op, the value would go to another slot, and the same would happen there.
			u.at, u.tight = r.now, u.tight && u.slot > r.learner.chosen+1
			e := r.log.get(u.slot)
			r.resendFrame(e.frame, r.members.configOf(u.slot).nodes&^e.votes.nodes)
		}
	}
	r.finishHoles()
	if r.election.beatDue() {
		r.sendBeacon()
	}
}

// hears reports whether this replica has lately heard of a quorum, itself included, and may vote.
func (r *basic) hears() bool {
	n := 1
	for i := range r.peers {
		if i != r.self && r.now-r.peers[i].heard < uint64(r.c.ElectionTicks) {
			n++
		}
	}
	return n >= max(r.members.current().prepare, r.members.current().accept) && !r.disk.stalled && !r.passive()
}

// qualify decides whether this replica takes proposals: only while it hears a quorum. With a distinguished proposer,
// only the first of the nodes that hear a quorum does. If two of them think so at a time, that costs duels, nothing
// else.
func (r *basic) qualify() {
	fit := r.hears()
	role, leader := Follower, wire.NodeID(0)
	if r.c.Backoff == BackoffDistinguished {
		for i, n := range r.nodes {
			if i == r.self && fit || i != r.self && r.peers[i].fit && r.now-r.peers[i].heard < uint64(r.c.ElectionTicks) {
				leader = n
				break
			}
		}
	} else if fit {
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
	case fit:
		r.retire("another node proposes")
	default:
		r.retire("no quorum answers")
	}
	r.election.role, r.election.leader = role, leader
}

// retire stops taking proposals.
func (r *basic) retire(why string) {
	r.election.role, r.election.leader = Follower, 0
	r.reads.fail()
	r.event(Event{Kind: EventResting, Reason: why})
}

// sendBeacon tells the others how far this replica has come, and whether it hears a quorum (the ballot's counter).
// While reads wait, it also asks how far the others have voted.
func (r *basic) sendBeacon() {
	r.election.beat = r.now
	m := wire.Message{
		Kind: wire.KindHeartbeat, Ballot: wire.NewBallot(0, r.c.Self), Slot: r.lastUsed(),
		Chain: r.audit.sums.last, Incarnations: r.incarnations.stamp,
	}
	if r.hears() {
		m.Ballot = wire.NewBallot(1, r.c.Self)
	}
	if len(r.reads.queue) > 0 || r.reads.roundOpen {
		m.Round = r.question
	}
	r.members.broadcast(&m, 0)
}

func (r *basic) onBeacon(m *wire.Message, from int) {
	p := &r.peers[from]
	p.fit = m.Ballot.Counter() > 0
	r.audit.compareChain(m)
	if m.Slot <= r.learner.chosen+wire.SlotsAheadMax {
		r.markUsed(m.Slot)
	}
	if m.Round != 0 {
		r.acceptor.tellVoted(m.From, m.Ballot, m.Round)
	}
}

// read asks a quorum, with a beacon, how far it has voted.
func (r *basic) read(token uint64) Outcome {
	if r.election.role != Proposer {
		return NotLeader
	}
	if !r.reads.roundOpen {
		r.reads.roundOpen = true
		r.question++
		r.sendBeacon()
	}
	r.reads.await(pendingRead{token: token, round: r.question})
	return Taken
}

// lastUsed is the highest slot that anybody is known to have begun.
func (r *basic) lastUsed() wire.Slot { return max(r.used, r.log.last(), r.learner.chosen) }

// finishHoles finishes slots that others have left open, or never begun, while later slots go on. The state machine
// can't pass them. Each is run like any other, without a value of our own: with what phase 1 finds, else a no-op.
func (r *basic) finishHoles() {
	last := r.lastUsed()
	switch {
	case r.election.role != Proposer || last <= r.learner.chosen: // not our task, or nothing is open
		r.open = 0
		return
	case r.open != r.learner.chosen+1:
		r.open, r.since = r.learner.chosen+1, r.now
		r.patience = uint64(r.c.HoleTicks) + r.rng.below(uint64(r.c.HoleTicks))
		return
	case r.now-r.since < r.patience:
		return
	}
	if _, upTo := r.whoIsAhead(); upTo > r.learner.chosen && r.now-r.since < 4*r.patience {
		return // others know what is chosen, and are asked; but perhaps none of them answers
	}
	for s := r.open; s <= min(last, r.learner.chosen+wire.Slot(r.c.Window)); s++ {
		e := r.log.ensure(s)
		began := max(e.sent, r.since)
		if u, _ := r.find(s); u != nil || e.chosen || r.now-began < r.patience {
			continue
		}
		if e.frame == nil && r.learner.full(s) { // its value may have found no room here, and comes again when the slot is the next one
			continue
		}
		r.event(Event{Kind: EventFinishing, Slot: s})
		r.startRun(s, nil)
		u, _ := r.find(s)
		u.hole, u.began = true, began
	}
}
