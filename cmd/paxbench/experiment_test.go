package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestScenarioUsage checks that the experiment commands reject invalid arguments before they start, because an
// experiment takes minutes.
func TestScenarioUsage(t *testing.T) {
	t.Parallel()
	empty := t.TempDir()
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"compare"}, "compare needs two sides"},
		{[]string{"compare", "--a", "--window 8", "--b", "--windw 9"}, "--b '--windw 9'"},
		{[]string{"compare", "--a", "--window 8", "--b", "--nodes 0"}, "there can be 1 to 64"},
		{[]string{"compare", "--a", "--value-size 'x", "--b", ""}, "a quote is not closed"},
		{[]string{"compare", "--a", "8", "--b", ""}, "is not a flag"},
		{[]string{"compare", "--binary-a", "/nonexistent/paxbench", "--a", "", "--b", ""}, "--binary-a"},
		{[]string{"compare", "--binary-a", "", "--b", "--window 8"}, "--binary-a is empty"},
		{[]string{"compare", "--threshold", "300%"}, "a share below 100%"},
		{[]string{"compare", "--gate", "p99,thruput"}, `did you mean "throughput"`},
		{[]string{"compare", "one.json"}, "two recorded files"},
		{[]string{"compare", empty, empty}, "the directory has no *.json file"},
		{[]string{"compare", "--rounds", "3", empty, empty}, "--rounds is ignored"},
		{[]string{"metastability", "--rate", "5"}, "use --peak"},
		{[]string{"metastability", "--overload", "0.5"}, "--overload 0.5"},
		{[]string{"metastability", "--after", "1s"}, "--after at least 5s"},
		{[]string{"compare", "--slice", "1ms", "--a", "", "--b", ""}, "slices of at least 50ms"},
		{[]string{"compare", "--rounds", "0", "--a", "", "--b", ""}, "--rounds 0"},
		{[]string{"failover", "--kills", "0"}, "--kills 0"},
		{[]string{"failover", "--fault", "kill:leader@1s+1s"}, "without a time"},
		{[]string{"failover", "--duration", "3s"}, "use --kills"},
		{[]string{"systems", "--large-values", "8"}, "more than --value-size"},
		{[]string{"failover", "--rate", "0"}, "--rate must be above 0"},
		{[]string{"failover", "--fault", "kill:node9"}, "no node 9"},
		{[]string{"groups", "--counts", "1,0"}, "each number must be 1 to 4096"},
		{[]string{"groups", "--counts", "16,16"}, "16 is listed twice"},
		{[]string{"groups", "--groups", "4"}, "use --counts"},
		{[]string{"groups", "--clients", "17"}, "want 1 to 16"},
		{[]string{"groups", "--rest", "0s"}, "--rest must be positive"},
		{[]string{"scenario"}, "split-brain, holes, duel"},
		{[]string{"scenario", "dual"}, `did you mean "duel"`},
		{[]string{"scenario", "duel", "--nodes", "2"}, "--nodes 2"},
		{[]string{"scenario", "holes", "--fault", "kill:leader@1s+1s"}, "use --rounds"},
		{[]string{"scenario", "holes", "--rounds", "-1"}, "it must be 1 to 50"},
		{[]string{"scenario", "holes", "--rounds", "51"}, "it must be 1 to 50"},
		{[]string{"sweep"}, "sweep needs --vary"},
		{[]string{"sweep", "--vary", "nodes"}, "want a setting and its values"},
		{[]string{"sweep", "--vary", "noeds=1,3"}, `did you mean "nodes"`},
		{[]string{"sweep", "--vary", "nodes=1,0"}, "there can be 1 to 64"},
		{[]string{"sweep", "--vary", "nodes=1,3", "--vary", "nodes=5"}, "varied twice"},
		{[]string{"search"}, "--slo 'p99<5ms'"},
		{[]string{"search", "--slo", "p99<5ms", "--rate", "100"}, "use --from"},
		{[]string{"search", "--slo", "p99<5ms", "--rounds", "2"}, "an odd number"},
	} {
		code, out, errs := call(nil, c.args...)
		if code != exitUsage || !strings.Contains(errs, c.want) || out != "" {
			t.Errorf("%q: exit %d, stdout %q, want 2 and %q in:\n%s", c.args, code, out, c.want, errs)
		}
	}
	for _, name := range []string{"compare", "failover", "sweep", "search", "metastability"} {
		if code, out, _ := call(nil, name, "--help"); code != exitOK || !strings.Contains(out, "Examples:") ||
			!strings.Contains(out, "--batch-bytes") {
			t.Errorf("%s --help: exit %d\n%s", name, code, out)
		}
	}
}

// smallLoad returns flags that make an experiment's runs short.
func smallLoad(t *testing.T, more ...string) []string {
	return append([]string{
		"--nodes", "1", "--clients", "2", "--inflight", "64", "--keys", "200", "--warmup", "100ms", "--duration",
		"300ms",
		"--segment-bytes", "1MiB", "--seed", "7", "--data-dir", t.TempDir(), "--allow-tmpfs", "--no-probe", "--format",
		"json", "-q",
	}, more...)
}

// TestScenarios runs compare, sweep and search with real clusters. The packages' own tests use fake runs, so they
// cannot show that the parts work together.
func TestScenarios(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, pairs := range []string{"--slices=0", "--slices=2"} {
		code, out, errs := spawn(t, append([]string{"compare", "--a", "", "--b", "--window 8", "--rounds", "1",
			"--lockstep", "0", pairs}, smallLoad(t)...)...)
		var compared struct {
			Kind, Verdict string
			LabelB        string `json:"label_b"`
			Metrics       []struct{ Name string }
		}
		if err := json.Unmarshal([]byte(out), &compared); err != nil || code != exitInvalid ||
			compared.Verdict != "inconclusive" || compared.LabelB != "--window 8" ||
			len(compared.Metrics) == 0 && !strings.Contains(out, "invalid runs left out with their pairs") {
			// a busy machine can invalidate a run
			t.Errorf("compare %s: exit %d, %v\n%s%s", pairs, code, err, out, errs)
		}
	}
	dir, profiles := filepath.Join(t.TempDir(), "sweep"), t.TempDir()
	code, out, errs := 0, "", ""
	kept := 0 // number of runs in the first sweep that the machine did not disturb
	for round := range 2 {
		code, out, errs = spawn(t, append([]string{"sweep", "--vary", "window=8,16", "-o", dir, "--profile", profiles},
			smallLoad(t)...)...)
		files, _ := filepath.Glob(filepath.Join(dir, "*.json")) // a repeated run also leaves its old record
		if code != exitOK && code != exitInvalid || len(files) != 2 || !strings.Contains(out, `"kind": "sweep"`) {
			t.Errorf("sweep: exit %d, %d files\n%s%s", code, len(files), out, errs)
		}
		for _, f := range files {
			r, err := readRun(f)
			if round == 0 && err == nil && r.Validity.Reason(result.ByMachine) == "" {
				kept++
			}
		}
	}
	if all, err := filepath.Glob(filepath.Join(profiles, "window=*", "node1.pprof")); err != nil || len(all) != 2 {
		t.Errorf("the profiles of two runs: %v, %v", all, err)
	}
	if strings.Count(out, `"recorded": true`) != kept {
		t.Errorf("sweep measured again what it had:\n%s", out)
	}
	code, out, errs = spawn(t, append([]string{"search", "--slo", "p99<1ns", "--from", "2", "--to", "2", "--rounds",
		"1"}, smallLoad(t)...)...)
	missed := code == exitSLO && strings.Contains(out, `"verdict": "none"`)
	disturbed := code == exitInvalid && strings.Contains(out, `"verdict": "busy"`) // other tests run beside this one
	if !missed && !disturbed || !strings.Contains(out, `"best_ops_per_s": 0,`) {
		t.Errorf("search: exit %d\n%s%s", code, out, errs)
	}
}

// TestFailover runs the failover command, which kills a real leader twice, and checks that both failovers are measured
// and no write is lost.
func TestFailover(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	code, out, errs := spawn(t, "failover", "--kills", "2", "--down", "500ms", "--gap", "1s", "--rate", "300",
		"--clients", "2", "--keys", "200", "--warmup", "200ms",
		"--segment-bytes", "1MiB", "--seed", "7", "--data-dir", t.TempDir(), "--allow-tmpfs", "--no-probe", "--format",
		"json", "-q")
	var r struct {
		Losses        int
		Distributions []struct {
			Name        string
			Count       int
			Min, Median int64
		} `json:"distributions_ns"`
		Run result.Result
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != exitOK && code != exitInvalid {
		t.Fatalf("exit %d, %v\n%s%s", code, err, out, errs)
	}
	if r.Run.Safety.Verdict != result.OK || r.Run.Safety.Lost != 0 || r.Run.Safety.Acked == 0 {
		t.Errorf("safety %+v", r.Run.Safety)
	}
	if code == exitOK && (r.Losses != 2 || r.Distributions[0].Count != 2 || r.Distributions[0].Min <= 0) {
		t.Errorf("exit %d: %+v", code, r)
	}
}

// TestSplitBrainHasTwoLeaders runs the scenario on real processes. A partition alone gives no two leaders, because the
// old one steps down first.
func TestSplitBrainHasTwoLeaders(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	code, out, errs := spawn(t, "scenario", "split-brain", "--mode", "multi", "--rate", "200", "--no-probe",
		"--allow-tmpfs", "--data-dir", t.TempDir())
	if code != exitOK || !strings.Contains(out, "was also paused") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
}
