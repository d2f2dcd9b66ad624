package status

import (
	"fmt"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/internal/adminapi"
)

// joinerFindings names each node that is waiting to be added or promoted.
func (s *Status) joinerFindings() (all []Finding) {
	if s.seen == nil {
		return nil
	}
	for _, addr := range slices.Sorted(maps.Keys(s.seen.nodes)) {
		n := s.seen.nodes[addr]
		if n.report == nil || n.Foreign(s.seen.uuid) {
			continue
		}
		for _, j := range n.report.Joining {
			votes := slices.ContainsFunc(s.Members, func(m Member) bool { return m.Node == j.Node })
			if votes || concerns(all, j.Node) {
				continue
			}
			all = append(all, Finding{Node: j.Node,
				What: fmt.Sprintf("node %d at %s is waiting to join: %s", j.Node, j.Addr, j.Reason),
				Do:   s.joinerRemedy(j)})
		}
	}
	return all
}

// joinerRemedy returns advice for a node that is waiting to join.
func (s *Status) joinerRemedy(j adminapi.Joiner) string {
	for _, m := range s.all() {
		if m.Addr == j.Addr && m.Node != j.Node && !m.Answers {
			return fmt.Sprintf("it has the address of node %d. If that node is permanently lost, remove node %[1]d first:\n"+
				"paxbench members remove %[1]d %s", m.Node, s.targetFlags())
		}
	}
	return fmt.Sprintf("wait if it is catching up. Otherwise correct the network or its flags, or cancel it for "+
		"good with 'members remove %d'", j.Node)
}

// onlyJoiners reports whether none of the nodes that answer knows a member. Status.Members then holds only those nodes and
// their contacts, and there may be no cluster at all.
func (s *Status) onlyJoiners() bool {
	knows := func(m Member) bool { return m.Answers && (m.report == nil || !m.report.NoMembers) }
	return s.Leader == 0 && len(s.inspectedNodes()) > 0 && !slices.ContainsFunc(s.all(), knows)
}

// onlyJoinersFinding says what each node is waiting for.
func (s *Status) onlyJoinersFinding() Finding {
	what := "no member answers, only nodes that are waiting to join"
	for _, m := range s.inspectedNodes() {
		what += fmt.Sprintf("\nnode %d: %s", m.Node, m.report.NotReady)
	}
	return Finding{What: what, Do: "if the cluster exists, start its members on their data directories, and list them in " +
		"--targets and --join-via. For a new cluster, start the first node with --start alone, and see its log"}
}

// mayLackMembers reports whether the node may have lost the log from which it knows the members. Another finding says so,
// and its view of them is no evidence of a further problem.
func (m *Member) mayLackMembers() bool { return m.waits() || m.recovery().Suspect }

// recoveryProgress says how far a recovering node has got. Its count means nothing until it knows the present members.
func (s *Status) recoveryProgress(m *Member) string {
	if slices.ContainsFunc(s.inspectedNodes(), func(peer Member) bool { return peer.knowsLaterMembers(m) }) {
		return "it has yet to learn the present members"
	}
	return fmt.Sprintf("%d of %d required nodes have responded", m.Status.Healing, m.Status.HealQuorum)
}

// knowsLaterMembers reports whether m knows a membership change of group 1 that other lacks.
func (m *Member) knowsLaterMembers(other *Member) bool {
	for _, n := range []*Member{m, other} {
		if n.report == nil || len(n.report.Groups) == 0 {
			return false
		}
	}
	return m.report.Groups[0].Members > other.report.Groups[0].Members
}
