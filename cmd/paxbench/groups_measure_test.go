package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testlong"
)

// TestGroupsAreMeasured runs the groups command with real processes. It checks that every column of the result is
// filled in and that a node comes back after each injected fault.
func TestGroupsAreMeasured(t *testing.T) {
	testlong.Only(t)
	testlong.Slow(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "groups.json")
	code, out, errs := spawn(t, "groups", "--counts", "1,5", "--slices", "1", "--duration", "300ms", "--rest", "300ms",
		"--calm", "0s", "--keys", "1000",
		"--allow-tmpfs", "--data-dir", t.TempDir(), "-o", file)
	if code != exitOK {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	record, err := experiment.Decode(text)
	r, ok := record.(*experiment.GroupsRecord)
	if err != nil || !ok || len(r.Rows) != 2 {
		t.Fatalf("%+v, %v", record, err)
	}
	for i, groups := range []int{1, 5} {
		row := &r.Rows[i]
		if row.Groups != groups || row.Founded <= 0 || row.Rest.Memory == 0 || row.Pairs != 1 || row.Ops <= 0 ||
			row.Ratio.Center <= 0 || row.CPURatio.Center <= 0 ||
			row.Killed.Back <= 0 || row.Killed.Led == 0 || row.Silent.Back <= 0 || row.Safety != result.OK {
			t.Errorf("%+v", row)
		}
	}
}
