package compare

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
)

// TestCopies checks that one measurement never counts as two, on one side or on both.
func TestCopies(t *testing.T) {
	runs := func(seeds ...uint64) (all []*result.Result) {
		for _, seed := range seeds {
			all = append(all, &result.Result{Seed: seed})
		}
		return all
	}
	for _, c := range []struct {
		sets          [2][]*result.Result
		note, refusal string
	}{
		{[2][]*result.Result{runs(1, 2), runs(3, 4)}, "", ""},
		{[2][]*result.Result{runs(1, 2), runs(3, 4, 3)}, "", "b: the run with seed 3 is there twice"},
		{[2][]*result.Result{runs(1, 2), runs(2, 1)}, "", "hold the same runs"},
		{[2][]*result.Result{runs(1, 2), runs(1, 2, 3)}, "", "hold the same runs"},
		{[2][]*result.Result{runs(1, 2, 3), runs(1, 2, 4)}, "2 runs are on both sides", ""},
	} {
		note, err := CheckCopies([2]string{"a", "b"}, c.sets)
		if (err != nil) != (c.refusal != "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("got %v, want %q", err, c.refusal)
		}
		if (note != "") != (c.note != "") || !strings.Contains(note, c.note) {
			t.Errorf("got the note %q, want %q", note, c.note)
		}
	}
}
