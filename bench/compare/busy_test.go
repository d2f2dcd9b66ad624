package compare

import (
	"fmt"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

func makeBusy(r *result.Result) {
	r.Validity.Busy = true
	r.Validity.Add(reason.MachineBusy.New("the machine was busy"))
}

// TestRecordsOfBusyMachine checks that a busy runner hides no regression, and that a side is not blamed for a disturbance
// that only it suffered.
func TestRecordsOfBusyMachine(t *testing.T) {
	changes := map[string]func(*result.Result){
		"equal":  func(*result.Result) {},
		"slower": func(r *result.Result) { r.Throughput.OpsPerSec /= 5 },
		"behind": func(r *result.Result) { r.Validity.Add(reason.RateNotSustained.New(behind)) },
	}
	for _, c := range []struct{ busy, b, want string }{
		{"AB", "slower", Regression},
		{"AB", "behind", Regression},
		{"A", "slower", Regression},
		{"A", "behind", Regression},
		{"A", "equal", Inconclusive},
		{"B", "slower", Inconclusive},
		{"B", "behind", Inconclusive},
	} {
		s := drifting(1, 8, 0)
		for _, side := range c.busy {
			for _, r := range (attempts{s.A, s.B})[side-'A'] {
				makeBusy(r)
			}
		}
		for _, r := range s.B {
			changes[c.b](r)
		}
		r, err := Recorded(s.A, s.B, false, DefaultOptions())
		if err != nil || r.Verdict != c.want || (r.Cause == result.ByMachine) != (c.want == Inconclusive) {
			t.Errorf("%+v: got %s, cause %q: %q, %v", c, r.Verdict, r.Cause, r.Reasons, err)
		}
	}
}

// TestBusySlices checks that a pair is disturbed if its slices were, even if they report another reason first.
func TestBusySlices(t *testing.T) {
	s := sliceOf(50, 0, reason.TooFewSamples)
	makeBusy(s.Run)
	if v := pooledValidity(slices.Repeat([]bench.Slice{s}, 3)); !v.Busy || !v.Disturbed() {
		t.Errorf("%+v", v)
	}
}

// TestTrendOfLoads checks that each record of a running cluster is a point, although one busy generator made them all.
func TestTrendOfLoads(t *testing.T) {
	var runs []TrendRun
	for night, r := range drifting(1, 8, 0).A {
		r.Config.Cluster = bench.Remote
		r.Env.Commit = "1a2b3c4"
		makeBusy(r)
		runs = append(runs, TrendRun{fmt.Sprint("night-", night), r})
	}
	if trend := TrendOf(runs, 0.03, false); len(trend.Series) != 1 || len(trend.Series[0].Tracks[0].Points) != 8 {
		t.Errorf("%+v", trend)
	}
}
