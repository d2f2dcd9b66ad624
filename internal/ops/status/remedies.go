package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// This file turns what the nodes report into the cases of package remedy.

// situation returns the role of node id, according to the nodes that answer.
func (s *Status) situation(id wire.NodeID) remedy.Situation {
	at := remedy.Situation{Node: id, Whole: true, ReadReplica: s.isReadReplica(id)}
	for _, m := range s.Members {
		at.Members = append(at.Members, m.Node)
		if !m.Answers || m.foreign {
			continue
		}
		// A node that recovers shows small quorums only here. A higher number is from an earlier configuration.
		at.NeedsAll = at.NeedsAll || m.Status.HealQuorum == len(s.Members)
		if m.report != nil {
			at.Changed = at.Changed || m.report.Changed
			at.NeedsAll = at.NeedsAll || m.report.NeedsAll && m.Status.Suspect == "" && !m.waits()
		}
	}
	return at
}

// remedy completes case c with what the cluster allows, and returns its remedy.
func (s *Status) remedy(c remedy.Case) remedy.Remedy {
	c.FixedMembers = !s.changeable()
	c.Replacement = s.replacement(c.Node)
	return remedy.For(c)
}

func advice(r remedy.Remedy) string { return strings.Join(r.Brief(), "\n") }

// discardRemedy returns advice for a running node whose data is unusable.
func (s *Status) discardRemedy(id wire.NodeID) string {
	return advice(s.remedy(remedy.Case{Cause: remedy.WrongData, Situation: s.situation(id)}))
}

// supportsLess reports whether the build of node a supports a lower level or state machine version than that of node b.
func supportsLess(a, b *Member) bool {
	return a.Status.LevelSupported < b.Status.LevelSupported ||
		a.Status.StateMachineVersionSupported < b.Status.StateMachineVersionSupported
}

func upgradeRemedy(id wire.NodeID) string {
	return fmt.Sprintf("node %d runs the older build: %s", id, remedy.For(remedy.Case{Cause: remedy.OldBuild}))
}

// downRemedy returns advice for a node that does not answer.
func (s *Status) downRemedy(m *Member) string {
	if m.outdated {
		return upgradeRemedy(m.Node)
	}
	if m.refuses {
		return "the node is running but refuses this connection"
	}
	r := s.remedy(remedy.Case{Cause: remedy.Down, Situation: s.situation(m.Node)})
	if s.Leader == 0 { // the other steps need a working cluster
		return r.First()
	}
	return advice(r)
}

// recoveryRemedy returns advice for a node that recovers in any group, or "" if it does not.
func (s *Status) recoveryRemedy(m *Member) string {
	st := m.recovery()
	var waiting []wire.NodeID
	for _, peer := range s.Members {
		switch p := peer.recovery(); {
		case peer.Node == m.Node:
		case p.Suspect && !p.TornTail:
			st.DamagedPeers++
		case peer.waits() && s.allAnswer(): // a copy or an empty directory may wait for this node in turn
			waiting = append(waiting, peer.Node)
			st.DamagedPeers++
		case m.awaitsVoter(peer.Node):
			st.PendingPeers++
		}
	}
	c := st.Case(s.situation(m.Node))
	c.NeedsPeers = m.report != nil && m.report.NeedsPeers
	c.PartlyAdded = s.partlyAdded(m.Node)
	c.AllAnswer = s.allAnswer()
	if r := s.remedy(c); len(waiting) > 0 && r.Has(remedy.Refound) {
		return fmt.Sprintf("first follow the advice for node %d, whose answer may end this recovery\n%s", waiting[0], advice(r))
	}
	return advice(s.remedy(c))
}

func (s *Status) allAnswer() bool {
	return !slices.ContainsFunc(s.Members, func(m Member) bool { return !m.Answers })
}

// partlyAdded reports whether the leader knows node id as a voter of only some groups, and no change is in progress.
func (s *Status) partlyAdded(id wire.NodeID) bool {
	i := slices.IndexFunc(s.Members, func(m Member) bool { return m.Node == s.Leader && m.report != nil })
	if i < 0 {
		return false
	}
	r := s.Members[i].report
	if slices.ContainsFunc(r.Groups, func(g adminapi.Group) bool { return g.Changing }) {
		return false
	}
	votes := func(q adminapi.Quorum) bool { return slices.Contains(q.Voters, id) }
	lacks := func(q adminapi.Quorum) bool { return !votes(q) }
	return slices.ContainsFunc(r.Quorums, votes) && slices.ContainsFunc(r.Quorums, lacks)
}

// awaitsVoter reports whether m knows of the addition of the given voter, and that change is not in force in group 1 yet.
func (m *Member) awaitsVoter(id wire.NodeID) bool {
	if m.report == nil || len(m.report.Quorums) < 2 {
		return false
	}
	inForce, next := m.report.Quorums[0].Voters, m.report.Quorums[1].Voters
	return !slices.Contains(inForce, id) && slices.Contains(next, id)
}

// recovery returns what a node reports about its recovery.
func (m *Member) recovery() remedy.Status {
	if !m.Answers || m.foreign {
		return remedy.Status{}
	}
	st := remedy.Status{Suspect: m.Status.Suspect != "", TornTail: m.Status.TornTail, HealQuorum: m.Status.HealQuorum}
	if m.report != nil {
		st.Verdict = m.report.Verdict
	}
	if !st.Suspect && m.groups != nil {
		st.Suspect = m.groups.Suspect > 0
		st.TornTail = m.groups.TornTail > 0
	}
	return st
}
