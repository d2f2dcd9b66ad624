package compare

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// sliceOf returns a closed loop's slice of 250 ms with fast operations of 1 ms. If stalled is not 0, that many more
// wait for 500 ms, and end 250 ms after the load.
func sliceOf(fast, stalled int64, code reason.Code) bench.Slice {
	h := load.NewHistogram()
	_ = errors.Join(h.RecordValues(1e6, fast), h.RecordValues(500e6, stalled))
	run := &result.Result{Throughput: result.Throughput{Window: 250e6, Drained: uint64(stalled)},
		Histograms: &result.Histograms{Response: result.NewHistogram(h)}}
	if stalled > 0 {
		run.Intervals = []result.Interval{{Length: 500e6}}
	}
	return bench.Slice{Ops: uint64(fast), Code: code, Cost: result.Cost{CPU: 1}, Run: run}
}

// TestPoolKeepsStalls stalls one of B's four slices. A median would hide that, and so would dropping the slice because it
// fell behind or has few samples.
func TestPoolKeepsStalls(t *testing.T) {
	even := slices.Repeat([]bench.Slice{sliceOf(1000, 0, "")}, 4)
	for _, code := range []reason.Code{"", reason.TooFewSamples, reason.RateNotSustained, reason.GeneratorLate} {
		pair, err := (&driver{}).combine([2][]bench.Slice{even, append(even[:3:3], sliceOf(0, 50, code))})
		if err != nil {
			t.Fatal(err)
		}
		for side, want := range []string{"valid 4000 1.00 ms 1.00 ms", "valid 2440 1.00 ms 500 ms"} {
			r := pair[side]
			got := fmt.Sprint(r.Validity.Verdict, " ", r.Throughput.OpsPerSec, " ", result.Duration(r.Latency.Response.P50),
				" ", result.Duration(r.Latency.Response.P99))
			if got != want {
				t.Errorf("code %q, side %d: got %s, want %s", code, side, got, want)
			}
		}
	}
}

// TestRatesWithHeavyTails runs whole comparisons, including the rule that adds pairs. Pooled percentiles keep the pauses
// of the machine too: here one run in ten has a p99 of up to 20 times the usual. Equal builds must still pass, and a
// stall must still fail.
func TestRatesWithHeavyTails(t *testing.T) {
	testutil.Long(t)
	regressions := func(trials uint64, stall float64) (n int) {
		for seed := range trials {
			rng := rand.New(rand.NewPCG(seed, 1))
			run := func(_ context.Context, _ <-chan struct{}, o Order) (*result.Result, error) {
				r := synthetic(rng, 1)
				factor := math.Pow(stall, float64(o.Side))
				if rng.IntN(10) == 0 {
					factor = max(factor, math.Pow(20, rng.Float64()))
				}
				r.Latency.Response.P99 = int64(factor * float64(r.Latency.Response.P99))
				return r, nil
			}
			r, err := Run(t.Context(), Config{Options: DefaultOptions(), Rounds: 8, RoundsMax: 12, Detect: 0.07, Run: run})
			if err != nil {
				t.Fatal(err)
			}
			if r.Verdict != OK {
				n++
			}
		}
		return n
	}
	falseAlarms, found := regressions(500, 1), regressions(100, 6.5)
	t.Logf("%d of 500 equal builds failed, and %d of 100 with a stall", falseAlarms, found)
	if falseAlarms > 5 || found < 95 {
		t.Error("want at most 1% and at least 95%")
	}
}

// TestAnyGate checks gates on figures that can be 0, endless or missing. None of those may pass for lack of a ratio.
func TestAnyGate(t *testing.T) {
	for _, c := range []struct {
		gate, want string
		changeB    func(*result.Result)
	}{
		{"outage", OK, func(*result.Result) {}},
		{"outage", Regression, func(r *result.Result) { r.Faults[0].Outage *= 2 }},
		{"outage", Regression, func(r *result.Result) { r.Faults[0].Outage = result.Never }},
		{"outage", Inconclusive, func(r *result.Result) { r.Faults = nil }},
		{"p99.9", Regression, func(r *result.Result) { r.Latency.Response.P999 *= 3 }},
		{"p99.9", Inconclusive, func(r *result.Result) { r.Latency.Response.Count = 999 }},
		{"elections", OK, func(*result.Result) {}},
		{"elections", Regression, func(r *result.Result) { r.Nodes[0].Elections = 1 }},
		{"throughput.ops", Regression, func(r *result.Result) { r.Throughput.Ops /= 2 }},
		{"store.updates", Regression, func(r *result.Result) { r.Store.Updates /= 2 }},
		{"throughput.ops", OK, func(r *result.Result) { r.Throughput.Ops *= 2 }},
	} {
		s := drifting(1, 8, 0)
		for _, r := range slices.Concat(s.A, s.B) {
			r.Throughput.Window = 4e9
			r.Faults = []result.Fault{{Outage: 50e6}}
			r.Store = &result.Store{Updates: 1000}
		}
		for _, r := range s.B {
			c.changeB(r)
		}
		r, err := Recorded(s.A, s.B, false, Options{Threshold: 0.03, Gates: []string{"cpu", c.gate}})
		if err != nil || r.Verdict != c.want {
			t.Errorf("%s: got %s %q, %v; want %s", c.gate, r.Verdict, r.Reasons, err, c.want)
		}
	}
}

// TestGateOnOutageCutShort checks that two outages do not pass as equal merely because the same repair ended both.
func TestGateOnOutageCutShort(t *testing.T) {
	const failedOver, untilRepair = 300e6, 1050e6
	for _, c := range []struct {
		a, b  int64
		nodes []int
		want  string
	}{
		{untilRepair, untilRepair, []int{1}, Inconclusive},
		{result.Never, result.Never, []int{1, 2, 3}, Inconclusive},
		{failedOver, untilRepair, []int{1}, Regression},
		{untilRepair, failedOver, []int{1}, OK},
		{untilRepair, untilRepair, []int{1, 2, 3}, OK},
	} {
		s := drifting(1, 8, 0)
		inject := func(runs []*result.Result, outage int64) {
			for _, r := range runs {
				r.Config.Nodes = 3
				r.Throughput.Window = 4e9
				r.Faults = []result.Fault{{Nodes: c.nodes, At: 1e9, Healed: 2e9, OutageAt: 1e9, Outage: outage}}
			}
		}
		inject(s.A, c.a)
		inject(s.B, c.b)
		r, err := Recorded(s.A, s.B, false, Options{Threshold: 0.03, Gates: []string{"outage"}})
		if err != nil || r.Verdict != c.want {
			t.Errorf("%+v: got %s %q, %v", c, r.Verdict, r.Reasons, err)
		}
	}
}
