package own

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
)

// quick returns the settings for a small run of three nodes in this process: about a thousand writes. It skips the test
// in short mode.
func quick(t *testing.T) Config {
	t.Helper()
	if testing.Short() {
		t.Skip("it runs a cluster")
	}
	engine := nodeconfig.DefaultSettings()
	engine.SegmentBytes = 1 << 20
	return Config{Engine: engine, Fill: FillAuto, Unwritten: func(err error) { t.Error(err) }, Config: &runner.Config{
		Nodes: 3, InProcess: true, DataDir: t.TempDir(), KeepData: true, AllowMemory: true, NoProbe: true,
		Log: t.Logf, Debug: t.Logf, Record: func(*result.Config) {},
		Load: load.Config{Clients: 2, Inflight: 64, Rate: 2000, Keys: 200, Seed: 1, Warmup: 200 * time.Millisecond,
			Ops: 1200, Values: load.Values{Sizes: load.FixedSize(16), Ratio: 1}},
	}}
}

func mustRun(t *testing.T, c Config) *result.Result {
	t.Helper()
	c.Load.Groups = max(c.Engine.Groups, 1)
	r, err := runner.Run(t.Context(), c.Config, New(&c))
	if err != nil {
		t.Fatal(err)
	}
	if s := &r.Safety; s.Verdict != result.OK || s.Acked == 0 || s.Replicas != c.Nodes {
		t.Fatalf("safety: %+v", s)
	}
	return r
}
