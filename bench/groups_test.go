package bench

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestRunGroups checks that a run with several groups passes the audit, both with a killed leader and with several
// generators, and that the result records the number of groups.
func TestRunGroups(t *testing.T) {
	testutil.Long(t)
	// This test is not parallel, because other tests' clusters could stall it for its whole short measurement.
	const groups = 5
	kill, err := cluster.ParseFault("kill:leader@300ms+500ms")
	if err != nil {
		t.Fatal(err)
	}
	for _, machine := range []load.SM{load.KV, load.Null} {
		c := quick(t)
		c.Engine.Groups, c.Engine.StateMachine, c.Load.SM = groups, machine.String(), machine
		if machine == load.KV {
			c.Faults, c.Load.Duration = []cluster.Fault{kill}, 3*time.Second
		} else {
			c.Cluster, c.Generators = InProc, 2
		}
		r := mustRun(t, c)
		if r.Config.Groups != groups || r.Safety.Linearizable != result.OK {
			t.Errorf("%v: %d groups, %+v", machine, r.Config.Groups, r.Safety)
		}
	}
}

// TestAuditFindsLostWritesOfOneGroup checks that the audit detects lost writes when only one of several groups loses
// them.
func TestAuditFindsLostWritesOfOneGroup(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Cluster, c.Nodes, c.Engine.Groups = InProc, 1, 3
	n := 0
	c.hooks.Target = func(t load.Target) load.Target {
		if n++; n%c.Engine.Groups != 2 {
			return t
		}
		return &blockDropper{Target: t}
	}
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if r.Safety.Verdict != result.Violated || r.Safety.Lost == 0 {
		t.Errorf("%+v", r.Safety)
	}
}

// TestRemoteGroups checks that a load uses all groups of a remote cluster, and that it is rejected if --groups does not
// match the cluster.
func TestRemoteGroups(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	cl, c, said := runningWith(t, func(s *cluster.Settings) { s.Groups = 4 })
	c.Targets = []string{cl.Member(2).Addr()}
	for range 2 { // the second run starts with the first run's data in place
		r, err := Run(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		if r.Config.Groups != 4 || r.Safety.Verdict != result.OK || r.Safety.Replicas != 3 {
			t.Errorf("%d groups, %+v", r.Config.Groups, r.Safety)
		}
	}
	said.want("groups: 4")
	c.Load.Groups = 16
	if _, err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), "--groups 16: the cluster has 4") {
		t.Error(err)
	}
}
