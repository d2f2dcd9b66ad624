package diagnose

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// TestStuckDuringAnAddition damages three of five voters just as a sixth is added. The new voter's answer counts only once the
// change is in force. Until then, an operator who is told to wait would wait for ever.
func TestStuckDuringAnAddition(t *testing.T) {
	five := health.Quorum{Voters: []wire.NodeID{1, 2, 3, 4, 5}, Needed: 3}
	six := health.Quorum{Voters: []wire.NodeID{1, 2, 3, 4, 5, 6}, Needed: 4}
	for stuck, quorums := range map[bool]health.Quorums{true: {five, six}, false: {six}} {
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
