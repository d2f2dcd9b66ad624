package experiment

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// TestSweepShowsObjectives checks that a run's being invalid neither hides a miss nor counts as meeting an objective.
func TestSweepShowsObjectives(t *testing.T) {
	r := &SweepRecord{}
	for _, c := range []struct {
		rate            string
		met, overloaded bool
	}{{"100", true, false}, {"200", true, true}, {"300", false, true}} {
		run := &result.Result{Validity: result.Validity{Verdict: result.Valid}, SLOs: []result.SLO{{Text: "p99<1s", Met: c.met}}}
		if c.overloaded {
			run.Validity.Add(reason.RateNotSustained.New("the rate was not sustained"))
		}
		r.Rows = append(r.Rows, rowsOf([]*result.Result{run}, Setting{"rate", c.rate})...)
	}
	var b strings.Builder
	if err := r.Page().Text(&b, true); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"met ok 200", "unknown invalid 300", "MISSED invalid", "\x1b[1;31mMISSED\x1b[0m: in 1 of 3"} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, &b)
		}
	}
}
