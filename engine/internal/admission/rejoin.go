package admission

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// A node that loses its data while it is joining may have voted in the groups that had added it. It gets no invitation for
// the whole node then, and recovers in every group. A recovery cannot end in a group that has yet to add it, so the node asks
// for an invitation into each of those:
//
//	the node                                 a member of group g
//	InviteCheck(g, its own ID, run ID)   ->  passes a read barrier in g, and finds that g has never had the node
//	ends its recovery in g               <-  Invite(g, run ID)
//
// The run ID proves that the barrier began after this process started, and so after any vote that it may have lost. A member
// that runs v0.9.0 sends no such Invite.

// rejoinInterval is the least time between two requests for a group's invitation.
const rejoinInterval = time.Second

// askForGroups asks for an invitation into each recovering group that, as far as this node knows, has never had it.
func (a *Controller) askForGroups() {
	partlyAdded := a.c.Join && a.State() == VotesLost && slices.Contains(a.replicas(), a.c.Node)
	if a.registry == nil || !partlyAdded {
		return
	}
	self := invitee{node: a.c.Node, number: a.c.RunID}
	peers := slices.DeleteFunc(a.knownNodes(), func(id wire.NodeID) bool { return id == a.c.Node })
	for _, g := range a.groups {
		if a.votes.of(g) != VotesLost || g.hasHad(a.c.Node) {
			continue
		}
		for _, id := range peers {
			a.send(id, self.message(wire.KindInviteCheck, g.id))
		}
	}
}

// inviteToGroup invites x into g, unless g has ever had it.
func (a *Controller) inviteToGroup(g *group, x invitee) {
	if !a.Knows(x.node) || !a.confirmsReads(g) || g.hasHad(x.node) {
		return
	}
	g.ReadBarrier(func() {
		if !g.hasHad(x.node) {
			a.send(x.node, wire.Message{Kind: wire.KindInvite, Group: g.id, Round: x.number})
		}
	})
}

// receiveGroupInvite handles an Invite that arrives while this node needs none for the whole node.
func (a *Controller) receiveGroupInvite(g *group, m *wire.Message) {
	if a.registry != nil && m.Round == a.c.RunID && a.Knows(m.From) {
		g.NeverMember()
	}
}

// hasHad reports whether the group has or may have had the node as a member, or is proposing it as a voter.
func (g *group) hasHad(id wire.NodeID) bool {
	m := g.Members()
	return m.Newest().Used(id) || slices.Contains(m.Voters, id)
}
