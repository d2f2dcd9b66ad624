package main

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
)

// recordFile writes a small valid record and returns its path.
func recordFile(t *testing.T, name string, histograms bool) string {
	t.Helper()
	h := load.NewHistogram()
	for i := range int64(100) {
		if err := h.RecordValue(1e6 + i*1e4); err != nil {
			t.Fatal(err)
		}
	}
	l := &load.Result{
		Config:  load.Config{Clients: 1, Inflight: 1, Values: load.Values{Sizes: load.FixedSize(16)}},
		Started: time.Unix(1e9, 0),
		Window:  time.Second, Ops: 100, OpsPerSecond: 100, Response: h, Service: h, Lag: load.NewHistogram(),
		Reads:  load.NewHistogram(),
		OwnLag: load.NewHistogram(), Timeline: &load.Timeline{Width: 1e6}, Ledger: &load.Ledger{},
		Intervals: []load.Interval{{Length: 1e9, Ops: 100, P50: h.ValueAtQuantile(50), P99: h.ValueAtQuantile(99),
			Max: h.Max()}},
		Stretches: []load.Stretch{{Length: 1e9, Response: h}},
	}
	r := result.New(l, load.Limits{})
	r.Config.Nodes, r.Config.Cluster, r.Config.Mode, r.Config.Fsync = 3, "process", "multi", "always"
	r.Validity = result.Validity{Verdict: result.Valid}
	if !histograms {
		r.Histograms = nil
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := writeTo(name, r.Encode); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestReportFormats checks that each format produces the same output on stdout and with -o, and that an impossible
// request fails with a clear message.
func TestReportFormats(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	one, two := recordFile(t, filepath.Join(dir, "one.json"), true),
		recordFile(t, filepath.Join(dir, "b", "one.json"), true)
	old := recordFile(t, filepath.Join(dir, "old.json"), false)
	for format, want := range map[string]string{
		"text": "THROUGHPUT", "json": `"schema_version": 1`, "markdown": "## paxbench", "go": "Benchmark",
		"html": "</html>",
		"hgrm": "1/(1-Percentile)", "hlog": "Tag=response,1000000000.000000,",
		"junit": `<testcase classname="one" name="safety"`,
	} {
		code, out, errs := call(nil, "report", "--format", format, one)
		if code != exitOK || !strings.Contains(out, want) || errs != "" {
			t.Errorf("%s: exit %d, %s\n%.400s", format, code, errs, out)
		}
		file := filepath.Join(dir, "out."+format)
		code, nothing, errs := call(nil, "report", "--format", format, "-o", file, one)
		data, err := os.ReadFile(file)
		if code != exitOK || nothing != "" || err != nil || !bytes.Equal(data, []byte(out)) {
			t.Errorf("%s -o: exit %d, %v, %s, stdout %q", format, code, err, errs, nothing)
		}
	}
	code, out, errs := call(nil, "report", "--format", "html", one, two, old)
	if code != exitOK || !strings.Contains(out, "3 results") ||
		!strings.Contains(out, filepath.ToSlash(filepath.Join(dir, "b", "one"))) {
		t.Errorf("three files: exit %d, %s: equal names are not told apart", code, errs)
	}
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{exitUsage, "--format hgrm is for one result; there are 2", []string{"--format", "hgrm", one, two}},
		{exitUsage, "there is no directory", []string{"-o", filepath.Join(dir, "none", "x"), one}},
		{exitUsage, "response, service, lag, reads", []string{"--series", "p99", one}},
		{exitRuntime, "record it again", []string{"--format", "hgrm", old}},
		{exitRuntime, "no distribution of lag", []string{"--format", "hgrm", "--series", "lag", one}},
		{exitUsage, `a\x1b[2J.json`, []string{filepath.Join(dir, "a\x1b[2J.json")}},
		{exitRuntime, "not a recorded run", []string{filepath.Join(dir, "out.html")}},
	} {
		code, out, errs := call(nil, append([]string{"report"}, c.args...)...)
		if code != c.code || out != "" || !strings.Contains(errs, c.want) {
			t.Errorf("%v: exit %d, want %d and %q in:\n%s", c.args, code, c.code, c.want, errs)
		}
	}
}

// TestBenchmarksCommand checks that the command refuses a directory that does not say what is published, and a file
// whose records would be shown as one.
func TestBenchmarksCommand(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	results, document := filepath.Join(dir, "results"), filepath.Join(dir, "BENCHMARKS.md")
	one, err := os.ReadFile(recordFile(t, filepath.Join(results, "example.json"), true))
	if code, _, errs := call(nil, "benchmarks", results, "-o", document); code != exitRuntime ||
		!strings.Contains(errs, "has no experiments.txt") {
		t.Errorf("without a list of experiments: exit %d, %s", code, errs)
	}
	publishNothing(t, results)
	code, _, errs := call(nil, "benchmarks", results, "-o", document)
	if text, _ := os.ReadFile(document); code != exitOK || !bytes.Contains(text, []byte("Nothing is recorded yet")) {
		t.Errorf("exit %d, %s\n%s", code, errs, text)
	}
	if err := errors.Join(err, os.WriteFile(filepath.Join(results, "two.json"), bytes.Repeat(one, 2), 0o644)); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := call(nil, "benchmarks", results, "-o", document); code != exitRuntime ||
		!strings.Contains(errs, "two.json: there are 2 records") {
		t.Errorf("a file of two records: exit %d, %s", code, errs)
	}
	if code, _, errs := call(nil, "benchmarks", filepath.Join(dir, "none")); code != exitUsage ||
		!strings.Contains(errs, "not a directory") {
		t.Errorf("exit %d, %s", code, errs)
	}
}

// publishNothing makes dir a published set without experiments.
func publishNothing(t *testing.T, dir string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "experiments.txt"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestUseColor checks that a report redirected to a file has no colors.
func TestUseColor(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if cli.IsTerminal(f) || cli.UseColor(f) {
		t.Error("a regular file is treated as a terminal")
	}
}

// TestReportReadsJoinedRecords checks that report reads the file that it wrote for several records with --format json.
func TestReportReadsJoinedRecords(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	one, both := recordFile(t, filepath.Join(dir, "one.json"), true), filepath.Join(dir, "both.json")
	sweeps := filepath.Join(dir, "sweeps.json")
	if err := os.WriteFile(sweeps, bytes.Repeat([]byte(`{"schema_version":1,"kind":"sweep","partial":true}`), 2),
		0o644); err != nil {
		t.Fatal(err)
	}
	if code, _, errs := call(nil, "report", "--format", "json", "-o", both, one, one); code != exitOK {
		t.Fatalf("exit %d, %s", code, errs)
	}
	for _, c := range []struct{ format, file, twice string }{
		{"go", both, "\nBenchmark"}, {"junit", both, `<testsuite name="both (`}, {"text", sweeps, "paxbench sweep"},
		{"junit", sweeps, `<error message="interrupted"`},
	} {
		if code, out, errs := call(nil, "report", "--format", c.format, c.file); code != exitOK ||
			strings.Count(out, c.twice) != 2 {
			t.Errorf("%s: exit %d, %s; want %q twice in\n%s", c.format, code, errs, c.twice, out)
		}
	}
	if code, _, errs := call(nil, "report", "--format", "hgrm", both); code != exitUsage ||
		!strings.Contains(errs, "there are 2") {
		t.Errorf("hgrm: exit %d, %s", code, errs)
	}
	if code, _, errs := call(nil, "replay", both); code == exitOK || !strings.Contains(errs, "holds 2 records") {
		t.Errorf("replay: exit %d, %s", code, errs)
	}
}

// TestWrongInputFiles checks that every command that reads records rejects a huge or wrong file with a message that
// names the file and the reason, instead of panicking or running out of memory.
func TestWrongInputFiles(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text string
		size int64 // if not 0, the file is extended to this size
		want string
	}{
		{"", 4 << 30, "limit of 64 MiB"},
		{"", 1 << 10, "invalid character"},
		{"\x1f\x8b\x08", 0, "uncompressed text"},
		{strings.Repeat("[", 100_000), 0, "limit of 32 levels"},
		{`{"faults":[` + strings.Repeat("{},", 500_000) + `{}]}`, 0, "list elements"},
	} {
		dir := t.TempDir()
		publishNothing(t, dir)
		file := filepath.Join(dir, "wrong.json")
		err := errors.Join(os.WriteFile(file, []byte(c.text), 0o644),
			os.Truncate(file, max(c.size, int64(len(c.text)))))
		if err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{
			{"report", file}, {"replay", file}, {"compare", dir, dir},
			{"benchmarks", dir, "-o", filepath.Join(dir, "B.md")},
		} {
			if code, _, errs := call(nil, args...); code == exitOK || !strings.Contains(errs, "wrong.json") ||
				!strings.Contains(errs, c.want) {
				t.Errorf("%s: exit %d, want the file name and %q in: %s", args[0], code, c.want, errs)
			}
		}
	}
	for text, want := range map[string]string{
		`{"kind":"search","curve":[null]}`:              "curve[0] has no runs",
		`{"kind":"search","verdict":"violated"}`:        "does not describe it",
		`{"kind":"compare","metrics":[{"ratio_lo":1}]}`: "metrics[0] lacks",
	} {
		file := filepath.Join(t.TempDir(), "edited.json")
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if code, _, errs := call(nil, "report", file); code != exitRuntime || !strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, want %q in: %s", text, code, want, errs)
		}
	}
}

// TestBracketsInDirectoryName checks that a directory name is not treated as a pattern. The pattern "r[1]" would match
// the directory r1, so compare would read the wrong records and benchmarks would delete the wrong plots.
func TestBracketsInDirectoryName(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	dir := filepath.Join(root, "r[1]")
	recordFile(t, filepath.Join(dir, "nodes-3.json"), true)
	other := recordFile(t, filepath.Join(t.TempDir(), "other.json"), false)
	if _, out, errs := call(nil, "compare", dir, other); !strings.Contains(out, "paxbench compare") {
		t.Errorf("compare printed no report: %s", errs)
	}
	publishNothing(t, dir)
	stale := recordFile(t, filepath.Join(dir, "plots", "stale.svg"), false)
	unrelated := recordFile(t, filepath.Join(root, "r1", "plots", "other.svg"), false)
	if code, _, errs := call(nil, "benchmarks", dir, "-o", filepath.Join(root, "B.md")); code != exitOK {
		t.Fatalf("exit %d, %s", code, errs)
	}
	if _, err := os.Stat(stale); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the stale plot was not removed: %v", err)
	}
	if _, err := os.Stat(unrelated); err != nil {
		t.Errorf("a plot in another directory was removed: %v", err)
	}
}
