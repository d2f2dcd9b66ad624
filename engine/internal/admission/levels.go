package admission

import (
	"slices"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// Levels returns the levels that this node has stored.
func (a *Controller) Levels() identity.Levels { return a.c.Descriptor.Levels() }

// levelWith returns the level of the messages that a peer can read. A handshake refuses peers below this node's level.
func (a *Controller) levelWith(peer wire.NodeID) int {
	if a.exchange != nil {
		return a.exchange.Levels([]wire.NodeID{peer}).Level
	}
	return a.Levels().Level
}

// LevelsAbove returns the highest levels of the entries that the log may hold, or zero if low covers them.
func (a *Controller) LevelsAbove(low identity.Levels) identity.Levels {
	l := a.Levels()
	if !low.Covers(l) && a.exchange != nil {
		l = a.exchange.Levels(a.replicas())
	}
	if low.Covers(l) {
		return identity.Levels{}
	}
	return l
}

// ReadsClock reports whether a peer's build reads Clock frames.
func (a *Controller) ReadsClock(peer wire.NodeID) bool {
	return a.levelWith(peer) >= feature.QuorumTime
}

// SharesClocks reports whether the members exchange their clocks. Without a handshake, a new node may have stored a higher
// level than its peers. A silent member does not count as older, or one wrong clock could move the time while it is down.
func (a *Controller) SharesClocks() bool {
	return a.Levels().Level >= feature.QuorumTime && !a.olderClock.Load()
}

// raiseLevels completes a rolling upgrade as far as the members' builds allow, and reports whether nothing is left to do.
// It needs to know all the members, so it waits until this node is ready and has confirmed them.
func (a *Controller) raiseLevels() (done bool) {
	checked := a.checkBuild()
	var limit identity.Levels
	if l := a.confirmed.Swap(nil); l != nil {
		limit = *l
	}
	members := a.replicas() // read after confirmed, so they include every member that the barrier has revealed
	if a.registry == nil {
		a.exchangeDescriptors(limit) // never done, because members may be added
	} else if a.registry.AllAdmitted(members) && a.host.Ready() == nil && a.registry.StoreName() == nil {
		done = a.registry.RaiseLevel(members, limit)
		a.confirm(a.registry.Offered(members))
	}
	lacks := a.proposeVersion()
	return done && checked && !lacks
}

// confirm starts a read barrier in every group if offered exceeds the stored levels. Once they have passed, the next
// raiseLevels may go up to offered.
//
// A node can be ready without knowing the newest member, for example while its leader has failed unnoticed. After the
// barriers, it knows every member whose addition had completed before the offer, so the rise cannot lock that member out.
func (a *Controller) confirm(offered identity.Levels) {
	if !a.Levels().Covers(offered) {
		afterBarriers(a.groups, func() { a.confirmed.Store(&offered) })
	}
}

// exchangeDescriptors takes the place of the handshake, for a transport that has none.
func (a *Controller) exchangeDescriptors(limit identity.Levels) {
	unfinished := a.Levels() != a.c.Descriptor.Supported()
	ready := unfinished && a.host.Ready() == nil
	members := a.replicas() // read after Ready, because the node may have caught up just now
	offered := a.exchange.Offered(members)
	a.exchange.RaiseLevel(members, ready, limit)
	if ready {
		a.confirm(offered)
	}
	a.olderClock.Store(slices.ContainsFunc(members, func(id wire.NodeID) bool {
		return a.exchange.Answered(id) && !a.ReadsClock(id)
	}))
	for _, id := range members {
		if id != a.c.Node {
			a.sendDescriptor(id, a.exchange.Ask(id))
		}
	}
}

// sendDescriptor sends text, unless it is empty.
func (a *Controller) sendDescriptor(to wire.NodeID, text transport.Details) {
	if text != "" {
		a.send(to, wire.Message{Kind: wire.KindDescriptor, Group: 1, Data: []byte(text)})
	}
}

func (a *Controller) receiveDescriptor(from wire.NodeID, text transport.Details) {
	if a.exchange == nil {
		return
	}
	reply, differs := a.exchange.Receive(from, text)
	a.sendDescriptor(from, reply)
	if differs != nil {
		a.c.Log.Error("refusing a peer: "+differs.Difference()+": "+differs.Remedy(), "reason", "wrong_settings")
	}
}

// proposeVersion starts a batch in each group that this node leads, and that lacks the cluster's state machine version or
// its schema. Every batch carries them in its stamp, but the group may be idle. proposeVersion reports whether any group
// lacks them.
func (a *Controller) proposeVersion() (lacks bool) {
	if a.c.Auxiliary {
		return false
	}
	for _, g := range a.groups {
		if g.Version() >= a.Levels().Version && !g.LacksSchema() {
			continue
		}
		lacks = true
		s := g.NextStamp()
		due := s.Version > g.Version() || s.Schema != nil
		// In a slow group, repeated proposals would pile up ahead of the clients' commands.
		if due && a.leads(g) && !g.proposing.Swap(true) {
			g.Propose(wire.Directive{Kind: wire.DirectiveLevels, Arg: uint8(s.Level)}, func() { g.proposing.Store(false) })
		}
	}
	return lacks
}
