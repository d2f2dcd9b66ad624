package adminapi

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Unfinished is a membership change that only some groups have made.
type Unfinished struct {
	Change  string `json:"change"`  // as FormatChange returns it
	Lacking int    `json:"lacking"` // the number of groups that have yet to make it
	// Group is the group to which the next command must be limited, because others would refuse it. It is 0 if there is none.
	Group wire.GroupID `json:"group,omitempty"`
}

// UnfinishedChanges returns, for each node on which the groups disagree, the next change that brings them into line. groups
// holds the newest configuration of each, starting with group 1.
func UnfinishedChanges(groups []wire.Membership) (all []Unfinished) {
	var ids []wire.NodeID
	for i := range groups {
		for _, m := range groups[i].All() {
			if !slices.Contains(ids, m.Node) {
				ids = append(ids, m.Node)
			}
		}
	}
	slices.Sort(ids)
	for _, id := range ids {
		if u := rolesOf(id, groups).next(); u.Lacking > 0 {
			all = append(all, u)
		}
	}
	return all
}

// roles counts the groups by what they hold about one node.
type roles struct {
	node                              wire.Member // with its address in the first group that has it
	voter, replica, removed, notAdded int
	elsewhere                         int          // groups that have the node at another address
	firstNotAdded                     wire.GroupID // or 0
}

func rolesOf(id wire.NodeID, groups []wire.Membership) (r roles) {
	for i := range groups {
		g := &groups[i]
		switch {
		case g.Has(id):
			r.voter++
		case g.HasReadReplica(id):
			r.replica++
		case g.Used(id):
			r.removed++
		default:
			if r.notAdded == 0 {
				r.firstNotAdded = wire.GroupID(i + 1)
			}
			r.notAdded++
		}
		for _, m := range g.All() {
			switch {
			case m.Node != id:
			case r.node.Node == 0:
				r.node = m
			case m != r.node:
				r.elsewhere++
			}
		}
	}
	return r
}

// next returns the change that the node needs first. Its field Lacking is 0 if there is none.
func (r roles) next() Unfinished {
	add := FormatChange(ChangeMembers{Add: r.node, ReadReplica: r.replica > 0})
	switch {
	case r.removed > 0: // an ID is never used again, so there is no way back
		return Unfinished{Change: FormatChange(ChangeMembers{Remove: r.node.Node}), Lacking: r.voter + r.replica}
	case r.notAdded > 0 && (r.voter > 0 && r.replica > 0 || r.elsewhere > 0):
		return Unfinished{Change: add, Lacking: r.notAdded, Group: r.firstNotAdded}
	case r.notAdded > 0:
		return Unfinished{Change: add, Lacking: r.notAdded}
	case r.voter > 0 && r.replica > 0:
		return Unfinished{Change: FormatChange(ChangeMembers{Promote: r.node.Node}), Lacking: r.replica}
	}
	return Unfinished{Change: FormatChange(ChangeMembers{Move: r.node}), Lacking: r.elsewhere}
}
