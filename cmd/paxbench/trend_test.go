package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/render"
)

// writeHistory records 12 commits, of which the last 6 have half the throughput. The file names sort newest first.
func writeHistory(t *testing.T) (dir string) {
	dir = t.TempDir()
	base, err := readRun(recordFile(t, filepath.Join(t.TempDir(), "run.json"), true))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 12 {
		r := *base
		r.Env.Commit, r.Env.Modified, r.Started = fmt.Sprint("c", i), false, time.Unix(int64(1e9+i), 0)
		r.Throughput.OpsPerSec = float64(2000 - i/6*1000)
		if err := writeTo(filepath.Join(dir, fmt.Sprint(99-i, ".json")),
			func(w io.Writer) error { return render.WriteJSON(w, &r) }); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestTrend checks the order of the commits and each format, including the fields that github-action-benchmark needs.
func TestTrend(t *testing.T) {
	t.Parallel()
	dir := writeHistory(t)
	for flag, want := range map[string]string{
		"--format=text": "throughput: -50.0% at c6", "--order=files": "throughput: +100.0% at c5",
		"--threshold=60%": "no move is shown", "--format=markdown": "**worse**", "--format=html": "c6 -50.0%</text>",
		"--format=json": `"verdict": "worse"`, "--format=junit": "<system-out>throughput: -50.0% at c6",
	} {
		if code, out, errs := call(nil, "trend", dir, flag); code != exitOK || !strings.Contains(out, want) {
			t.Errorf("%s: exit %d, no %q in\n%s%s", flag, code, want, out, errs)
		}
	}
	for format, unit := range map[string]string{"bigger-is-better": "ops/s", "smaller-is-better": "ns"} {
		_, out, errs := call(nil, "trend", dir, "--format", format)
		var all []map[string]any
		if err := json.Unmarshal([]byte(out), &all); err != nil || len(all) == 0 {
			t.Fatalf("%s: %v\n%s%s", format, err, out, errs)
		}
		for _, e := range all {
			name, _ := e["name"].(string)
			if v, _ := e["value"].(float64); name == "" || e["unit"] != unit || v <= 0 || unit == "ops/s" && v != 1000 {
				t.Errorf("%s: entry %v", format, e)
			}
		}
	}
	if code, _, errs := call(nil, "trend", t.TempDir()); code != exitUsage || !strings.Contains(errs, "no record") {
		t.Errorf("an empty directory: exit %d, %s", code, errs)
	}
}

// TestExperimentsWriteHTML checks that the experiments accept --format html, so that their plots need no second command.
func TestExperimentsWriteHTML(t *testing.T) {
	t.Parallel()
	if messages := accept("failover", "--format", "html"); messages != "" {
		t.Error(messages)
	}
}

// TestCompareFormats checks that compare writes HTML and JUnit with its usual exit code, and that report turns its
// record into JUnit.
func TestCompareFormats(t *testing.T) {
	t.Parallel()
	dir, record := writeHistory(t), filepath.Join(t.TempDir(), "compare.json")
	if code, _, errs := call(nil, "compare", dir, dir); code != exitUsage || !strings.Contains(errs, "the same runs") {
		t.Errorf("a directory against itself: exit %d, %s", code, errs)
	}
	other := t.TempDir()
	for i := 89; i <= 99; i += 2 {
		name := fmt.Sprint(i, ".json")
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(other, name)); err != nil {
			t.Fatal(err)
		}
	}
	for format, want := range map[string]string{"html": "B against A", "junit": `name="verdict"`} {
		code, out, errs := call(nil, "compare", dir, other, "--slo", "p50<1ns", "--format", format, "-o", record)
		if code != exitSLO || !strings.Contains(out, want) {
			t.Errorf("%s: exit %d, no %q in\n%s%s", format, code, want, out, errs)
		}
	}
	if code, out, errs := call(nil, "report", record, "--format", "junit"); code != exitOK ||
		!strings.Contains(out, `<testsuite name="compare`) || !strings.Contains(out, "<failure") {
		t.Errorf("report: exit %d\n%s%s", code, out, errs)
	}
}
