package main

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestReplay checks that replay repeats a run with all of its recorded settings. If a setting were lost, replay would
// compare two different workloads.
func TestReplay(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	record, second := filepath.Join(t.TempDir(), "a.json"), filepath.Join(t.TempDir(), "b.json")
	code, out, errs := spawn(t, small(t, "-o", record, "--nodes", "3", "--reads", "0.25", "--read-mode", "log",
		"--value-size", "list:16,64", "--value-ratio", "0.5",
		"--dist", "zipf:0.8", "--arrival", "poisson", "--batch-bytes", "64KiB", "--batch-delay", "1ms", "--window", "9",
		"--compress", "s2", "--api", "call",
		"--history-keys", "33", "--fault", "kill:follower@200ms+300ms", "--slo", "p50<1h", "--snapshot-bytes", "1MiB",
		"--retain-bytes", "2MiB")...)
	decode(t, code, out, errs)
	code, out, errs = spawn(t, "replay", record, "-o", second, "--data-dir", t.TempDir(), "--allow-tmpfs",
		"--no-probe", "-q")
	if code != exitOK && code != exitInvalid { // a busy machine can invalidate a run
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	a, err := readRun(record)
	if err != nil {
		t.Fatal(err)
	}
	b, err := readRun(second)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(a.Config, b.Config) || a.Seed != b.Seed || b.Name != "replay" {
		t.Errorf("recorded %+v seed %d\nagain    %+v seed %d", a.Config, a.Seed, b.Config, b.Seed)
	}
	if len(a.Faults) != 1 || len(b.Faults) != 1 {
		t.Errorf("faults %+v and %+v", a.Faults, b.Faults)
	}
	for _, want := range []string{"recorded", "operations/s", "log bytes", "linearizable", "outage",
		"reproduced: the settings", "not reproduced: "} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
	code, out, _ = call(nil, "replay", record, "--print-command")
	if code != exitOK || !strings.Contains(out, "--fault=kill:follower@200ms+300ms") ||
		!strings.Contains(out, "'--slo=p50<1h'") || !strings.Contains(out, "--seed=7") {
		t.Errorf("exit %d, %s", code, out)
	}
}
