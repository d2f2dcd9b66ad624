package status

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/ops/admin"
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
// names a leader that is unreachable or was not asked.
func leaderless(members []admin.Replica) (none []wire.GroupID) {
	led, count := map[int]bool{}, 0
	noAnswer := func(id wire.NodeID) bool {
		return admin.VotesOutsideGroup1(members, id) ||
			slices.ContainsFunc(members, func(m admin.Replica) bool { return m.Node == id && m.Err != nil })
	}
	for _, m := range members {
		if m.Err != nil || m.Groups == nil {
			continue
		}
		count = max(count, len(m.Groups.Leaders))
		for g, leader := range m.Groups.Leaders {
			if leader == m.Node || leader != 0 && noAnswer(leader) {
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

// ledFromOutside reports whether a member names a leader that the survey has not asked.
func ledFromOutside(members []admin.Replica) bool {
	outside := func(id wire.NodeID) bool { return admin.VotesOutsideGroup1(members, id) }
	return slices.ContainsFunc(members, func(m admin.Replica) bool {
		return m.Groups != nil && slices.ContainsFunc(m.Groups.Leaders, outside)
	})
}

// summarizeGroups combines the members' reports about their groups. It returns nil if the cluster has a single group.
func summarizeGroups(members []admin.Replica) *Groups {
	s := &Groups{Leaderless: leaderless(members)}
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
	s.Unfinished = admin.Unfinished(most)
	return s
}

func (g *Groups) text() string {
	switch n := len(g.Leaderless); {
	case n == g.Count:
		return fmt.Sprintf("%d groups, none has a leader", g.Count)
	case n > 0:
		return fmt.Sprintf("%d of %d groups have no leader", n, g.Count)
	}
	return fmt.Sprintf("%d groups, each with a leader", g.Count)
}

// groupFindings returns the problems that affect only some of the groups.
func (s *Status) groupFindings() (all []Finding) {
	g := s.Groups
	if g == nil {
		return nil
	}
	if n := len(g.Leaderless); n > 0 && s.Leader != 0 {
		all = append(all, Finding{What: fmt.Sprintf("%s without a leader: their keys cannot be written",
			admin.GroupList(g.Leaderless)),
			Do: "check again in a second: an election may be in progress. If there is still no leader, fix the " +
				"problems listed below"})
	}
	for _, id := range g.Fewer {
		all = append(all, Finding{Node: id,
			What: fmt.Sprintf("node %d was bootstrapped with fewer groups than the others, and does not vote in the rest", id),
			Do: fmt.Sprintf("replace it with a new node with --groups %d: 'paxbench members add', then 'remove'",
				g.Count)})
	}
	return append(all, s.unfinishedFindings()...)
}
