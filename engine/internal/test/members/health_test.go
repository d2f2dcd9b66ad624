package members

import (
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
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
	review(emptied(c, 3), datadir.RepairedVotes)
	if found := rig.Parts(resume(c, c.Halt(1))).Checkup.Repairs.Found(); found != nil {
		t.Errorf("an intact node reports %v", found)
	}
}
