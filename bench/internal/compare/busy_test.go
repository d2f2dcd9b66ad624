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
// that only it suffered. A B that measured worse must not get the cause ByMachine.
func TestRecordsOfBusyMachine(t *testing.T) {
	changes := map[string]func(*result.Result){
		"equal":  func(*result.Result) {},
		"slower": func(r *result.Result) { r.Throughput.OpsPerSec /= 5 },
		"starved": func(r *result.Result) { // other programs took 80% of the machine
			r.Throughput.OpsPerSec /= 5
			r.Throughput.Window = 10e9
			r.Env.OthersNanos = 8e9 * int64(max(r.Env.Cores, 1))
		},
		"tail":   func(r *result.Result) { r.Latency.Response.P99 *= 30 },
		"behind": func(r *result.Result) { r.Validity.Add(reason.RateNotSustained.New(behind)) },
	}
	for _, c := range []struct{ busy, b, want string }{
		{"AB", "slower", Regression},
		{"AB", "behind", Regression},
		{"A", "slower", Regression},
		{"A", "behind", Regression},
		{"A", "equal", Inconclusive},
		{"B", "slower", Regression},
		{"B", "starved", Inconclusive},
		{"B", "tail", Inconclusive},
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
		if err != nil || r.Verdict != c.want || (r.Cause == result.ByMachine) != (c.b == "equal") {
			t.Errorf("%+v: got %s, cause %q: %q, %v", c, r.Verdict, r.Cause, r.Reasons, err)
		}
	}
}

// TestFlawHidesNoRegression checks that neither one failed operation nor one short record hides a tenfold latency.
func TestFlawHidesNoRegression(t *testing.T) {
	for _, gate := range []string{"mean", "writes.mean", "p99"} {
		s := drifting(1, 8, 0)
		for side, runs := range (attempts{s.A, s.B}) {
			for _, r := range runs {
				took := []int64{1e6, 1e7}[side]
				r.Latency.Response = result.Latency{P50: took, P99: took, Max: took, Mean: took, Count: 1e5}
				r.Throughput = result.Throughput{Window: 1e10, Ops: 1e5, OpsPerSec: 1e4, Failed: 1}
			}
		}
		s.B[0].Latency.Response.Count = 50
		r, err := Recorded(s.A, s.B, false, Options{Threshold: 0.03, Gates: []string{gate}})
		if err != nil || r.Verdict != Regression {
			t.Errorf("%s: got %s: %q, %v", gate, r.Verdict, r.Reasons, err)
		}
		r, err = Recorded(s.A, s.B, false, Options{Threshold: 0.03, Gates: []string{"max"}})
		if m := r.Metrics[len(r.Metrics)-1]; err != nil || m.Name != "max" || m.Verdict != Unclear {
			t.Errorf("neither side has a maximum: %+v, %v", m, err)
		}
	}
}

// TestNoteOfSettings checks that the record names a setting that differs, even if a side has no usable run.
func TestNoteOfSettings(t *testing.T) {
	s := drifting(1, 1, 0)
	s.A[0].Config.Nodes = 3
	s.B[0].Config.Nodes = 5
	s.B[0].Partial = true
	r, err := Recorded(s.A, s.B, false, DefaultOptions())
	if err != nil || !slices.Contains(r.Notes, `settings differ: nodes "3" and "5"`) {
		t.Errorf("%+v, %v", r, err)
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
	if trend := TrendOf(nil, runs, 0.03, false); len(trend.Series) != 1 || len(trend.Series[0].Tracks[0].Points) != 8 {
		t.Errorf("%+v", trend)
	}
}

// TestEveryRunFarWorse checks that the scatter of a slow build's runs on a busy machine does not save it.
func TestEveryRunFarWorse(t *testing.T) {
	for _, paired := range []bool{false, true} {
		s := Sets{Paired: paired}
		for _, slower := range []float64{1.7, 1.8, 1.9, 9, 20, 40} {
			a := result.Result{Throughput: result.Throughput{OpsPerSec: 1000}}
			makeBusy(&a)
			b := a
			b.Throughput.OpsPerSec /= slower
			s.A = append(s.A, &a)
			s.B = append(s.B, &b)
		}
		r := Evaluate(s, DefaultOptions())
		r.weighDisturbance(s, 0.07)
		if r.Verdict != Regression {
			t.Errorf("paired %v: %s: %q", paired, r.Verdict, r.Reasons)
		}
	}
}

// TestBusyMachineExplainsAnOpenLoopsMedian checks that an equal build does not fail because its requests queued on a busier
// runner. In a closed loop nothing queues, so the same median is a regression.
func TestBusyMachineExplainsAnOpenLoopsMedian(t *testing.T) {
	for rate, want := range map[float64]bool{0: true, 1000: false} {
		b := result.Result{Config: result.Config{Rate: rate}}
		makeBusy(&b)
		s := Sets{A: slices.Repeat([]*result.Result{{}}, 8), B: slices.Repeat([]*result.Result{&b}, 8)}
		if got := s.farWorse(metricNamed("p50"), []float64{1}, []float64{30}); got != want {
			t.Errorf("at the rate %v, B is far worse: %v", rate, got)
		}
	}
}

// TestDoubledLatency checks that a busy runner does not save a build whose best run is barely worse than A's worst.
func TestDoubledLatency(t *testing.T) {
	runs := func(p50s ...float64) (all []*result.Result) {
		for _, ms := range p50s {
			r := &result.Result{Config: result.Config{Rate: 600}}
			r.Latency.Response = result.Latency{P50: int64(ms * 1e6), P99: 1e8, Count: 2000}
			makeBusy(r)
			all = append(all, r)
		}
		return all
	}
	a := runs(16.3, 11.3, 19.7, 12.9, 5.7, 9.2)
	for _, c := range []struct {
		s    Sets
		want string
	}{
		{Sets{A: a, B: runs(23.5, 28.2, 25.1, 35.3, 28, 20)}, Regression},
		{Sets{A: a, B: runs(23.5, 28.2, 20, 35.3, 28, 25.1), Paired: true}, Regression},
		{Sets{A: a, B: runs(33, 28, 40, 30, 12, 19), Paired: true}, Regression},
		{Sets{A: a, B: runs(33, 28, 40, 30, 5, 9), Paired: true}, Inconclusive},
	} {
		r := Evaluate(c.s, DefaultOptions())
		r.weighDisturbance(c.s, 0.07)
		if r.Verdict != c.want {
			t.Errorf("paired %v: %s, want %s: %q", c.s.Paired, r.Verdict, c.want, r.Reasons)
		}
	}
}
