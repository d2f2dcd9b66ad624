package engine

import (
	"slices"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// clusterView implements identity.Cluster for a node. It reads only what the loops have published.
type clusterView struct{ n *Node }

func (c clusterView) View() identity.View {
	g := c.n.groups[0]
	p := g.loop.Members()
	v := identity.View{Members: *p.Newest(), Leader: g.loop.Leader(), Witnesses: 1}
	if others := len(v.Members.Members); others > 0 {
		if v.Members.Has(c.n.c.Node) {
			others--
		}
		q := c.n.c.Quorums.Of(others + 1)
		v.Witnesses = max(min(others+2-min(q.Prepare, q.Accept), others), min(others, 1))
	}
	v.Unchanged = len(v.Members.Members) >= recovery.RejoinMinMembers &&
		!slices.ContainsFunc(c.n.groups, func(g *Group) bool { return g.loop.Members().Changed })
	return v
}

func (c clusterView) Knows(id wire.NodeID) bool {
	return slices.ContainsFunc(c.n.groups, func(g *Group) bool { return g.hears(id) })
}

func (c clusterView) Removed(id wire.NodeID) bool {
	return !slices.ContainsFunc(c.n.groups, func(g *Group) bool {
		m := &g.loop.Members().Configs[0]
		return m.Slot == 0 || !m.Removes(id)
	})
}

func (c clusterView) Dismiss() {
	for _, g := range c.n.groups {
		g.loop.Dismiss()
	}
}

// Invite tells a joining peer that it may start processing frames. It does so only if this node leads a group that is
// adding the peer, or that has it as a read replica. The invitation is a Seen message whose Round field holds the
// peer's directory ID. See package identity.
func (c clusterView) Invite(peer wire.NodeID, directory uint64) {
	n := c.n
	i := slices.IndexFunc(n.groups, func(g *Group) bool { return g.ledHere() && g.hears(peer) })
	if i < 0 {
		return
	}
	g := n.groups[i]
	n.whenCurrent(func() {
		votes := func(g *Group) bool { return slices.Contains(g.loop.Members().Voters, peer) }
		if !slices.ContainsFunc(n.groups, votes) {
			m := wire.Message{Kind: wire.KindSeen, Group: g.id, From: n.c.Node, Round: directory,
				Chosen: g.applier.Applied()}
			n.net.Send(peer, m.Encode(n.c.Cluster))
		}
	})
}

// hears reports whether the group accepts messages from the given node.
func (g *Group) hears(id wire.NodeID) bool { return slices.Contains(g.loop.Members().Senders, id) }

// whenCurrent calls fn once the published members include each change that was chosen before the call, in every group
// that this node leads or is a member of. If the leader of such a group does not confirm that, fn is not called.
func (n *Node) whenCurrent(fn func()) {
	left := atomic.NewInt32(int32(len(n.groups)))
	done := onSuccess(func() {
		if left.Dec() == 0 {
			fn()
		}
	})
	for _, g := range n.groups {
		// A leader that is being removed is no member. A node that was removed while it was down still finds itself in
		// its last configuration, but gets no more reads confirmed.
		if g.ledHere() || g.loop.Members().Newest().Has(n.c.Node) && !g.loop.Status().Removed && !g.ledByOldBuild() {
			_ = g.requests.GoReadBarrier(done) // the caller asks again
		} else {
			done()
		}
	}
}

// ledByOldBuild reports whether the group's leader runs a build that confirms no reads for followers. Such a build sends
// no invitations either, and any of its frames counts as one, so waiting for it would protect nothing.
func (g *Group) ledByOldBuild() bool {
	ok, known := g.node.servesFollowers(g.loop.Leader())
	return known && !ok
}

// onSuccess is a CommandDone that ignores failures.
type onSuccess func()

func (fn onSuccess) CommandDone(r *CommandResult) {
	if r.Err == nil {
		fn()
	}
}

// ignores reports whether the node must drop a frame because of its sender. The Paxos core does its own check of
// senders, so ignores handles only the remaining cases: snapshot chunks, which bypass the core, and checks that need
// information from the identity handshake.
func (n *Node) ignores(g *Group, h wire.Header, f *wire.Buffer) bool {
	reg := n.registry.Load()
	if reg != nil && reg.Uninvited() {
		var m wire.Message
		if h.Kind != wire.KindSeen || wire.DecodeMessage(f, &m) != nil {
			m = wire.Message{}
		}
		if !reg.Invited(h.From, m.Round, m.Chosen) {
			return true
		}
	}
	if h.Kind != wire.KindSnapChunk && h.Kind != wire.KindMembers || g.hears(h.From) {
		return false
	}
	return h.Kind == wire.KindSnapChunk || reg != nil && !reg.Belongs(h.From)
}

// initialMembers returns the IDs of the cluster's initial members. It returns nil if this node joined later and has not
// learned them yet.
func (n *Node) initialMembers() []wire.NodeID {
	reg := n.registry.Load()
	switch {
	case !n.c.Join:
		return n.c.nodes()
	case reg == nil:
		return nil
	}
	ids, _ := paxos.ParseAuxiliary(reg.InitialMembers())
	return ids
}
