package commands

import (
	"cmp"
	"os"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/report"
)

// TestPublishedPlanIsValid parses the flags of every published experiment, so that a mistake shows before a recording.
// It also checks that each run has its own result file. Otherwise a control row would reuse the baseline's results.
func TestPublishedPlanIsValid(t *testing.T) {
	t.Parallel()
	const dir = "../../results"
	if _, err := os.Stat(dir); err != nil {
		t.Skip("this copy has no results directory")
	}
	all, err := recordings(report.Recorder{Dir: dir, Rounds: 2}, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range all {
		files := map[string]bool{}
		for _, p := range r.Sweep.Points {
			files[p.File()] = true
		}
		if len(files) != 2*len(r.Rows)*cmp.Or(map[string]int{"replication": 3}[r.Name], 1) {
			t.Errorf("%s: %d files for two rounds of %d rows", r.Name, len(files), len(r.Rows))
		}
	}
}
