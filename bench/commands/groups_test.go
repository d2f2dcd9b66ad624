package commands

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// program is the path of the paxbench binary.
var program string

func TestMain(m *testing.M) { testutil.MainWithBinary(m, &program) }

// TestGroupsAreMeasured runs the groups command with real processes. It checks that every column of the result is
// filled in and that a node comes back after each injected fault.
func TestGroupsAreMeasured(t *testing.T) {
	testutil.Long(t)
	testutil.Slow(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "groups.json")
	out, err := exec.Command(program, "groups", "--counts", "1,5", "--slices", "1", "--duration", "300ms", "--rest", "300ms",
		"--calm", "0s", "--keys", "1000",
		"--allow-tmpfs", "--data-dir", t.TempDir(), "-o", file).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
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
