package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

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
