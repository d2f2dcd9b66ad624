package compare

import (
	"context"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// onBusyMachine compares two sides whose runs are all disturbed, and at first too short. A takes 1 ms, and B is slower
// by a factor. noise is the standard deviation of the logarithms.
func onBusyMachine(t *testing.T, seed uint64, slower, noise float64, objective string) *Report {
	rng, samples := rand.New(rand.NewPCG(seed, 0)), 400.0
	slo, err := result.ParseSLO(objective)
	if err != nil {
		t.Fatal(err)
	}
	c := Config{Options: DefaultOptions(), Rounds: RunsMin, Detect: 0.07}
	c.SLOs = []result.SLO{slo}
	c.Extend = func(shortfall float64) bool { samples *= shortfall; return true }
	c.Run = func(_ context.Context, _ <-chan struct{}, o Order) (*result.Result, error) {
		took := func() float64 { return 1e6 * math.Pow(slower, float64(o.Side)) * math.Exp(noise*rng.NormFloat64()) }
		r := &result.Result{Validity: result.Validity{Busy: true}, Cost: result.Cost{CPU: took()}}
		r.Validity.Add(reason.MachineBusy.New("busy"))
		r.Throughput.OpsPerSec = 1e9 / took()
		r.Latency.Response = result.Latency{P50: int64(took()), P99: int64(took()), Count: int64(samples)}
		return r, nil
	}
	r, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestDisturbedPairsAreEvidence checks that a busy machine hides neither a regression nor the lack of a decision.
func TestDisturbedPairsAreEvidence(t *testing.T) {
	for _, c := range []struct {
		slower, noise   float64
		objective, want string
	}{
		{13, 0.3, "p99<1s", Regression},
		{1, 0.001, "p99.9<1s", OK}, // the objective needs longer runs
		{1, 2, "p99<1h", Inconclusive},
		{1, 0.001, "p99<1us", Inconclusive}, // both sides miss it, perhaps because of the machine
		{1.02, 0.001, "p99<1010us", result.Missed},
	} {
		r := onBusyMachine(t, 1, c.slower, c.noise, c.objective)
		if r.Verdict != c.want || r.RunsB != RunsMin || (r.Cause == result.ByMachine) != (c.want == Inconclusive) {
			t.Errorf("%+v: %s, cause %q, after %d pairs: %q", c, r.Verdict, r.Cause, r.RunsB, r.Reasons)
		}
	}
	alarms := 0
	for seed := range uint64(200) {
		if onBusyMachine(t, seed, 1, 0.3, "p99<1s").Verdict == Regression {
			alarms++
		}
	}
	if alarms > 2 {
		t.Errorf("%d false alarms in 200 comparisons of equal sides", alarms)
	}
}

// If even the longest runs have too few samples, the report must say why it has no pairs.
func TestTooShortToTheEnd(t *testing.T) {
	c := Config{Options: DefaultOptions(), Rounds: 1, Extend: func(float64) bool { return true }}
	c.Run = func(context.Context, <-chan struct{}, Order) (*result.Result, error) {
		r := &result.Result{}
		r.Latency.Response.Count = 10
		r.Validity.Add(reason.TooFewSamples.New("too few samples"))
		return r, nil
	}
	r, err := Run(t.Context(), c)
	if err != nil || r.Verdict != Inconclusive || !strings.Contains(strings.Join(r.Reasons, "; "), "too few samples") {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestSteadyCPUDecidesNothing checks that equal CPU times do not pass a build whose throughput may be far lower.
func TestSteadyCPUDecidesNothing(t *testing.T) {
	s := Sets{Paired: true}
	for i := range RunsMin {
		a := result.Result{Cost: result.Cost{CPU: 1}, Throughput: result.Throughput{OpsPerSec: 100}}
		a.Validity.Add(reason.MachineBusy.New("busy"))
		b := a
		b.Throughput.OpsPerSec = float64(40 + 15*i)
		s.A, s.B = append(s.A, &a), append(s.B, &b)
	}
	r := Evaluate(s, DefaultOptions())
	r.weighDisturbance(s, 0.07)
	if r.Verdict != Inconclusive {
		t.Errorf("%s, with %q", r.Verdict, r.Undecided)
	}
}

// TestMixedPrograms checks that a program is not judged against one of an older release, which does other work.
func TestMixedPrograms(t *testing.T) {
	for from, want := range map[string]string{"apply": Inconclusive, "client": Regression} {
		s := Sets{Paired: true}
		for range RunsMin {
			s.A = append(s.A, &result.Result{Cost: result.Cost{CPU: 1}, Safety: result.Safety{CommandsFrom: from}})
			s.B = append(s.B, &result.Result{Cost: result.Cost{CPU: 2},
				Safety: result.Safety{CommandsFrom: "client", NotChecked: []string{"results"}}})
		}
		r := Evaluate(s, DefaultOptions())
		r.conclude(s, attempts{s.A, s.B}, DefaultOptions())
		if r.Verdict != want || len(r.Notes) != 1 || r.Notes[0] != "not checked for B: results" {
			t.Errorf("%s: %s, %q, %q", from, r.Verdict, r.Reasons, r.Notes)
		}
	}
}

// Disturbed pairs that are between 3 and 30 times slower must not stretch the interval until it includes 1.
func TestWideningIsBounded(t *testing.T) {
	disturbed := []*result.Result{{Validity: result.Validity{Reasons: []string{"the machine was busy"}}}}
	s := Sets{A: disturbed, B: disturbed}
	if e := s.widened(stats.Estimate{Lo: math.Log(3), Hi: math.Log(30)}); e.Lo < math.Log(1.4) || e.Lo >= math.Log(3) {
		t.Errorf("the interval begins at a ratio of %.2f", math.Exp(e.Lo))
	}
}
