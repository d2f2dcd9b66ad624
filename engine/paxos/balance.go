package paxos

import (
	"cmp"
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// balancing is a replica's state for leader balancing. When nodes host many groups, the node that starts first would
// win every election and keep leading all groups. So with Config.Spread, each group has a preferred leader among its
// members. An operator may also name one with Config.Prefer.
//
//   - For a while after it starts, a replica leaves the election to the preferred leader and grants no other node's
//     pre-vote.
//   - Any other leader resigns once the preferred leader has been up and caught up for a long time.
//
// Safety does not depend on this, because any node may lead at any time. A preferred leader that is down delays its
// group only at startup.
type balancing struct {
	// The preferred leader may be up and still keep losing leadership, because some faults show only while it leads.
	// Every replica counts these relapses, since any of them may lead next.
	named    wire.NodeID // the preferred leader, from the Resign that names it until another node leads; otherwise 0
	namedAt  uint64
	relapses int // consecutive times that it has lost leadership soon after it was named

	displaced     wire.NodeID // see SetDisplaced
	suspended     bool        // see SuspendBalancing
	quiescedTicks uint64      // ticks skipped while quiescent (see Rested); the balancing timers include them
}

const (
	balanceElections = 30 // the shortest wait for the preferred leader, in multiples of ElectionTicks
	relapseElections = 45 // a shorter leadership is a relapse; it is long enough to detect any hang
	balanceDoublings = 6  // the longest wait is about ten minutes, before jitter is added
)

// elapsed returns the ticks since the start, including those that were skipped.
func (e *election) elapsed() uint64 { return e.now + e.balancing.quiescedTicks }

// noteSuccessor is called when a Resign names node n.
func (e *election) noteSuccessor(n wire.NodeID) {
	if n == e.balanceTarget() {
		e.balancing.named = n
		e.balancing.namedAt = e.elapsed()
	}
}

// noteLeader is called when node n has begun to lead.
func (e *election) noteLeader(n wire.NodeID) {
	e.successor = 0
	e.candidate = 0
	b := &e.balancing
	if b.named == 0 || b.named == n {
		return
	}
	b.named = 0
	b.relapses++
	if e.elapsed()-b.namedAt > uint64(relapseElections*e.c.ElectionTicks) {
		b.relapses = 0
	}
}

// balanceTarget returns the node to which leadership returns: the preferred leader, or else a displaced one, or 0.
func (e *election) balanceTarget() wire.NodeID {
	return cmp.Or(e.members.preferredLeader(), e.balancing.displaced)
}

// SetDisplaced names the peer that led until it became slow and should lead again, or 0 if there is none.
func (r controls) SetDisplaced(n wire.NodeID) { r.election.balancing.displaced = n }

// SuspendBalancing sets whether a leader stays although the balanceTarget could take over.
func (r controls) SuspendBalancing(on bool) { r.election.balancing.suspended = on }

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
// after this replica has started, and not once a leader has named a successor.
func (e *election) defersToPreferred(n wire.NodeID) bool {
	if !e.c.Spread && e.c.Prefer == 0 || e.elapsed() >= 3*uint64(e.c.ElectionTicks) {
		return false
	}
	f := e.members.preferredLeader()
	return f != 0 && f != n && e.resigned == 0
}

// balanceTick resigns in favor of the balanceTarget when that is due.
func (l *leader) balanceTick() {
	to := l.election.balanceTarget()
	i := l.index(to)
	degraded := i >= 0 && l.peers[i].link.Degraded
	ready := l.canSucceed(i) && !l.inTransition()
	switch now := l.election.elapsed(); {
	case !ready && !degraded:
		l.balanceDue = 0
	case l.balanceDue == 0 || degraded || l.election.balancing.suspended:
		// The wait is random so that groups do not all transfer at once. It keeps starting over for a degraded node and
		// while balancing is suspended, because a group without a wait would not quiesce.
		doublings := min(max(l.election.balancing.relapses-1, 0), balanceDoublings)
		wait := uint64(balanceElections*l.c.ElectionTicks) << doublings
		l.balanceDue = now + wait + l.rng.below(wait)
	case now >= l.balanceDue && l.resigning == nil:
		l.balanceDue = 0
		role := "preferred"
		if l.members.preferredLeader() == 0 {
			role = "previous"
		}
		l.resign(resignation{reason: fmt.Sprintf("the %s leader, node %d, is back", role, to), successor: to, optional: true})
	}
}
