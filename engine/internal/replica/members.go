package replica

import (
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// membership is the loop's state for changes of the members.
type membership struct {
	changing    *changeRequest // the change in progress, or nil
	roster      roster
	prepareSeen bool // a Prepare has arrived since the start; see declinesVote
}

// changeRequest is a requested membership change and the callback that receives its outcome.
type changeRequest struct {
	change paxos.Change
	done   func(error)
}

// change validates a membership change and submits it to the core.
func (l *Loop) change(q *changeRequest) {
	if l.leading() {
		if err := l.cluster.CheckChange(q.change); err != nil {
			q.done(err)
			return
		}
	}
	outcome, err := l.beginChange(q.change)
	switch {
	case err != nil:
		var no *paxos.ChangeError
		errors.As(err, &no)
		q.done(&api.MembersError{Reason: no.Reason})
	case outcome == paxos.Taken:
		l.members.changing = q
		l.shared.changing.Store(&q.change)
	case outcome == paxos.NotLeader:
		id := wire.NodeID(l.core.Status().Leader)
		q.done(&api.NotLeaderError{Leader: id, Addr: l.cluster.Addr(id)})
	default:
		q.done(api.ErrBusy)
	}
}

// beginChange passes ch to the core.
func (l *Loop) beginChange(ch paxos.Change) (paxos.Outcome, error) {
	if l.controls.ChangeEnded() { // the event does not name its change, so ch would get the outcome of the previous one
		return paxos.Busy, nil
	}
	if l.leading() && l.awaitsJump() {
		return paxos.Busy, nil
	}
	if l.cancelsJoin(ch) {
		outcome, err := l.controls.CancelJoin(ch.Remove)
		if outcome == paxos.Taken {
			l.changed(&api.MembersError{Reason: fmt.Sprintf("cancelled by the removal of node %d", ch.Remove)})
		}
		return outcome, err
	}
	outcome, err := l.core.ChangeMembers(ch)
	if outcome == paxos.Taken && l.cluster.ChecksReach() {
		l.controls.HoldChange()
	}
	return outcome, err
}

// cancelsJoin reports whether ch removes a node that is waiting to be added or promoted.
func (l *Loop) cancelsJoin(ch paxos.Change) bool {
	if ch.Remove == 0 || ch != (paxos.Change{Remove: ch.Remove}) {
		return false
	}
	if q := l.members.changing; q != nil {
		return max(q.change.Add.Node, q.change.Promote) == ch.Remove
	}
	return l.cluster.Joining(ch.Remove)
}

// checkReach starts the check for which the core holds the change in progress.
func (l *Loop) checkReach(m wire.Member) {
	q := l.members.changing
	l.cluster.CheckReach(m, func(refusal string) { l.put(event{kind: eventReached, change: q, why: refusal}) })
}

// reached passes the result of checkReach to the core, unless request q has ended meanwhile.
func (l *Loop) reached(q *changeRequest, refusal string) {
	if l.members.changing == q {
		l.controls.ReleaseChange(refusal)
	}
}

// declinesVote reports whether this replica must ignore the Prepare m, by which its leader wants to make it a voter. The
// log has one recovery marker for all groups. While another group keeps it set, a restart would put this group into
// recovery again.
//
// A candidate must get an answer, but only a heartbeat tells it from a leader. After a restart, a Prepare may arrive
// before the first heartbeat, so the first one is ignored. Its sender repeats it.
func (l *Loop) declinesVote(m *wire.Message) bool {
	first := !l.members.prepareSeen
	l.members.prepareSeen = true
	return l.cluster.AnyRecovering() && !slices.Contains(l.Members().Voters, l.c.Node) &&
		(first || l.core.Status().Ballot == m.Ballot)
}

// changed completes the membership change in progress, if any, with err.
func (l *Loop) changed(err error) {
	if q := l.members.changing; q != nil {
		l.members.changing = nil
		l.shared.changing.Store(nil)
		q.done(err)
	}
}

// membersEvent handles a membership event from the core. It returns false for any other kind of event.
func (l *Loop) membersEvent(e *paxos.Event) bool {
	switch e.Kind {
	case paxos.EventContact: // Loop.contacts has already handled this event
	case paxos.EventChangeHeld:
		l.checkReach(wire.Member{Node: e.Peer, Addr: e.Addr})
	case paxos.EventChanging:
		l.log.Info("changing members", "slot", uint64(e.Slot))
	case paxos.EventMembers:
		l.log.Info("members chosen", "slot", uint64(e.Slot), "from", uint64(e.To), "members",
			membersText(l.core.Memberships()))
	case paxos.EventInForce:
		l.log.Info("members in force", "slot", uint64(e.Slot), "from", uint64(e.To))
	case paxos.EventChanged:
		l.changed(nil)
	case paxos.EventChangeFailed:
		l.log.Warn("members not changed", "reason", e.Reason, "slot", uint64(e.Slot))
		if e.Slot != 0 {
			l.changed(fmt.Errorf("%w: %s", api.ErrUnknown, e.Reason))
		} else if !l.leading() { // the next leader may succeed
			l.changed(fmt.Errorf("%w: %w", &api.MembersError{Reason: e.Reason}, api.ErrNotLeader))
		} else {
			l.changed(&api.MembersError{Reason: e.Reason})
		}
	case paxos.EventRemoved:
		log := l.log
		if e.Slot != 0 { // e.Slot is 0 if the node learned of its removal in a handshake
			log = log.With("slot", uint64(e.Slot), "from", uint64(e.To))
		}
		log.Warn("removed from this group: the node is no member any more, and can be stopped once it has left all groups")
	default:
		return false
	}
	l.publishMembers(l.core.Memberships())
	return true
}

// roster identifies the members that were last published.
type roster struct {
	sets      [2]uint64 // see paxos.Replica.Roster
	installed wire.Slot // the last snapshot that the core had installed
}

// noteMembers publishes the members if they have changed without an event from the core, for example by installing a
// snapshot. It must run before messages are sent, because the node drops snapshot chunks from any sender that is not in
// the published list.
func (l *Loop) noteMembers() {
	if l.members.roster != (roster{l.core.Roster(), l.installed}) {
		l.publishMembers(l.core.Memberships())
	}
}

// publishMembers makes the core's view of the members available to other goroutines.
func (l *Loop) publishMembers(h paxos.Memberships) {
	l.members.roster = roster{l.core.Roster(), l.installed}
	now := &Members{h, l.core.Senders(nil), l.core.Voters(nil), l.core.Changed()}
	l.cluster.MembersChanged(l.shared.members.Swap(now), now)
}

func membersText(h paxos.Memberships) string { return h[len(h)-1].String() }

// contacts passes new peer addresses from the core's events to the transport. It must run before messages are sent to
// those peers.
func (l *Loop) contacts(events []paxos.Event) {
	for i := range events {
		if e := &events[i]; e.Kind == paxos.EventContact {
			l.cluster.Contact(e.Peer, e.Addr, e.Trial)
		}
	}
}

// transfer asks the core to start a leadership transfer and passes the outcome to the callback.
func (l *Loop) transfer(to wire.NodeID, report func(error)) {
	outcome, err := l.core.Transfer(to)
	var no *paxos.TransferError
	switch {
	case errors.As(err, &no):
		report(fmt.Errorf("%w: %s", api.ErrTransfer, no.Reason))
	case outcome == paxos.NotLeader:
		id := wire.NodeID(l.core.Status().Leader)
		report(&api.NotLeaderError{Leader: id, Addr: l.cluster.Addr(id)})
	default:
		report(nil)
	}
}
