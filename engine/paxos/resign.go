package paxos

import (
	"cmp"
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// resignation is the one way in which a leader gives up its leadership by choice. It stops proposing, waits until its
// proposals are chosen, and sends every voter a Resign that names the successor. An ordinary election follows, so safety
// does not depend on this file.
type resignation struct {
	reason    string
	successor wire.NodeID // if 0, the leader picks one when it leaves
	since     uint64      // tick at which the leader stopped proposing

	// optional is set if the leader could also stay. It then leaves only with all its proposals chosen, and only to
	// this successor.
	optional bool
	degraded bool // the resignation counts as a handover
}

// Yielding reports whether this replica is a leader that is about to transfer leadership. The caller should stop
// proposing while it is true.
func (r *Replica) Yielding() bool {
	return r.proposer.leading != nil && r.proposer.leading.resigning != nil
}

// TransferError explains why this replica cannot transfer leadership to a node.
type TransferError struct{ Reason string }

func (e *TransferError) Error() string { return "paxos: leadership not transferred: " + e.Reason }

// Transfer starts a leadership transfer to the given node, without leaving the outcome of any proposal unknown. If it
// returns Taken, this replica resigns as soon as all its proposals are chosen, or keeps leading if that takes more than
// half an election timeout. A normal election follows, which the target almost always wins. If the transfer is not
// possible, Transfer returns Busy and a *TransferError.
func (r *Replica) Transfer(to wire.NodeID) (Outcome, error) {
	r.begin()
	return r.mode.transfer(to)
}

func (r multi) transfer(to wire.NodeID) (Outcome, error) {
	l := r.proposer.leading
	switch {
	case l == nil:
		return NotLeader, nil
	case to == r.c.Self:
		return Taken, nil
	case r.members.newest().HasReadReplica(to):
		return Busy, &TransferError{fmt.Sprintf("node %d is a read replica, which never leads: promote it first", to)}
	case !r.members.newest().Has(to):
		return Busy, &TransferError{fmt.Sprintf("node %d is not a member", to)}
	case r.c.isAuxiliary(to):
		return Busy, &TransferError{fmt.Sprintf("node %d is an auxiliary node, which never leads", to)}
	case l.inTransition() || !l.canSucceed(r.index(to)) || l.overdue(r.index(to)):
		return Busy, &TransferError{fmt.Sprintf("node %d does not answer or is lagging, or a membership change is in progress", to)}
	}
	l.resign(resignation{reason: fmt.Sprintf("it is transferring leadership to node %d", to), successor: to, optional: true})
	return Taken, nil
}

// HandOver makes a leader resign because it is degraded for the given reason. It does nothing if the leader is resigning
// already, or if the node could not take over.
func (r controls) HandOver(to wire.NodeID, reason string) {
	r.begin()
	l := r.proposer.leading
	if l == nil || l.resigning != nil || l.inTransition() {
		return
	}
	if i := r.index(to); l.canSucceed(i) && !l.peers[i].link.Degraded {
		l.resign(resignation{reason: reason, successor: to, degraded: true})
	}
}

// Retire makes a leader resign because it will soon stop. It reports false, and does nothing, if this replica does not
// lead or the other nodes could not go on without it.
func (r controls) Retire(reason string) bool {
	r.begin()
	l := r.proposer.leading
	if l == nil || l.bestSuccessor() == 0 || !l.members.canChoose(l.working().without(l.self)) {
		return false
	}
	l.election.retired = true
	l.resign(resignation{reason: reason})
	return true
}

// Resign gives up leadership at once, because this replica is about to stop. It names a successor and releases the
// lease, so the followers need not wait for a timeout.
func (r *Replica) Resign(why string) {
	r.begin()
	if l := r.proposer.leading; l != nil {
		l.leave(resignation{reason: why})
	}
}

// resign begins a resignation. One that is in progress and not optional keeps its reason and its deadline.
func (l *leader) resign(r resignation) {
	if current := l.resigning; current != nil && !current.optional {
		current.successor = cmp.Or(r.successor, current.successor)
		return
	}
	r.since = l.now
	l.resigning = &r
	if r.optional { // the successor must show that it is still up
		i := l.index(r.successor)
		l.followers[i].needsHeartbeat = true
		l.heartbeatTo(nodeSet(0).with(i))
	}
	l.advanceResignation()
}

// advanceResignation ends a resignation that has nothing more to wait for. Clients are waiting, so replies call it as
// well as ticks.
func (p *proposer) advanceResignation() {
	l := p.leading
	if l == nil || l.resigning == nil {
		return
	}
	r := *l.resigning
	timeout := uint64(l.c.ElectionTicks)
	switch {
	case !r.optional:
		if !l.draining() || l.now-r.since >= timeout {
			l.leave(r)
		}
	case l.inFlight() == 0 && !l.inTransition() && l.confirmed(l.index(r.successor)):
		l.leave(r)
	case l.expired(r.since, timeout/2):
		l.resigning = nil
	}
}

// draining reports whether proposals are in flight that can still be chosen. In ModeFast they never run out, because
// every node proposes.
func (l *leader) draining() bool {
	return l.c.Mode == ModeMulti && l.inFlight() > 0 && l.members.canChoose(l.working()&^l.aux.nodes)
}

// confirmed reports whether successor i has replied and, with flow control, has all chosen slots. A Resign would
// overtake the values that are still queued for it, and clients would then wait for them.
func (l *leader) confirmed(i int) bool {
	if !l.canSucceed(i) || l.followers[i].needsHeartbeat {
		return false
	}
	return l.peers[i].link.Window == 0 || l.peers[i].prefix == l.learner.chosen
}

// leave steps down and names the successor, unless no peer could take over.
func (l *leader) leave(r resignation) {
	to := r.successor
	if !l.canSucceed(l.index(to)) {
		to = l.bestSuccessor()
	}
	m := wire.Message{Kind: wire.KindResign, Ballot: l.election.ballot, Slot: wire.Slot(to)}
	l.announceResign = false // a second Resign, without the successor, would start competing elections
	l.stepDown(r.reason)
	if !l.disk.stalled || to != 0 { // otherwise the group may be waiting for this very disk
		l.election.letOthersLead()
	}
	if to == 0 {
		l.members.broadcast(&m, 0)
		return
	}
	// The other nodes must know before the successor asks for their pre-votes.
	l.sendTo(l.members.voters.without(l.self).without(l.index(to)), &m, 0)
	l.send(to, &m, 0)
	l.election.noteSuccessor(to)
	if r.degraded {
		l.event(Event{Kind: EventHandedOver, Ballot: m.Ballot, Peer: to, Reason: r.reason})
	}
}

// inTransition reports whether the leader is in the middle of work that it should finish if it can.
func (l *leader) inTransition() bool {
	return l.change.on || l.members.upcoming() || l.learner.chosen < l.barrier || l.standby.engaged
}

// working returns the nodes that reply and can still be reached, except those whose disks stall together with the leader's.
func (l *leader) working() nodeSet {
	nodes := l.alive()
	for i := range l.peers {
		p := &l.peers[i]
		stalls := l.disk.stalled && (i == l.self || p.writeTicks >= l.disk.waited(l.now)/2)
		if stalls || p.link.dialed.Down() {
			nodes = nodes.without(i)
		}
	}
	return nodes
}

// canSucceed reports whether peer i could win an election and then serve clients. i is negative for an unknown node.
func (l *leader) canSucceed(i int) bool {
	if i < 0 || i == l.self {
		return false
	}
	p := &l.peers[i]
	working := l.working()
	mayLead := l.members.newest().nodes.has(i) && !l.c.isAuxiliary(l.nodes[i])
	current := !p.behind && !l.followers[i].logFull && p.prefix+wire.WindowMax >= l.learner.chosen
	electable := working.has(i) && !l.isStall(p.writeTicks) && l.members.canPromise(working)
	return mayLead && current && electable
}

// overdue reports whether peer i has missed a few heartbeats. It may have failed, although it still counts as alive.
func (l *leader) overdue(i int) bool {
	return l.silent(i, l.followers[i].seen, uint64(l.replyTicks(aloneBeats)))
}

// bestSuccessor returns the best of the peers that can succeed this leader, or 0 if there is none.
func (l *leader) bestSuccessor() wire.NodeID {
	best := -1
	for k := range l.peers {
		i := (k + int(l.c.Group)/len(l.peers)) % len(l.peers) // so that a node's groups break ties differently
		if l.canSucceed(i) && (best < 0 || l.outranks(i, best)) {
			best = i
		}
	}
	if best < 0 {
		return 0
	}
	return l.nodes[best]
}

// outranks reports whether peer i is a better successor than peer j. A near peer is probably near the clients too.
func (l *leader) outranks(i, j int) bool {
	healthy := func(i int) bool {
		slow := l.peers[i].link.Degraded || l.peers[i].writeTicks != 0
		return !slow && !l.followers[i].needsHeartbeat && !l.overdue(i)
	}
	a, b := &l.peers[i], &l.peers[j]
	switch preferred := l.index(l.election.balanceTarget()); {
	case healthy(i) != healthy(j):
		return healthy(i)
	case i == preferred || j == preferred:
		return i == preferred
	case a.link.RoundTrip != b.link.RoundTrip:
		return a.link.RoundTrip < b.link.RoundTrip
	}
	return a.voted > b.voted
}
