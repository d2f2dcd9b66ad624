package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// balancing is a replica's state for leader balancing. When nodes host many groups, the node that starts first would
// win every election and keep leading all groups. So with Config.Spread, each group has a preferred leader among its
// members. An operator may also name one with Config.Prefer.
//
//   - For a while after it starts, a replica leaves the election to the preferred leader and grants no other node's
//     pre-vote.
//   - Any other leader transfers leadership once the preferred leader has been up and caught up for a long time. It
//     stops proposing, waits until all its proposals are chosen, and then resigns, so the transfer leaves no outcome
//     unknown.
//
// Safety does not depend on this, because any node may lead at any time. A preferred leader that is down delays its
// group only at startup.
type balancing struct {
	// The preferred leader may be up and still keep losing leadership, for example because its disk is slow. So
	// whenever a transfer follows soon after the previous one, the wait before the next transfer doubles.
	last          uint64 // tick of the last transfer to the preferred leader
	repeat        int    // number of consecutive transfers that each came soon after the one before
	quiescedTicks uint64 // ticks skipped while quiescent (see Rested); the balancing timers include them

	delayedResign delayedResign
}

// delayedResign is a Resign message that is waiting to be sent. After a leadership transfer, the nodes other than the
// successor receive the Resign slightly later, so that they do not compete with the successor's election.
type delayedResign struct {
	at     uint64      // tick at which to send, or 0 if nothing is pending
	ballot wire.Ballot // the ballot at which this replica led
	to     nodeSet
}

// resignDelayTicks is the successor's head start, besides the two round trips of its election. An older build
// begins its election within 2 * HeartbeatTicks. The other nodes infer from the delay that there is a successor, and wait
// a little longer before starting their own elections.
const resignDelayTicks = 6

// balanceRepeatMax limits how many times the wait between leadership transfers doubles. The longest wait is about ten
// minutes, before jitter is added.
const balanceRepeatMax = 6

// leaderTransfer tracks a leadership transfer, either to the preferred leader or to a node passed to Transfer.
type leaderTransfer struct {
	target     wire.NodeID // the node passed to Transfer or HandOver, or 0
	readySince uint64      // tick since which the preferred leader has been able to lead, or 0 if it is not
	due        uint64      // tick at which to transfer to the preferred leader
	drainSince uint64      // tick at which we stopped taking proposals, or 0 if we still take them
	degraded   bool        // the transfer is a handover
	reason     string      // why this replica is degraded
}

// preferredLeader returns the node that should lead this group, or 0 if there is no preference.
func (ms *membership) preferredLeader() wire.NodeID {
	if p := ms.c.Prefer; p != 0 {
		if !ms.newest().Has(p) {
			return 0
		}
		return p
	}
	if !ms.c.Spread {
		return 0
	}
	all := ms.newest().Members
	n := len(all) - len(ms.c.Auxiliary)
	if n < 2 {
		return 0
	}
	k := int((uint64(ms.c.Group) - 1) % uint64(n))
	for _, m := range all {
		switch {
		case ms.c.isAuxiliary(m.Node):
		case k == 0:
			return m.Node
		default:
			k--
		}
	}
	return 0
}

// defersToPreferred reports whether node n should leave the election to the preferred leader. This applies only shortly
// after this replica has started.
func (e *election) defersToPreferred(n wire.NodeID) bool {
	if !e.c.Spread && e.c.Prefer == 0 || e.now+e.balancing.quiescedTicks >= 3*uint64(e.c.ElectionTicks) {
		return false
	}
	f := e.members.preferredLeader()
	return f != 0 && f != n
}

// Yielding reports whether this replica is a leader that is about to transfer leadership. The caller should stop
// proposing while it is true.
func (r *Replica) Yielding() bool {
	return r.proposer.leading != nil && r.proposer.leading.leaderTransfer.drainSince != 0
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
	case !l.couldLead(r.index(to)):
		return Busy, &TransferError{fmt.Sprintf("node %d does not answer or is lagging, or a membership change is in progress", to)}
	}
	l.leaderTransfer.target = to
	if !l.leaderTransfer.degraded { // a handover must still end in time
		l.leaderTransfer = leaderTransfer{target: to, drainSince: r.now}
	}
	return Taken, nil
}

// HandOver is Transfer for a leader that is degraded for the given reason. It is never called off: if the proposals are not
// chosen within an election timeout, their outcome stays unknown. HandOver does nothing if this replica does not lead, a
// transfer is in progress, or the node could not take over.
func (r controls) HandOver(to wire.NodeID, reason string) {
	r.begin()
	if l := r.proposer.leading; l != nil && l.leaderTransfer.target == 0 && l.mayHandOver(r.index(to)) {
		l.handOver(to, reason)
	}
}

// mayHandOver reports whether peer i could take over from a degraded leader. Unlike couldLead, it accepts late replies,
// which are probably this node's fault.
func (l *leader) mayHandOver(i int) bool {
	if i < 0 || l.c.Mode != ModeMulti || l.inTransition() {
		return false
	}
	return l.electable(i) && !l.peers[i].link.Degraded
}

func (l *leader) handOver(to wire.NodeID, reason string) {
	l.leaderTransfer = leaderTransfer{target: to, drainSince: l.now, degraded: true, reason: reason}
	l.advanceHandover()
}

// advanceHandover resigns if a handover is in progress and has nothing more to wait for. Clients are waiting, so votes call
// it as well as ticks.
func (l *leader) advanceHandover() {
	t := &l.leaderTransfer
	if !t.degraded || l.inFlight() > 0 && l.now-t.drainSince < uint64(l.c.ElectionTicks) {
		return
	}
	if i := l.index(t.target); i < 0 || !l.alive().has(i) { // the successor has failed meanwhile
		l.yieldLeadership(t.reason)
		return
	}
	// The successor cannot count on our pre-vote or promise, so the other nodes must know before it asks for theirs.
	l.resignTo(t.target, t.reason, l.members.voters)
	l.event(Event{Kind: EventHandedOver, Ballot: l.election.ballot, Peer: t.target, Reason: t.reason})
}

// resignTo steps down, and names the successor to the given nodes and then to the successor itself.
func (l *leader) resignTo(successor wire.NodeID, why string, others nodeSet) {
	m := wire.Message{Kind: wire.KindResign, Ballot: l.election.ballot, Slot: wire.Slot(successor)}
	l.announceResign = false // a Resign without a successor would start competing elections
	l.stepDown(why)
	for i, n := range l.nodes {
		if others.has(i) && i != l.self && n != successor {
			l.send(n, &m, 0)
		}
	}
	l.send(successor, &m, 0)
	l.election.letOthersLead()
}

// transferTick advances a transfer that was requested with Transfer or HandOver.
func (l *leader) transferTick() {
	to, b := l.leaderTransfer.target, l.election.ballot
	switch {
	case l.leaderTransfer.degraded:
		l.advanceHandover()
	case l.couldLead(l.index(to)) && l.drained(l.index(to)):
		// Older builds would compete with the successor, so the other nodes get a delayed Resign, which also releases
		// their lease grants.
		l.resignTo(to, fmt.Sprintf("it is transferring leadership to node %d", to), 0)
		l.election.balancing.delayedResign = delayedResign{l.now + resignDelayTicks + 2*l.farthest(l.members.voters), b,
			l.members.voters.without(l.self).without(l.index(to))}
	case l.expired(l.leaderTransfer.drainSince, uint64(l.c.ElectionTicks)/2):
		l.leaderTransfer = leaderTransfer{}
	}
}

// delayedResignTick sends the delayed Resign when it is due.
func (e *election) delayedResignTick() {
	if f := e.balancing.delayedResign; f.at != 0 && e.now >= f.at {
		e.balancing.delayedResign = delayedResign{}
		e.sendTo(f.to&e.members.voters, &wire.Message{Kind: wire.KindResign, Ballot: f.ballot}, 0)
	}
}

// balanceTick advances a requested transfer, or transfers leadership to the preferred leader when that is due.
func (l *leader) balanceTick() {
	if l.leaderTransfer.target != 0 {
		l.transferTick()
		return
	}
	h, s, f := &l.leaderTransfer, &l.election.balancing, l.members.preferredLeader()
	i := l.index(f)
	degraded := i >= 0 && l.peers[i].link.Degraded
	if f == l.c.Self || !degraded && !l.couldLead(i) {
		*h = leaderTransfer{}
		return
	}
	now, long := l.now+s.quiescedTicks, uint64(30*l.c.ElectionTicks)<<s.repeat
	switch {
	case h.readySince == 0 || degraded:
		// The wait is random so that groups do not all transfer at once. It keeps starting over for a degraded node,
		// because a group without a wait would not quiesce.
		*h = leaderTransfer{readySince: l.now, due: now + long + l.rng.below(long)}
	case now < h.due:
	case l.drained(i):
		if s.repeat = min(s.repeat+1, balanceRepeatMax); s.last == 0 || now-s.last > 4*long {
			s.repeat = 0
		}
		s.last = now
		l.announceResign = true // so that the followers need not wait for the election timeout
		l.stepDown(fmt.Sprintf("the preferred leader, node %d, is back", f))
		l.election.letOthersLead()
	case h.drainSince == 0:
		h.drainSince = l.now
	case l.expired(h.drainSince, uint64(l.c.ElectionTicks)/2):
		// Some proposals are still waiting for votes, so postpone the transfer.
		h.drainSince, h.due = 0, now+long
	}
}

// drained reports whether all proposals are chosen and, with flow control, known to peer i. A Resign would overtake the
// Accepts that are still queued for that peer, and they would then end its election.
func (l *leader) drained(i int) bool {
	return l.inFlight() == 0 && (l.peers[i].link.Window == 0 || l.peers[i].prefix == l.learner.chosen)
}

// inTransition reports whether the leader is in the middle of work that a transfer must not interrupt.
func (l *leader) inTransition() bool {
	return l.change.on || l.members.upcoming() || l.learner.chosen < l.barrier || l.standby.engaged
}

// couldLead reports whether peer i is ready to take over: it responds, has log space and is caught up.
func (l *leader) couldLead(i int) bool {
	if i < 0 || l.inTransition() {
		return false
	}
	f := &l.followers[i]
	return !l.silent(i, f.seen, uint64(l.replyTicks(3))+1) && !f.logFull && !l.peers[i].behind &&
		l.peers[i].chosen+wire.WindowMax >= l.learner.chosen
}
