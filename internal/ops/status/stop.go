package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/wire"
)

// CheckStop returns the reason why node id must not be stopped now, or nil if it may be. It asks only whether the node
// would start again, and whether a quorum remains. Other findings don't count, because their remedy may be a restart.
func (s *Status) CheckStop(id wire.NodeID) error {
	m := s.member(id)
	if m == nil && admin.VotesOutsideGroup1(s.surveyed, id) {
		return fmt.Errorf("do not stop node %d yet: it votes in some groups but not in group 1, so it cannot be checked; "+
			"add it to all groups or remove it from all, with 'paxbench members'", id)
	}
	if m == nil {
		return fmt.Errorf("the cluster has no node %d", id)
	}
	why := s.whyNoRestart(m)
	if why == "" && s.mayBeVoting(m) {
		why = s.whyNoQuorum(m)
	}
	if why != "" {
		return fmt.Errorf("do not stop node %d yet: %s", id, render.WithoutPackages(why))
	}
	return nil
}

// member returns the member or read replica with the given ID, or nil.
func (s *Status) member(id wire.NodeID) *Member {
	all := s.all()
	if i := slices.IndexFunc(all, func(m Member) bool { return m.Node == id }); i >= 0 {
		return &all[i]
	}
	return nil
}

// whyNoRestart returns why a node would not come back after a stop, or "" if no reason is known.
func (s *Status) whyNoRestart(m *Member) string {
	if !m.Answers {
		return ""
	}
	switch c := m.Status.Certificate; {
	case m.report != nil && m.report.Unsaved:
		return "files of its store are gone, and it has yet to save its state"
	case c == nil:
	case c.Refused != "":
		return "it would not start with its renewed certificate: " + c.Refused
	case c.Problem != "":
		return "it would not start with its certificate: " + c.Problem
	case len(s.distrusting(c.Chain)) > 0:
		return "it could not connect again: its certificate is not trusted by " + strings.Join(s.distrusting(c.Chain), ", ")
	}
	return ""
}

// mayBeVoting reports whether any quorum may depend on a node now. If none does, stopping the node takes nothing away.
func (s *Status) mayBeVoting(m *Member) bool {
	switch {
	case !m.Answers:
		return !s.isDown(m)
	case m.foreign, m.waits(), m.Status.Waiting != "":
		return false
	case m.groups != nil:
		return m.groups.Suspect < len(m.groups.Leaders)
	}
	return m.Status.Suspect == ""
}

// isDown reports whether a node that does not answer is known to take no part. It may only be cut off from this machine.
func (s *Status) isDown(m *Member) bool {
	missed := false
	for _, peer := range s.inspectedNodes() {
		l, known := peer.link(m.Node)
		if known && l.Error == "" {
			return false
		}
		missed = missed || known
	}
	silent := 0 // these members may form a quorum on the other side of a partition
	for _, peer := range s.Members {
		if !peer.Answers && !s.isAbsent(peer.Node) {
			silent++
		}
	}
	return missed && !m.refuses && (s.isAbsent(m.Node) || silent < s.needed())
}

// isAbsent reports whether a peer has found that no process listens at a node's address. This machine's own attempt does
// not count, because the cluster's names and addresses may mean nothing here.
func (s *Status) isAbsent(id wire.NodeID) bool {
	return slices.ContainsFunc(s.inspectedNodes(), func(peer Member) bool {
		l, _ := peer.link(id)
		return l.Absent
	})
}

// whyNoQuorum returns why some group would lack a quorum without node m, or "" if every group keeps one.
func (s *Status) whyNoQuorum(m *Member) string {
	quorums := s.quorums()
	for _, q := range quorums {
		if !slices.Contains(q.Voters, m.Node) {
			continue
		}
		needed := q.Needed
		if len(quorums) == 1 && len(q.Voters) <= smallCluster && m.Answers {
			needed = len(q.Voters) - 1 // such a cluster can never spare a member, so waiting would not help
		}
		able, problems := s.ableVoters(q.Voters, m.Node)
		if len(able) >= needed {
			if needed == 0 || canElect(able, needed) {
				continue
			}
			problems = append(problems, "no remaining node that can lead is connected with enough others")
		}
		what := fmt.Sprintf("the other members do not form a quorum, which takes %d of %s", q.Needed, admin.NodeList(q.Voters))
		return strings.Join(append([]string{what}, problems...), "; ")
	}
	return ""
}

// quorums returns every configuration that a group has or is changing to.
func (s *Status) quorums() (all adminapi.Quorums) {
	surveyed := adminapi.Quorum{Needed: s.needed()}
	for _, m := range s.Members {
		surveyed.Voters = append(surveyed.Voters, m.Node)
	}
	all.Add(surveyed)
	for _, m := range s.inspectedNodes() {
		leads := m.Node == s.Leader || m.Leads > 0
		if !leads && s.whyUnable(&m) != "" { // its configurations may be long outdated
			continue
		}
		for _, q := range m.report.Quorums {
			all.Add(q)
		}
	}
	return all
}

// ableVoters returns the voters, other than the one to be stopped, that a quorum can rely on. It says why it omits the rest.
func (s *Status) ableVoters(voters []wire.NodeID, stopped wire.NodeID) (able []*Member, problems []string) {
	for _, id := range voters {
		m := s.member(id)
		switch why := s.whyUnable(m); {
		case id == stopped:
		case why == "":
			able = append(able, m)
		default:
			problems = append(problems, fmt.Sprintf("node %d %s", id, why))
		}
	}
	return able, problems
}

// whyUnable returns why a quorum cannot rely on a node in every group, or "" if it can. m is nil for an unknown node.
func (s *Status) whyUnable(m *Member) string {
	switch {
	case m == nil, m.reportErr != nil:
		return "could not be checked"
	case !m.Answers:
		return "does not answer"
	case m.foreign:
		return "belongs to another cluster"
	case m.recovery().Suspect, m.waits(), m.Status.Waiting != "", m.Status.WriteNanos > int64(writeHung):
		return "does not vote"
	case s.Groups != nil && slices.Contains(s.Groups.Fewer, m.Node):
		return "lacks some groups"
	case m.Status.LogFull, m.groups != nil && m.groups.LogFull > 0:
		return "has a full log"
	case m.Status.Busy != "", m.report != nil && busyGroup(m) != "":
		return "has a state machine that hangs"
	case m.report != nil && m.report.NotReady != "":
		return "is not ready: " + m.report.NotReady
	case m.lags():
		return "has not caught up"
	}
	return ""
}

// canElect reports whether one of the nodes can lead, and is connected in both directions with a quorum of them.
func canElect(nodes []*Member, needed int) bool {
	return slices.ContainsFunc(nodes, func(leader *Member) bool {
		votes := 0
		for _, m := range nodes {
			if m == leader || linkBetween(leader, m).Error == "" && linkBetween(m, leader).Error == "" {
				votes++
			}
		}
		return votes >= needed && !leader.auxiliary
	})
}
