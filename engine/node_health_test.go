package engine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/paxos"
)

// reviewRepair checks that a node reports one repair, which has left the given files, and only until they are deleted.
func (c *cluster) reviewRepair(n *Node, pattern string) {
	c.T.Helper()
	counts := func(want float64) func() bool {
		return func() bool {
			return slices.ContainsFunc(n.Measurements(), func(m Measurement) bool {
				return m.Name == "repairs_unreviewed" && m.Value == want
			})
		}
	}
	eventually(c.T, "the metric counts the repair", counts(1))
	pattern = filepath.Join(n.c.Dir, pattern)
	if found := n.repairs.Found(); found[0].Files != pattern {
		c.T.Fatalf("got %v, want the files %s", found, pattern)
	}
	files, err := filepath.Glob(pattern)
	for _, file := range files {
		err = errors.Join(err, os.RemoveAll(file))
	}
	c.must(err)
	eventually(c.T, "the metric has dropped the repair", counts(0))
}

// A node that recovers by itself hides a failing disk, unless it reports that until the operator has seen it.
func TestRepairsOutlastRestarts(t *testing.T) {
	c := newCluster(t, 3, true, nil)
	c.awaitUUID()
	c.propose("a")
	c.equal(1)
	review := func(cfg Config, pattern string) {
		c.awaitRecovered(c.resume(cfg))
		cfg = c.halt(3)
		cfg.Rejoin = false
		n := c.resume(cfg)
		if r := n.checkup.Report(); len(r.Repairs) != 1 {
			t.Fatalf("the health report has the repairs %v", r.Repairs)
		}
		c.reviewRepair(n, pattern)
	}
	review(c.corrupted(3), "wal/*.lost")
	review(c.emptied(3), recovery.RepairedVotes)
	if found := c.resume(c.halt(1)).repairs.Found(); found != nil {
		t.Errorf("an intact node reports %v", found)
	}
}

// The status command cannot tell from the members alone which nodes may stop, or whether one can recover.
func TestHealthHasQuorums(t *testing.T) {
	c := newCluster(t, 3, true, func(c *Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} })
	r := c.Nodes[1].checkup.Report()
	if fmt.Sprint(r.Quorums) != "[{[1 2 3] 3}]" || !r.NeedsAll {
		t.Errorf("got quorums %v, and NeedsAll %v", r.Quorums, r.NeedsAll)
	}
}
