package admission

import (
	"slices"
	"sync/atomic"

	"github.com/paxbench/paxbench/wire"
)

// Invite implements identity.Cluster. It tells a joining peer that it may start processing frames. It does so only if
// this node leads a group that is adding the peer, or that has it as a read replica.
func (a *Controller) Invite(peer wire.NodeID, directory uint64) {
	i := slices.IndexFunc(a.groups, func(g *group) bool { return a.leads(g) && g.Members().Hears(peer) })
	if i < 0 {
		return
	}
	g := a.groups[i]
	a.whenCurrent(func() {
		votes := func(g *group) bool { return slices.Contains(g.Members().Voters, peer) }
		if !slices.ContainsFunc(a.groups, votes) {
			a.send(peer, wire.Message{Kind: wire.KindInvite, Group: g.id, Round: directory, Chosen: g.Applied()})
		}
	})
}

// whenCurrent calls fn once the published members include each change that was chosen before the call, in every group
// that this node leads, votes in or is a read replica of. If the leader of such a group does not confirm that, fn is not
// called.
func (a *Controller) whenCurrent(fn func()) {
	var current atomic.Int32
	done := func() {
		if int(current.Add(1)) == len(a.groups) {
			fn()
		}
	}
	for _, g := range a.groups {
		newest := g.Members().Newest()
		belongs := newest.Has(a.c.Node) || newest.HasReadReplica(a.c.Node)
		// A leader that is being removed is no member. A node that was removed while it was down still finds itself in
		// its last configuration, but gets no more reads confirmed.
		confirmable := belongs && !g.Removed() && !a.ledByOldBuild(g)
		if a.leads(g) || confirmable {
			g.ReadBarrier(done)
		} else {
			done()
		}
	}
}

// ledByOldBuild reports whether the group's leader runs a build that confirms no reads for followers. Such a build sends
// no invitations either, and any of its frames counts as one, so waiting for it would protect nothing.
func (a *Controller) ledByOldBuild(g *group) bool {
	ok, known := a.host.ServesFollowers(g.Leader())
	return known && !ok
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
