package members

import (
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
)

// A node that recovers by itself hides a failing disk, unless it reports that until the operator has seen it.
func TestRepairsOutlastRestarts(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	c.AwaitUUID()
	c.Propose("a")
	c.Equal(1)
	review := func(cfg engine.Config, pattern string) {
		awaitRecovered(c, resume(c, cfg))
		cfg = c.Halt(3)
		cfg.Rejoin = false
		n := resume(c, cfg)
		if r := rig.Parts(n).Checkup.Report(); len(r.Repairs) != 1 {
			t.Fatalf("the health report has the repairs %v", r.Repairs)
		}
		c.ReviewRepair(n, pattern)
	}
	review(corrupted(c, 3), "wal/*.lost")
	review(emptied(c, 3), recovery.RepairedVotes)
	if found := rig.Parts(resume(c, c.Halt(1))).Checkup.Repairs.Found(); found != nil {
		t.Errorf("an intact node reports %v", found)
	}
}

// The status command cannot tell from the members alone which nodes may stop, or whether one can recover.
func TestHealthHasQuorums(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} })
	r := rig.Parts(c.Nodes[1]).Checkup.Report()
	if fmt.Sprint(r.Quorums) != "[{[1 2 3] 3}]" || !r.NeedsAll {
		t.Errorf("got quorums %v, and NeedsAll %v", r.Quorums, r.NeedsAll)
	}
}
