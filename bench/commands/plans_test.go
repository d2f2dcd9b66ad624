package commands

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/units"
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
		{"sweep --targets 127.0.0.1:1 --cluster-id 7 --vary rate=1,2 --slo recovered<1s", faults, "[] 1; [] 1"},
		{"sweep --vary fault=none,kill --slo recovered<1s", faults, "[] 0; [kill:leader@5s+5s] 1"},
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
		"compare a.yaml run.json":                 "two configuration files or two records",
		"compare a.yaml missing.yaml":             "no such file",
		"compare a.yaml b.yml --gate recovered":   "side A has none",
		"sweep --vary nodes=3 --slo recovered<1s": "this run has none",
		running + "--vary nodes=3,5":              "not a setting of a load",
		running + "--vary rate=1 --fault kill":    "leave out --targets",
	} {
		if work, got := intent(strings.Fields(line)...); work != "" || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want a refusal with %q", line, got, want)
		}
	}
}

// TestDeclaredSettingsAreReplayed sets each setting that has no field in a record. Its row alone must bring it into the
// record, in a form from which replay restores the same value.
func TestDeclaredSettingsAreReplayed(t *testing.T) {
	for _, s := range runTable(&bench.Config{}) {
		if !strings.HasPrefix(s.Record, "extra.") || s.UserOnly || s.Name == "backoff" { // which needs another mode
			continue
		}
		arg := "--" + s.Name + "=" + otherValue("run", runSettings().Lookup(s.Name))
		given, c, err := parseSettings([]string{arg}, false) // it may be invalid on its own
		if c == nil {
			t.Fatal(err)
		}
		args, left, err := replayArgs(&result.Result{Config: c.Recorded()}, runSettings())
		if err != nil || left != nil {
			t.Fatalf("%s: %v, left %q", arg, err, left)
		}
		again, _, _ := parseSettings(args, false)
		if got, want := cli.Lookup(again, s.Name).Text(), cli.Lookup(given, s.Name).Text(); got != want {
			t.Errorf("%s: replayed as %q, want %q", arg, got, want)
		}
	}
}

// TestOpenLoopGetsFullRuns checks when compare uses slices. In an open loop, they would miss a stall at a slice's end.
func TestOpenLoopGetsFullRuns(t *testing.T) {
	t.Chdir(t.TempDir())
	for flags, sliced := range map[string]bool{"": true, "--gate p99.9": true, "--rate 100 --slices 4": true,
		"--rate 100": false, "--gate elections": false, "--link-rtt 1ms": false, "--generators 1": true} {
		work, messages := intent(strings.Fields("compare --a= --b= " + flags)...)
		if work == "" || strings.Contains(work, "--duration="+compareSlice.String()) != sliced {
			t.Errorf("%q: want slices: %t; got %s %s", flags, sliced, work, messages)
		}
	}
}

// TestSweepOfTargetsMeasuresAgain checks that yesterday's records cannot vouch for a running cluster.
func TestSweepOfTargetsMeasuresAgain(t *testing.T) {
	t.Chdir(t.TempDir())
	for flags, same := range map[string]bool{"": false, "--targets 127.0.0.1:1 --cluster-id 7": true} {
		line := "sweep --seed 1 --vary rate=1,2 " + flags
		plain, messages := intent(strings.Fields(line)...)
		again, _ := intent(strings.Fields(line + " --again")...)
		if plain == "" || (plain == again) != same {
			t.Errorf("%s: want the plan of --again: %t; got %s %s", line, same, plain, messages)
		}
	}
}
