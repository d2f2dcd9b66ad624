package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestReleasedRecords checks that records and histories written by released builds are still read correctly. The test
// files were created with "run --history FILE -o FILE".
func TestReleasedRecords(t *testing.T) {
	t.Parallel()
	dirs, err := filepath.Glob("testdata/released/*") // one directory per version of the record format
	if err != nil || len(dirs) == 0 {
		t.Fatal("no records of released builds", err)
	}
	for _, dir := range dirs {
		commit := filepath.Base(dir)
		if code, out, errs := call(nil, "verify", filepath.Join(dir, "history.bin")); code != exitOK ||
			!strings.Contains(out, "438 calls in order") {
			t.Errorf("%s: verify: exit %d\n%s%s", commit, code, out, errs)
		}
		for format, want := range map[string]string{"text": "400 acknowledged, 0 failed", "json": `"acked": 440`,
			"markdown": "kill leader", "go": "Benchmark", "html": "</html>"} {
			if code, out, errs := call(nil, "report", "--format", format,
				filepath.Join(dir, "run.json")); code != exitOK || !strings.Contains(out, want) {
				t.Errorf("%s: report as %s: exit %d, no %q\n%.2000s%s", commit, format, code, want, out, errs)
			}
		}
	}
}

// TestLaterSchema checks that a record with a newer schema version is reported as newer, even if its fields have
// different types. If it were reported as corrupt, the user might delete it.
func TestLaterSchema(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"", "compare", "failover", "metastability", "search", "sweep"} {
		file := filepath.Join(t.TempDir(), "later.json")
		if err := os.WriteFile(file,
			fmt.Appendf(nil, `{"schema_version":2,"kind":%q,"seed":"elsewhere","verdict":{},"config":1,"curve":1,"run":1,"a":1}`,
				kind), 0o644); err != nil {
			t.Fatal(err)
		}
		if code, _, errs := call(nil, "report", file); code != exitRuntime ||
			!strings.Contains(errs, "schema_version 2, and this build reads 1") {
			t.Errorf("%q: exit %d, %s", kind, code, errs)
		}
	}
}
