package operate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
)

// leads returns the number of groups that a node claims to lead.
func leads(g *engine.GroupsStatus) (n int) {
	for _, leader := range g.Leaders {
		if leader == g.Node {
			n++
		}
	}
	return n
}

// leaderless returns the groups that have no leader. A group has a leader if a reachable node claims to lead it, or
// reports that an unreachable node does.
func leaderless(members []admin.Replica) (none []wire.GroupID) {
	led, count := map[int]bool{}, 0
	unreachable := func(id wire.NodeID) bool {
		return slices.ContainsFunc(members, func(m admin.Replica) bool { return m.Node == id && m.Err != nil })
	}
	for _, m := range members {
		if m.Err != nil || m.Groups == nil {
			continue
		}
		count = max(count, len(m.Groups.Leaders))
		for g, leader := range m.Groups.Leaders {
			if leader == m.Node || leader != 0 && unreachable(leader) {
				led[g] = true
			}
		}
	}
	for g := range count {
		if !led[g] {
			none = append(none, wire.GroupID(g+1))
		}
	}
	return none
}

// summarizeGroups combines the members' reports about their groups. It returns nil if the cluster has a single group.
func summarizeGroups(members []admin.Replica) *statusGroups {
	s := &statusGroups{Leaderless: leaderless(members)}
	var most []engine.GroupsMembers // from the node that sees the fewest distinct memberships; the others may lag
	for _, m := range members {
		if m.Err != nil || m.Groups == nil {
			continue
		}
		s.Count = max(s.Count, len(m.Groups.Leaders))
		if most == nil || len(m.Groups.Members) < len(most) {
			most = m.Groups.Members
		}
	}
	if s.Count == 0 {
		return nil
	}
	for _, m := range members {
		if m.Err == nil && m.Status.Groups > 0 && m.Status.Groups < s.Count {
			s.Fewer = append(s.Fewer, m.Node)
		}
	}
	s.Unfinished = unfinished(most)
	return s
}

// unfinished returns the groups whose membership differs from the most common one.
func unfinished(all []engine.GroupsMembers) (groups []wire.GroupID) {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b engine.GroupsMembers) int { return len(b.Groups) - len(a.Groups) })
	for _, m := range all[min(1, len(all)):] {
		groups = append(groups, m.Groups...)
	}
	slices.Sort(groups)
	return groups
}

func (g *statusGroups) text() string {
	switch n := len(g.Leaderless); {
	case n == g.Count:
		return fmt.Sprintf("%d groups, none has a leader", g.Count)
	case n > 0:
		return fmt.Sprintf("%d of %d groups have no leader", n, g.Count)
	}
	return fmt.Sprintf("%d groups, each with a leader", g.Count)
}

// groupFindings returns the problems that affect only some of the groups.
func (s *StatusAnswer) groupFindings() (all []finding) {
	g := s.Groups
	if g == nil {
		return nil
	}
	if n := len(g.Leaderless); n > 0 && s.Leader != 0 {
		all = append(all, finding{What: fmt.Sprintf("%s without a leader: their keys cannot be written",
			groupList(g.Leaderless)),
			Do: "check again in a second: an election may be in progress. If there is still no leader, fix the " +
				"problems listed below"})
	}
	for _, id := range g.Fewer {
		all = append(all, finding{Node: id,
			What: fmt.Sprintf("node %d was bootstrapped with fewer groups than the others, and does not vote in the rest", id),
			Do: fmt.Sprintf("replace it with a new node with --groups %d: 'paxbench members add', then 'remove'",
				g.Count)})
	}
	if len(g.Unfinished) > 0 {
		all = append(all, finding{What: fmt.Sprintf("%s configured with different members than the rest: a membership "+
			"change has not reached all groups", groupList(g.Unfinished)),
			Do: "run the same 'paxbench members add', 'remove' or 'move' again to continue it"})
	}
	return all
}

// groupList returns the start of a sentence about the given groups, such as "groups 2, 5 are". It lists at most five
// IDs.
func groupList(ids []wire.GroupID) string {
	const most = 5
	var parts []string
	for _, id := range ids[:min(len(ids), most)] {
		parts = append(parts, fmt.Sprint(id))
	}
	text := strings.Join(parts, ", ")
	if len(ids) == 1 {
		return "group " + text + " is"
	}
	if more := len(ids) - most; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return "groups " + text + " are"
}
