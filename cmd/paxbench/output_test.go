package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"golang.org/x/sys/unix"
)

// TestOutputsRefused checks that an output file that cannot be written, or that another output would overwrite, is
// rejected before the run starts. Failing afterwards would lose the results. The test uses /proc because not even root
// can create a file there.
func TestOutputsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	record := recordFile(t, at("run.json"), true)
	if err := os.Symlink("x", at("link")); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"run -o /proc/x":        "--output /proc/x: no file can be made in /proc",
		"run --history /proc/x": "--history /proc/x: no file can be made in /proc",
		"run --profile /proc/x": "--profile /proc/x: no file can be made in /proc",
		"load --targets 127.0.0.1:1 --cluster-id 7 -o /proc/x": "--output /proc/x: ",
		"replay " + record + " --history /proc/x":              "--history /proc/x: ",
		"compare --a --window=1 --b --window=2 -o /proc/x":     "--output /proc/x: ",
		"compare " + record + " " + record + " -o /proc/x":     "--output /proc/x: ",
		"failover -o /proc/x":                                  "--output /proc/x: ",
		"search --slo p99<5ms -o /proc/x":                      "--output /proc/x: ",
		"metastability -o /proc/x":                             "--output /proc/x: ",
		"scenario duel -o /proc/x":                             "--output /proc/x: ",
		"sweep --vary nodes=1,3 -o /proc/x":                    "--output /proc/x: ",
		"sweep --vary nodes=1,3 --profile /proc/x":             "--profile /proc/x: ",
		"report " + record + " -o /proc/x":                     "--output /proc/x: ",

		"run -o " + at("x") + " --history " + at("x"):                      "are the same file",
		"run -o " + at("link") + " --history " + dir + "/./x":              "are the same file",
		"replay " + record + " -o " + at("x") + " --history " + at("link"): "are the same file",
		"run --profile " + dir + " -o " + at("node2.pprof"):                "are the same file",
		"failover --profile " + dir + " --output " + at("generator.pprof"): "are the same file",

		"report --format html " + record + " -o " + record:   "it would replace the record",
		"compare " + record + " " + record + " -o " + record: "it would replace the record",
	} {
		if code, out, errs := call(nil, strings.Fields(line)...); code != exitUsage || out != "" ||
			!strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, no %q in:\n%s%s", line, code, want, errs, out)
		}
	}
	f, err := os.Create(at("report"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var errs strings.Builder
	a := &cli.App{In: strings.NewReader(""), Out: f, Err: &errs}
	if code := execute(a, []string{"run", "-o", f.Name()}); code != exitUsage ||
		!strings.Contains(errs.String(), "the report is also written there") {
		t.Errorf("the record over the report: exit %d, %s", code, &errs)
	}
	if code, _, errs := call(nil, "report", "--format", "json", record, "-o", record); code != exitOK {
		t.Errorf("rewriting a record in place: exit %d, %s", code, errs)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 3 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// fullDevice creates a private copy of /dev/full, a device on which every write fails, and returns its path.
func fullDevice(t *testing.T) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "full")
	if err := unix.Mknod(name, unix.S_IFCHR|0o666, int(unix.Mkdev(1, 7))); err != nil {
		t.Skipf("no devices can be made here: %v", err)
	}
	if f, err := os.OpenFile(name, os.O_WRONLY, 0); err != nil {
		t.Skipf("devices do not work here: %v", err)
	} else if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestOutputFails checks that if writing an output file fails after the run, the report is still printed and the exit
// code is not 0. The report is then the only record of the run.
func TestOutputFails(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	device := fullDevice(t)
	for flag, args := range map[string][]string{
		"--output":  small(t, "--nodes", "1", "--duration", "300ms", "-o", device),
		"--history": small(t, "--nodes", "1", "--duration", "300ms", "--history", device),
	} {
		code, out, errs := spawn(t, args...)
		if code != exitRuntime && code != exitInvalid || !strings.Contains(out, "ops_per_s") ||
			!strings.Contains(errs, device) {
			t.Errorf("%s: exit %d, %s\n%.200s", flag, code, errs, out)
		}
		if _, kept, _ := strings.Cut(errs, "the history stays in "); flag == "--history" {
			name, _, _ := strings.Cut(kept, ":")
			if f, err := os.Open(name); err != nil {
				t.Errorf("%v\n%s", err, errs)
			} else if _, err := history.NewReader(f); err != nil {
				t.Error(err)
			}
		}
	}
	record := recordFile(t, filepath.Join(t.TempDir(), "run.json"), true)
	other := recordFile(t, filepath.Join(t.TempDir(), "other.json"), false)
	if code, out, errs := call(nil, "compare", record, other, "-o", device); code != exitInvalid ||
		!strings.Contains(out, "INCONCLUSIVE") || !strings.Contains(errs, device) {
		t.Errorf("compare: exit %d, %s\n%s", code, errs, out)
	}
	if code, _, errs := call(nil, "report", record, "-o", device); code != exitRuntime ||
		!strings.Contains(errs, device) {
		t.Errorf("report: exit %d, %s", code, errs)
	}
}

// TestHistoryToPipe checks that --history writes to a named pipe instead of replacing it with a regular file.
func TestHistoryToPipe(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	read := make(chan error, 1)
	go func() {
		f, err := os.Open(pipe)
		if err == nil {
			defer f.Close()
			var r *history.Reader
			if r, err = history.NewReader(f); err == nil {
				_, err = r.All(func(*history.Call) error { return nil })
			}
		}
		read <- err
	}()
	code, out, errs := spawn(t, small(t, "--nodes", "1", "--duration", "300ms", "--history", pipe)...)
	if r := decode(t, code, out, errs); r.Safety.History == nil || r.Safety.History.File != pipe {
		t.Errorf("%+v", r.Safety)
	}
	if err := <-read; err != nil {
		t.Error(err)
	}
}
