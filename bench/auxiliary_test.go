package bench

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// auxiliaryRun runs three processes with node 3 as an auxiliary node. It returns the result and node 3's entry in it.
func auxiliaryRun(t *testing.T, c Config) (*result.Result, *result.Node) {
	t.Helper()
	c.Engine.Auxiliary = "3"
	r, err := Run(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	if s := &r.Safety; s.Verdict != result.OK || s.Lost != 0 || s.Duplicated != 0 || s.Acked == 0 || s.Replicas != 2 {
		t.Fatalf("safety: %+v", s)
	}
	n := &r.Nodes[2]
	if !n.Auxiliary || n.Commands != 0 || n.Snapshots != 0 || n.Elections != 0 || r.Nodes[0].Auxiliary {
		t.Errorf("nodes: %+v", r.Nodes)
	}
	if r.Config.Extra["auxiliary"] != "3" ||
		!strings.Contains(strings.Join(r.Validity.Notes, "\n"), "node 3 is an auxiliary node") {
		t.Errorf("the report does not mention the auxiliary node: %+v, %q", r.Config.Extra, r.Validity.Notes)
	}
	return r, n
}

// TestRunAuxiliary checks that an auxiliary node keeps no state and rarely writes to disk while both main nodes are up.
func TestRunAuxiliary(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.Load.Duration = 2 * time.Second
	r, n := auxiliaryRun(t, c)
	// Allow some fsyncs: on a slow machine a main node may briefly appear dead, and the auxiliary node then votes.
	if main := r.Nodes[0].Fsyncs; main < 10 || n.Fsyncs*2 > main {
		t.Errorf("%d fsyncs of the auxiliary node, %d of a main one", n.Fsyncs, main)
	}
}

// TestRunAuxiliaryKilledMain kills the leader and later node 2. Each time the auxiliary node must vote so that
// operations continue, and no acknowledged write may be lost.
func TestRunAuxiliaryKilledMain(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.Load.Rate, c.Load.Duration = 300, 15*time.Second
	for _, spec := range []string{"kill:leader@500ms+5s", "kill:node2@7s+5s"} {
		f, err := cluster.ParseFault(spec)
		if err != nil {
			t.Fatal(err)
		}
		c.Faults = append(c.Faults, f)
	}
	r, n := auxiliaryRun(t, c)
	if n.Fsyncs == 0 || n.WALBytes == 0 {
		t.Errorf("the auxiliary node wrote nothing: %+v", n)
	}
	if len(r.Faults) != 2 {
		t.Fatalf("faults: %+v", r.Faults)
	}
	for _, f := range r.Faults { // each fault lasts 5 s, so that even a slow machine can hold an election
		if f.Unavailable <= 0 || f.Unavailable >= f.Healed-f.At || f.CaughtUp <= 0 {
			t.Errorf("the auxiliary node did not stand in: %+v", f)
		}
	}
}
