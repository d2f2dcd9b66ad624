package main

import (
	"io"
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/custom"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestMain makes the test binary run as a node if the environment names a bank.
func TestMain(m *testing.M) {
	switch os.Getenv("BANK") {
	case "correct":
		main()
	case "forgetful":
		custom.Serve(workload.Workload{
			Configure: forgetful,
			Next:      func(c *workload.Client, op *workload.Op) { op.Request = transfer(op.Request, c.Rand) },
		})
	}
	os.Exit(m.Run())
}

// forgetful configures a bank that ignores its snapshots. Node 3 takes none, and so stays correct. One large batch could
// otherwise make all nodes take theirs at the same slots, and replicas that forget the same commands still agree.
func forgetful(c *engine.Config) {
	c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
		bank := newBank(g).(engine.Simple)
		bank.Load = func(io.Reader) error { return nil }
		return bank
	}
	if c.Node == 3 {
		c.SnapshotBytes = 64 << 20
	}
}

// The audit must pass the bank while its leader is killed under load, and must fail a bank that ignores its snapshots.
func TestLeaderKilledUnderLoad(t *testing.T) {
	testutil.Long(t)
	for bank, violated := range map[string]bool{"correct": false, "forgetful": true} {
		t.Setenv("BANK", bank)
		fault, err := cluster.ParseFault("kill:leader@500ms+100ms")
		if err != nil {
			t.Fatal(err)
		}
		c := bench.DefaultConfig()
		c.NodeBinary, c.Faults = cluster.SelfBinary, []cluster.Fault{fault}
		c.DataDir, c.AllowMemory, c.NoProbe = t.TempDir(), true, true
		c.Engine.StateMachine, c.Engine.SnapshotBytes = "null", 16<<10
		c.Load.SM, c.Load.Rate, c.Load.Warmup, c.Load.Duration = load.Null, 5000, 0, 1500*time.Millisecond
		r, err := bench.Run(t.Context(), c)
		if err != nil {
			t.Fatalf("%s bank: %v", bank, err)
		}
		if v := r.Safety.Verdict; (v == result.Violated) != violated || !violated && v != "ok" {
			t.Errorf("%s bank: %+v", bank, r.Safety)
		}
	}
}
