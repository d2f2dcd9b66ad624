package admission

import (
	"slices"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// An invitation holds for the whole node, so every group must first confirm that the node is not one of its voters. The
// groups do that in ascending order. The inviting leader confirms those to which it belongs. For any other group, it asks
// all nodes that it knows. Each member of that group answers, also for as many of the following groups as it can. If a message
// is lost, the leader begins again when it next polls the waiting node.

// confirmations holds the highest group that has confirmed each invitee. It only filters out repeated answers, each of
// which would start another broadcast.
type confirmations struct {
	mu   sync.Mutex
	last map[wire.NodeID]wire.GroupID
}

// advance records that the groups up to last have confirmed node, and reports whether that is progress.
func (c *confirmations) advance(node wire.NodeID, last wire.GroupID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last <= c.last[node] {
		return false
	}
	if c.last == nil {
		c.last = map[wire.NodeID]wire.GroupID{}
	}
	c.last[node] = last
	return true
}

func (c *confirmations) reset(node wire.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.last, node)
}

// invitee is a node that waits for an invitation.
type invitee struct {
	node   wire.NodeID
	number uint64 // names the node's directory, so that an answer from before it was emptied has no effect
}

func inviteeOf(m *wire.Message) invitee { return invitee{node: wire.NodeID(m.Slot), number: m.Round} }

func (x invitee) message(kind wire.Kind, g wire.GroupID) wire.Message {
	return wire.Message{Kind: kind, Group: g, Slot: wire.Slot(x.node), Round: x.number}
}

// Invite implements identity.Cluster. It tells a joining peer that it may start processing frames. It does so only if
// this node leads a group that is adding the peer, or that has it as a read replica.
func (a *Controller) Invite(peer wire.NodeID, number uint64) {
	a.confirmations.reset(peer)
	a.inviteAfter(0, invitee{node: peer, number: number})
}

// receiveInviteCheckAck handles a peer's answer that x has no vote in the groups up to last.
func (a *Controller) receiveInviteCheckAck(last wire.GroupID, x invitee) {
	if a.Knows(x.node) && a.confirmations.advance(x.node, last) {
		a.inviteAfter(last, x)
	}
}

// inviteAfter continues an invitation that the groups up to confirmed have agreed to.
func (a *Controller) inviteAfter(confirmed wire.GroupID, x invitee) {
	i := slices.IndexFunc(a.groups, func(g *group) bool { return a.leads(g) && g.Members().Hears(x.node) })
	if i < 0 {
		return
	}
	g := a.groups[i]
	own, last := a.nextGroups(confirmed)
	if !slices.Contains(own, g) { // always confirm g, so that the invitation carries a current slot
		own = append(own, g)
	}
	a.unlessVoter(x.node, own, func() {
		if int(last) == len(a.groups) {
			a.send(x.node, wire.Message{Kind: wire.KindInvite, Group: g.id, Round: x.number, Chosen: g.Applied()})
			return
		}
		for _, id := range a.knownNodes() { // this node does not know the next group's members
			if id != a.c.Node && id != x.node {
				a.send(id, x.message(wire.KindInviteCheck, last+1))
			}
		}
	})
}

// answerInviteCheck answers the node that wants to invite x, if this node belongs to g.
func (a *Controller) answerInviteCheck(g *group, from wire.NodeID, x invitee) {
	own, last := a.nextGroups(g.id - 1)
	if len(own) > 0 {
		a.unlessVoter(x.node, own, func() { a.send(from, x.message(wire.KindInviteCheckAck, last)) })
	}
}

// nextGroups returns the groups above confirmed that this node can confirm without a gap. last is the last group
// before that gap.
func (a *Controller) nextGroups(confirmed wire.GroupID) (own []*group, last wire.GroupID) {
	last = confirmed
	for _, g := range a.groups[confirmed:] {
		if !a.confirmsReads(g) {
			break
		}
		own = append(own, g)
		last = g.id
	}
	return own, last
}

// confirmsReads reports whether a read barrier of this node can pass in g.
func (a *Controller) confirmsReads(g *group) bool {
	newest := g.Members().Newest()
	belongs := newest.Has(a.c.Node) || newest.HasReadReplica(a.c.Node)
	// A leader that is being removed is no member. A node that was removed while it was down still finds itself in its last
	// configuration, but gets no more reads confirmed.
	return a.leads(g) || belongs && !g.Removed()
}

// unlessVoter is like afterBarriers, but does not call fn if peer is a voter in any group.
func (a *Controller) unlessVoter(peer wire.NodeID, groups []*group, fn func()) {
	votes := func(g *group) bool { return slices.Contains(g.Members().Voters, peer) }
	afterBarriers(groups, func() {
		if !slices.ContainsFunc(a.groups, votes) {
			fn()
		}
	})
}

// NewlyInvited reports whether a leader has invited this node since it started.
func (a *Controller) NewlyInvited() bool { return a.registry != nil && a.registry.NewlyInvited() }

// invited reports whether this node needs no invitation, or has one now that the frame f has arrived.
func (a *Controller) invited(h wire.Header, f *wire.Buffer) bool {
	if !a.registry.Uninvited() {
		return true
	}
	m := decode(f)
	if m.Kind != wire.KindInvite {
		m = wire.Message{}
	}
	return a.registry.Invited(h.From, m.Round, m.Chosen)
}
