package admission

import (
	"slices"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// View implements identity.Cluster. Like the rest of this file, it reads only what the loops have published.
func (a *Controller) View() identity.View {
	g := a.groups[0]
	v := identity.View{Members: *g.Members().Newest(), Leader: g.Leader(), Last: g.LastSlot(), Witnesses: 1}
	if others := len(v.Members.Members); others > 0 {
		if v.Members.Has(a.c.Node) {
			others--
		}
		q := a.c.Quorums.Of(others + 1)
		v.Witnesses = max(min(others+2-min(q.Prepare, q.Accept), others), min(others, 1))
	}
	v.Unchanged = len(v.Members.Members) >= remedy.MinMembers &&
		!slices.ContainsFunc(a.groups, func(g *group) bool { return g.Members().Changed })
	return v
}

// Knows implements identity.Cluster.
func (a *Controller) Knows(id wire.NodeID) bool {
	return slices.ContainsFunc(a.groups, func(g *group) bool { return g.Members().Hears(id) })
}

// knownNodes returns the nodes for which Knows is true, in ascending order.
func (a *Controller) knownNodes() []wire.NodeID {
	var ids []wire.NodeID
	for _, g := range a.groups {
		ids = append(ids, g.Members().Senders...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Removed implements identity.Cluster.
func (a *Controller) Removed(id wire.NodeID) bool {
	return !slices.ContainsFunc(a.groups, func(g *group) bool {
		m := &g.Members().Configs[0]
		return m.Slot == 0 || !m.Removes(id)
	})
}

// Dismiss implements identity.Cluster.
func (a *Controller) Dismiss() {
	for _, g := range a.groups {
		g.Dismiss()
	}
}

// isMember reports whether a node is known to be a voter in any group. It returns false for a read replica, which has
// no votes to lose and so may restart on an empty directory.
func (a *Controller) isMember(id wire.NodeID) bool {
	for _, g := range a.groups {
		configs := g.Members().Configs
		for i := range configs {
			if configs[i].Has(id) {
				return true
			}
		}
	}
	return false
}

// voters returns the group's voters, once for each configuration that has them.
func (g *group) voters() (ids []wire.NodeID) {
	for _, c := range g.Members().Configs {
		for _, m := range c.Members {
			ids = append(ids, m.Node)
		}
	}
	return ids
}

// replicaList is a result of Controller.replicas.
type replicaList struct {
	changes uint32 // the value of Controller.changes before the list was made
	ids     []wire.NodeID
}

// replicas returns the cluster's nodes: the voters and read replicas of all groups, in ascending order. Groups may remove a
// node in any order, so no single group knows them all. The list is cached, because a leader may need it for each batch. The
// caller must not modify it.
func (a *Controller) replicas() []wire.NodeID {
	changes := a.changes.Load()
	if l := a.replicaList.Load(); l != nil && l.changes == changes {
		return l.ids
	}
	var ids []wire.NodeID
	for _, g := range a.groups {
		m := g.Members()
		if m == nil { // the group has not started
			continue
		}
		if g.id == 1 || !g.Removed() { // this node would never learn of later removals in a group that it has left
			ids = append(ids, m.Replicas()...)
		}
	}
	slices.Sort(ids)
	ids = slices.Clone(slices.Compact(ids))
	a.replicaList.Store(&replicaList{changes, ids})
	return ids
}

// afterBarriers calls fn once the given groups have published each change of the members that was chosen before the call.
// If a group's leader does not confirm that, fn is not called.
func afterBarriers(groups []*group, fn func()) {
	var passed atomic.Int32
	for _, g := range groups {
		g.ReadBarrier(func() {
			if int(passed.Add(1)) == len(groups) {
				fn()
			}
		})
	}
}

func (a *Controller) leads(g *group) bool { return g.Leader() == a.c.Node }

// InitialMembers returns the IDs of the cluster's initial members. It returns nil if this node joined later and has not
// learned them yet.
func (a *Controller) InitialMembers() []wire.NodeID {
	switch {
	case !a.c.Join:
		return slices.Clone(a.c.Nodes)
	case a.registry == nil:
		return nil
	}
	ids, _ := paxos.ParseAuxiliary(a.registry.InitialMembers())
	return ids
}

// MembersChanged schedules a new check of the identity of each peer that has become a member or a voter. was is nil when
// a group starts.
func (a *Controller) MembersChanged(was, now *replica.Members) {
	a.changes.Inc()
	a.warnIfGrown(now.Newest())
	if was == nil || a.registry == nil {
		return
	}
	for _, id := range now.Senders {
		if !was.Hears(id) || slices.Contains(now.Voters, id) && !slices.Contains(was.Voters, id) {
			a.registry.JudgeAgain(id)
			a.schedule.notify()
		}
	}
}

// CheckNew returns the reason why a node that presents identity s cannot become a member, or nil if there is none.
func (a *Controller) CheckNew(id wire.NodeID, s transport.Standing) error {
	return a.registry.CheckNew(id, s)
}
