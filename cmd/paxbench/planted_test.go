package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// plantedProgram builds this command with a bug in its engine.
func plantedProgram(t *testing.T, bug string) string {
	t.Helper()
	bin := filepath.Join(t.TempDir(), "planted")
	build := exec.Command("go", "build", "-tags", "planted", "-ldflags",
		"-X 'github.com/paxbench/paxbench/internal/plant.preset="+bug+"'", "-o", bin, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build with %q: %v\n%s", bug, err, out)
	}
	return bin
}

// number matches a performance figure in a report.
var number = regexp.MustCompile(`operations/s[^,]|p99|fsyncs`)

// TestLossyEngine checks that an engine that loses acknowledged writes gets no figures. The planted bug makes the
// applier occasionally acknowledge a write without executing it. The run must exit with code 5, say what is missing,
// keep the history, and show no figure in the text or the JSON.
func TestLossyEngine(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	bin, record := plantedProgram(t, "write lost"), filepath.Join(t.TempDir(), "r.json")
	// The bug affects one slot in 64. These settings produce hundreds of slots, however slow the machine is.
	args := append(small(t), "--rate", "0", "--duration", "0s", "--ops", "2500", "--batch-bytes", "256B", "--warmup",
		"0s", "--keys", "500", "--format", "text", "--slo", "p99<1s", "-o", record)
	cmd := exec.Command(bin, args...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.Dir, cmd.Env = &out, &errs, t.TempDir(), append(plainEnv(os.Environ()), "NO_COLOR=1")
	_ = cmd.Run()
	if code := cmd.ProcessState.ExitCode(); code != exitViolated || !strings.Contains(out.String(), "VIOLATED: ") {
		t.Fatalf("exit %d\n%s%s", code, out.String(), errs.String())
	}
	_, body, _ := strings.Cut(out.String(), "VIOLATED: ")
	if n := number.FindString(body); n != "" {
		t.Errorf("the report shows %q:\n%s", n, out.String())
	}
	kept, err := readRun(record)
	if err != nil {
		t.Fatal(err)
	}
	r := kept
	s := r.Safety
	if s.Verdict != result.Violated || s.Lost == 0 || s.Linearizable != result.Violated {
		t.Errorf("%+v", s)
	}
	zero := result.Throughput{Window: r.Throughput.Window}
	if !r.Voided || r.Throughput != zero || r.Latency != (result.Latencies{}) || r.Cost != (result.Cost{}) ||
		len(r.Intervals)+len(r.SLOs)+len(r.Nodes) > 0 || r.Histograms != nil {
		t.Errorf("the record has numbers: %+v", r)
	}
	if code, out, errs := call(nil, "verify", s.History.File); code != exitViolated ||
		!strings.Contains(out, "VIOLATION") {
		t.Errorf("verify of the history that was kept: exit %d, %s%s", code, out, errs)
	}
}
