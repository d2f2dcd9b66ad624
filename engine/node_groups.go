package engine

import (
	"cmp"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// GroupsStatus summarizes all groups of a node. It is the JSON response to the "groups" admin operation; fields are
// never removed.
type GroupsStatus struct {
	Node    wire.NodeID   `json:"node"`
	Leaders []wire.NodeID `json:"leaders"` // each group's leader, starting with group 1; 0 if unknown

	// The number of groups in each abnormal state. See Status for the states; Suspect means recovering.
	Suspect         int `json:"suspect,omitempty"`
	TornTail        int `json:"torn_tail,omitempty"`
	Removed         int `json:"removed,omitempty"`
	SnapshotFailing int `json:"snapshot_failing,omitempty"`
	LogFull         int `json:"log_full,omitempty"`

	Lag      wire.Slot    `json:"lag,omitempty"` // the largest lag of any group, in chosen but unapplied slots
	LagGroup wire.GroupID `json:"lag_group,omitempty"`

	Members []GroupsMembers `json:"members"` // more than one entry while a change is applied group by group
}

// GroupsMembers is a configuration and the list of groups that use it.
type GroupsMembers struct {
	Members      map[wire.NodeID]string `json:"members"`
	ReadReplicas map[wire.NodeID]string `json:"read_replicas,omitempty"`
	Groups       []wire.GroupID         `json:"groups"`
}

// unfinishedChanges returns the membership changes that only some groups have made. It returns nil if this node has left a
// group or has yet to join one, because it does not follow that group's changes.
func (n *Node) unfinishedChanges() []adminapi.Unfinished {
	var configs []wire.Membership
	for _, g := range n.groups {
		m := *g.loop.Members().Newest()
		if g.loop.Status().Removed || !m.Has(n.c.Node) && !m.HasReadReplica(n.c.Node) {
			return nil
		}
		m.Members = g.withAddrs(m.Members)
		m.ReadReplicas = g.withAddrs(m.ReadReplicas)
		configs = append(configs, m)
	}
	return adminapi.UnfinishedChanges(configs)
}

// withAddrs returns a copy of members with the addresses that [Group.Members] shows.
func (g *Group) withAddrs(members []wire.Member) (list []wire.Member) {
	for _, m := range members {
		list = append(list, wire.Member{Node: m.Node, Addr: cmp.Or(g.addr(m.Node), m.Addr)})
	}
	return list
}

// groupsStatus returns the node's GroupsStatus without waiting for any state machine.
func (n *Node) groupsStatus() GroupsStatus {
	all := GroupsStatus{Node: n.c.Node}
	count := func(to *int, is bool) {
		if is {
			*to++
		}
	}
	for _, g := range n.groups {
		s := g.statusNow(nil, "")
		all.Leaders = append(all.Leaders, s.Leader)
		count(&all.Suspect, s.Suspect != "")
		count(&all.TornTail, s.TornTail)
		count(&all.Removed, s.Removed)
		count(&all.SnapshotFailing, s.SnapshotError != "")
		count(&all.LogFull, s.LogFull)
		if lag := s.lag(); lag > all.Lag {
			all.Lag, all.LagGroup = lag, g.id
		}
		configs := g.Members()
		now := configs[len(configs)-1]
		i := slices.IndexFunc(all.Members, func(m GroupsMembers) bool {
			return maps.Equal(m.Members, now.Members) && maps.Equal(m.ReadReplicas, now.ReadReplicas)
		})
		if i < 0 {
			i = len(all.Members)
			all.Members = append(all.Members, GroupsMembers{Members: now.Members, ReadReplicas: now.ReadReplicas})
		}
		all.Members[i].Groups = append(all.Members[i].Groups, g.id)
	}
	return all
}
