package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// Where a node has many groups (Config.Spread), the one that is up first would win all elections, lead all groups, and
// keep them. So each group has a favourite among its members. An operator may name one as well (Config.Prefer).
//
//   - for a while after its start, a replica leaves the election to the favourite, and grants nobody else's probe;
//   - a leader that is not the favourite hands over when the favourite has been up, and up to date, for long. It proposes nothing more,
//     waits until all that it has proposed is chosen, and resigns, so that no outcome is unknown because of it.
//
// None of it matters for safety: anybody may lead at any time. A favourite that is down costs a group time only at the
// start.
type spread struct {
	// The favourite may be up and still lose the group again and again, because its disk is slow, say. So each time that this replica has to
	// hand over soon after the last time, it waits for twice as long as before.
	last   uint64 // tick of the last time
	repeat int    // how often it was soon
	rested uint64 // ticks that this replica went without (Rested). standsBack, last and handover.due count them too

	farewell farewell
}

// farewell is a delayed Resign. After a hand-over, the nodes other than the successor get it a moment later, so that
// they don't stand for election against the successor.
type farewell struct {
	at     uint64      // tick; 0: nothing is to be said
	ballot wire.Ballot // at which it led
	to     nodeSet
}

// farewellTicks is how long the successor has for itself. Its election begins within 2 * HeartbeatTicks. After this
// delay the others hear that there is a successor, and leave the election to it for a little longer.
const farewellTicks = 6

// spreadRepeatMax bounds spread.repeat: to about ten minutes.
const spreadRepeatMax = 6

// handover is how far a leader is with handing over to the favourite, or to the node that somebody has named.
type handover struct {
	named  wire.NodeID // 0: nobody
	steady uint64      // tick since which the favourite could take over; 0: it cannot
	due    uint64      // tick at which it is to take over
	yields uint64      // tick since which nothing is proposed; 0: this replica proposes
}

// favourite is the node that should lead this group; 0: nobody in particular.
func (ms *membership) favourite() wire.NodeID {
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

// standsBack reports whether node n should leave the election to the favourite, because this replica has started a
// moment ago.
func (e *election) standsBack(n wire.NodeID) bool {
	if !e.c.Spread && e.c.Prefer == 0 || e.now+e.spread.rested >= 3*uint64(e.c.ElectionTicks) {
		return false
	}
	f := e.members.favourite()
	return f != 0 && f != n
}

// Yielding reports whether this replica, which leads, is about to hand over: it should not be given any more to propose.
func (r *Replica) Yielding() bool {
	return r.proposer.leading != nil && r.proposer.leading.handover.yields != 0
}

// TransferError says why this replica cannot hand over to a node.
type TransferError struct{ Reason string }

func (e *TransferError) Error() string { return "paxos: not handed over: " + e.Reason }

// Transfer makes this leader hand over to node to. Like a hand-over to the favourite, it leaves no outcome unknown.
// Taken: this replica resigns as soon as all that it has proposed is chosen, or goes on leading if that takes longer
// than half an election timeout. An election then decides who leads; it is almost always that node. An error says why
// it is not possible; the outcome is then Busy.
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
		return Busy, &TransferError{fmt.Sprintf("node %d does not answer, or lags, or the members are being changed", to)}
	}
	l.handover = handover{named: to, yields: r.now}
	return Taken, nil
}

// transferTick hands over to the node that was named.
func (l *leader) transferTick() {
	to, b := l.handover.named, l.election.ballot
	switch {
	case l.couldLead(l.index(to)) && l.inFlight() == 0:
		l.tellEnd = false // the farewell ends the leases of the others: told now, they would stand for election as well
		l.stepDown(fmt.Sprintf("node %d is to lead", to))
		l.send(to, &wire.Message{Kind: wire.KindResign, Ballot: b}, 0)
		l.election.letOthersLead()
		l.election.spread.farewell = farewell{l.now + farewellTicks, b, l.members.voters.without(l.self).without(l.index(to))}
	case l.now-l.handover.yields >= uint64(l.c.ElectionTicks)/2:
		l.handover = handover{}
	}
}

// farewellTick tells the others that this replica leads no more.
func (e *election) farewellTick() {
	if f := e.spread.farewell; f.at != 0 && e.now >= f.at {
		e.spread.farewell = farewell{}
		e.sendTo(f.to&e.members.voters, &wire.Message{Kind: wire.KindResign, Ballot: f.ballot}, 0)
	}
}

// spreadTick hands over to the favourite.
func (l *leader) spreadTick() {
	if l.handover.named != 0 {
		l.transferTick()
		return
	}
	h, s, f := &l.handover, &l.election.spread, l.members.favourite()
	if f == 0 || f == l.c.Self || !l.couldLead(l.index(f)) {
		*h = handover{}
		return
	}
	now, long := l.now+s.rested, uint64(30*l.c.ElectionTicks)<<s.repeat
	switch {
	case h.steady == 0: // not all groups at the same time
		h.steady, h.due = l.now, now+long+l.rng.below(long)
	case now < h.due:
	case l.inFlight() == 0:
		if s.repeat = min(s.repeat+1, spreadRepeatMax); s.last == 0 || now-s.last > 4*long {
			s.repeat = 0
		}
		s.last = now
		l.tellEnd = true // the others need not wait for its silence
		l.stepDown(fmt.Sprintf("node %d is back, and this group is its to lead", f))
		l.election.letOthersLead()
	case h.yields == 0:
		h.yields = l.now
	case l.now-h.yields >= uint64(l.c.ElectionTicks)/2: // a vote is missing: this is no time for a change
		h.yields, h.due = 0, now+long
	}
}

// couldLead reports whether peer i answers, has room in its log, and is up to date.
func (l *leader) couldLead(i int) bool {
	if i < 0 || l.change.on || l.members.upcoming() || l.learner.chosen < l.barrier || l.standby.engaged {
		return false
	}
	f := &l.followers[i]
	return l.now-f.seen <= 3*uint64(l.c.HeartbeatTicks) && !f.crowded && l.peers[i].chosen+wire.WindowMax >= l.learner.chosen
}
