package measure

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/internal/base/units"
)

// TestPlannedRuns checks what the runs of a command get from faults without a time, configuration files and --targets.
func TestPlannedRuns(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"a.yaml": "window: 8\nslo: [p99<1s]\noutput: a.json\n",
		"b.yml": "window: 16\nnodes: 5\nslo: [p99<1s]\n", "base.yaml": "window: 4\nnodes: 1\n"} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	faults := func(c bench.Config) string { return fmt.Sprint(c.Faults, len(c.SLOs)) }
	engine := func(c bench.Config) string { return fmt.Sprint(c.Nodes, c.Engine.Window) }
	target := func(c bench.Config) string { return fmt.Sprint(c.Cluster, c.Targets, c.ClusterID, c.Load.Rate) }
	for _, c := range []struct {
		line string
		show func(bench.Config) string
		want string
	}{
		{"sweep --vary fault=none,kill --slo outage<1s", faults, "[] 0; [kill:leader@5s+5s] 1"},
		{"sweep --vary duration=3s,6s --fault power", faults, "[power@1s+1s] 0; [power@2s+2s] 0"},
		{"run --fault power --fault power@1s+4s --fault power", faults, "[power@7s+2s power@1s+4s power@11s+2s] 0"},
		{"compare --a= --b=--fault=none --fault power --duration 3s", faults, "[power@1s+1s] 0; [] 0"},
		{"compare a.yaml b.yml", engine, "3 8; 5 16"},
		{"compare a.yaml b.yml", faults, "[] 0; [] 1"},
		{"compare a.yaml b.yml --nodes 7 --b=--window=2", engine, "7 8; 7 2"},
		{"compare --config base.yaml --b=--config=a.yaml", engine, "1 4; 1 8"},
		{"sweep --targets 127.0.0.1:1 --cluster-id 7 --vary rate=1,2", target,
			"remote[127.0.0.1:1] 7 1; remote[127.0.0.1:1] 7 2"},
		{"load --targets 127.0.0.1:1 --cluster-id 7 --rounds 2", target, "remote[127.0.0.1:1] 7 0"},
	} {
		if got := units.List(plannedRuns(t, c.line), "; ", c.show); got != c.want {
			t.Errorf("%s: got %s, want %s", c.line, got, c.want)
		}
	}
	const running = "sweep --targets 127.0.0.1:1 --cluster-id 7 "
	for line, want := range map[string]string{
		"compare a.yaml run.json":              "two configuration files or two records",
		"compare a.yaml missing.yaml":          "no such file",
		"compare a.yaml b.yml --gate outage":   "side A has none",
		"sweep --vary nodes=3 --slo outage<1s": "this run has none",
		running + "--vary nodes=3,5":           "not a setting of a load",
		running + "--vary rate=1 --fault kill": "leave out --targets",
	} {
		if work, got := intent(strings.Fields(line)...); work != "" || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want a refusal with %q", line, got, want)
		}
	}
}
