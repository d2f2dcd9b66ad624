package status

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// TestStuckDuringAnAddition damages three of five voters just as a sixth is added. The new voter's answer counts only once the
// change is in force. Until then, an operator who is told to wait would wait for ever.
func TestStuckDuringAnAddition(t *testing.T) {
	five := adminapi.Quorum{Voters: []wire.NodeID{1, 2, 3, 4, 5}, Needed: 3}
	six := adminapi.Quorum{Voters: []wire.NodeID{1, 2, 3, 4, 5, 6}, Needed: 4}
	for stuck, quorums := range map[bool]adminapi.Quorums{true: {five, six}, false: {six}} {
		s := healthyAnswers(6, func(m []admin.Replica, _ []*inspected, _ *inspection) {
			for i := range 3 {
				m[i].Status.Suspect = "its log is damaged"
				m[i].Status.HealQuorum = 3
			}
		})
		s.Members[0].report.Quorums = quorums
		if advice := s.recoveryRemedy(&s.Members[0]); strings.Contains(advice, "refound") != stuck {
			t.Errorf("with the quorums %v, the advice is: %s", quorums, advice)
		}
	}
}

// TestOnlyStepsThatCanWork checks that the advice for a damaged node follows what the nodes report. Each of these steps would
// otherwise be offered where it has no effect, or be missing where nothing else helps.
func TestOnlyStepsThatCanWork(t *testing.T) {
	for _, c := range []struct {
		step    string
		damaged int
		change  func(*Status)
		after   bool // whether the step is offered after the change, and not before it
	}{
		{"--accept-torn-tail", 2, func(s *Status) { s.Members[2].report.NeedsPeers = true }, false},
		{"--accept-torn-tail", 1, func(s *Status) {
			s.Members[1].Status.Suspect = "its data directory is a copy"
			s.Members[1].Status.TornTail = true
			s.Members[1].report.Waits = "2 other members must confirm it"
		}, true},
		{"--accept-torn-tail", 1, func(s *Status) {
			s.Members[1].report.Waits = "this node's data directory is empty, but the cluster has data"
		}, true},
		{"first follow the advice for node 2", 1, func(s *Status) {
			s.Members[1].Status.Suspect = "its last write is unfinished"
			s.Members[1].Status.TornTail = true
			s.Members[1].report.Waits = "the disk is full"
		}, true},
		{"this has no effect if", 2, func(s *Status) { s.Members[2].report.NeedsPeers = true }, false},
		{"start the members", 1, func(s *Status) { s.Members[1].Answers = false }, true},
		{"members remove 3", 1, func(s *Status) {
			s.Members[0].report.Quorums = adminapi.Quorums{{Voters: []wire.NodeID{1, 2, 3}}, {Voters: []wire.NodeID{1, 2}}}
		}, true},
	} {
		s := healthyAnswers(3, func(m []admin.Replica, _ []*inspected, _ *inspection) {
			for i := range c.damaged {
				m[2-i].Status.Suspect = "its log is damaged"
				m[2-i].Status.HealQuorum = 2
			}
		})
		before := s.recoveryRemedy(&s.Members[2])
		c.change(s)
		after := s.recoveryRemedy(&s.Members[2])
		if strings.Contains(before, c.step) == c.after || strings.Contains(after, c.step) != c.after {
			t.Errorf("%s: the advice was\n%s\nand is\n%s", c.step, before, after)
		}
	}
}

// TestJoinerAtAddressOfDeadMember checks that status does not tell the operator to wait for a node that cannot be added
// until its predecessor is removed.
func TestJoinerAtAddressOfDeadMember(t *testing.T) {
	s := healthyAnswers(3, func([]admin.Replica, []*inspected, *inspection) {})
	for _, answers := range []bool{true, false} {
		s.Members[2].Answers = answers
		advice := s.joinerRemedy(adminapi.Joiner{Node: 4, Addr: s.Members[2].Addr})
		if strings.Contains(advice, "members remove 3") == answers {
			t.Errorf("node 3 answers: %v; the advice is: %s", answers, advice)
		}
	}
}
