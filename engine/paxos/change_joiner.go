package paxos

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file lets the caller keep a joining node from getting its vote. The leader only knows its own link to that node.
// A voter that the other members cannot reach would raise the quorum, and be of no use once the leader has failed.

// approval is the state of the caller's consent to a change.
type approval uint8

const (
	approvalGiven approval = iota // or not required
	approvalRequired
	approvalAsked // EventChangeHeld has been reported
)

// HoldChange must directly follow a call of ChangeMembers. If that change gives a node a vote, the leader reports
// EventChangeHeld once the node has caught up, and proposes nothing until ReleaseChange.
func (r controls) HoldChange() {
	l := r.proposer.leading
	if l != nil && l.joiner() != 0 && l.change.next.Has(l.joiner()) {
		l.change.approval = approvalRequired
	}
}

// ReleaseChange answers EventChangeHeld. The change goes on if refusal is empty, and otherwise fails for that reason.
func (r controls) ReleaseChange(refusal string) {
	r.begin()
	switch l := r.proposer.leading; {
	case l == nil || l.change.approval != approvalAsked:
	case refusal != "":
		l.abortChange(refusal)
	default:
		l.change.approval = approvalGiven
		l.driveChange()
	}
}

// changeHeld reports whether the change must wait for ReleaseChange.
func (l *leader) changeHeld() bool {
	g := &l.change
	if g.approval == approvalRequired {
		g.approval = approvalAsked
		l.event(Event{Kind: EventChangeHeld, Peer: l.nodes[g.join], Addr: l.members.addrs[g.join].addr})
	}
	return g.approval != approvalGiven
}

// joiner returns the node that is being added or promoted. It returns 0 if there is none, or if the change has been
// proposed.
func (l *leader) joiner() wire.NodeID {
	if g := &l.change; g.on && g.slot == 0 && g.join >= 0 {
		return l.nodes[g.join]
	}
	return 0
}

// CancelJoin is like ChangeMembers with Change.Remove, but the node need not be a member yet. Its ID then counts as used,
// so that no leader adds it later. If the outcome is Taken, the removal replaces a change that was adding or promoting
// the node, and no event reports the end of that change.
func (r controls) CancelJoin(id wire.NodeID) (Outcome, error) {
	l := r.proposer.leading
	if l == nil || id == 0 || r.members.fixed {
		return r.ChangeMembers(Change{Remove: id})
	}
	r.begin()
	if l.change.on && l.joiner() != id || !l.mayChange() {
		return Busy, nil
	}
	next, err := l.planCancel(id)
	if err != nil {
		return Busy, err
	}
	l.members.joining = 0
	return l.startChange(Change{Remove: id}, next), nil
}

// planCancel returns the configuration in which node id counts as removed.
func (l *leader) planCancel(id wire.NodeID) (wire.Membership, error) {
	now := l.members.current()
	if now.Used(id) {
		return l.plan(Change{Remove: id})
	}
	return wire.Membership{Base: now.Slot, Last: max(now.Last, id), Members: slices.Clone(now.Members),
		ReadReplicas: slices.Clone(now.ReadReplicas), Unused: now.UnusedAfter(id)}, nil
}
