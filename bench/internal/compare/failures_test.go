package compare

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

const (
	behind = "the rate was not sustained: 2 s behind"
	late   = "generator late: by 3ms"
)

// TestFailures checks that a side that fails the load is never mistaken for noise, and that noise is never a
// regression. Each case runs as recorded sets and as interleaved pairs.
func TestFailures(t *testing.T) {
	type change func(run int, r *result.Result)
	every := func(n int, text string) change {
		return func(run int, r *result.Result) {
			if run%n == 0 {
				r.Validity.Verdict, r.Validity.Reasons = result.Invalid, []string{text} // as in an old record
			}
		}
	}
	fails := func(share float64) change {
		return func(_ int, r *result.Result) {
			r.Latency.Response.Count = int64(r.Throughput.Ops)
			r.Throughput.Unknown = uint64(share * float64(r.Throughput.Ops))
		}
	}
	rarely := func(run int, r *result.Result) {
		if run < 2 {
			r.Throughput.Unknown = 1
		}
	}
	fine := func(int, *result.Result) {}
	busy := func(_ int, r *result.Result) {
		r.Validity.Busy = true
		r.Validity.Add(reason.RateNotSustained.New(behind))
		r.Validity.Add(reason.MachineBusy.New("the machine was busy"))
	}
	short := func(_ int, r *result.Result) {
		r.Latency.Response.Count = 40
		r.Validity.Add(reason.TooFewSamples.New("too few samples: 40"))
	}
	crawls := func(_ int, r *result.Result) {
		r.Throughput.OpsPerSec = 10
		r.Validity.Add(reason.TooFewSamples.New("too few samples: 40"))
	}
	for name, c := range map[string]struct {
		a, b    change
		slo     string
		verdict string
		cause   result.Cause
		says    string
	}{
		"B cannot keep up":        {fine, every(1, behind), "", Regression, "", "B failed the load"},
		"B sometimes cannot":      {fine, every(4, behind), "", OK, "", "may be chance"},
		"two timeouts are chance": {fine, rarely, "", OK, "", ""},
		"B crawls":                {fine, crawls, "", Regression, "", "throughput"},
		"A cannot keep up":        {every(1, behind), fine, "", Inconclusive, result.BySystem, behind},
		"neither keeps up":        {every(1, behind), every(1, behind), "", Inconclusive, result.BySystem, behind},
		"busy machine":            {busy, busy, "", Inconclusive, result.ByMachine, "machine was busy"},
		"late generator":          {fine, every(1, late), "", Inconclusive, result.ByMachine, "one side"},
		"runs too short":          {short, fine, "", Inconclusive, result.BySetup, "too few"},
		"B fails operations":      {fine, fails(0.01), "", Regression, "", "0.99% of B's"},
		"B fails more operations": {fails(0.001), fails(0.01), "", Regression, "", "unknown outcome"},
		"both fail as many":       {fails(0.001), fails(0.001), "", OK, "", ""},
		"neither has a p99":       {fails(0.1), fails(0.1), "", Inconclusive, result.BySetup, "no answer"},
		"B fails fewer":           {fails(0.01), fine, "", OK, "", ""},
		"objective missed":        {fine, fine, "p99<1us", result.Missed, "", "B missed p99<1us"},
		"objective met":           {fine, fine, "p99<1h", OK, "", ""},
		"objective not measured":  {fine, fine, "p95<1h", result.Missed, "", "no histogram"},
	} {
		o := DefaultOptions()
		if c.slo != "" {
			slo, err := result.ParseSLO(c.slo)
			if err != nil {
				t.Fatal(err)
			}
			o.SLOs = []result.SLO{slo}
		}
		measure := func(side, run int) *result.Result {
			r := synthetic(rand.New(rand.NewPCG(uint64(run), 1)), 1)
			[]change{c.a, c.b}[side](run, r)
			return r
		}
		var sets attempts
		for run := range 8 {
			sets = attempts{append(sets[0], measure(0, run)), append(sets[1], measure(1, run))}
		}
		recorded, err := Recorded(sets[0], sets[1], false, o)
		paired, err2 := Run(t.Context(), Config{Options: o, Rounds: 8,
			Run: func(_ context.Context, _ <-chan struct{}, o Order) (*result.Result, error) {
				return measure(o.Side, int(o.Seed)), nil
			}})
		if err := errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		for _, r := range []*Report{recorded, paired} {
			if name == "late generator" && r.Paired { // pairs share the machine's noise
				c.verdict = OK
				c.cause = ""
				c.says = ""
			}
			if r.Verdict != c.verdict || r.Cause != c.cause || !strings.Contains(fmt.Sprint(r.Reasons, r.Undecided), c.says) {
				t.Errorf("%s, paired %t: %s, cause %q: %q", name, r.Paired, r.Verdict, r.Cause, r.Reasons)
			}
		}
	}
}

// fixedSession is a Session whose slices are all the same.
type fixedSession struct {
	slice bench.Slice
	err   error
}

func (s fixedSession) Slice() (bench.Slice, error)  { return s.slice, s.err }
func (s fixedSession) End() (*result.Safety, error) { return &result.Safety{Verdict: result.OK}, nil }
func (s fixedSession) Kill()                        {}

// TestLiveGates checks that slices of an open loop are judged by latency. Throughput is fixed in an open loop, so a
// verdict based on throughput would miss a p50 regression.
func TestLiveGates(t *testing.T) {
	for rate, want := range map[float64]string{0: OK, 4000: Regression} {
		r, err := Run(t.Context(), Config{Options: DefaultOptions(), Rounds: 8, Slices: 3, Rates: [2]float64{rate, rate},
			Live: func(_ context.Context, side int, _ uint64) (Session, error) {
				return fixedSession{slice: bench.Slice{Ops: 990, OpsPerSec: 4000, P50: int64(1000 + 1000*side), P99: 5000,
					Cost: result.Cost{CPU: 3}}}, nil
			}})
		if err != nil {
			t.Fatal(err)
		}
		if r.Verdict != want {
			t.Errorf("at rate %v, twice the median latency is %s: %q", rate, r.Verdict, r.Reasons)
		}
	}
}

// TestLiveFailures checks that failed slices count against their own side only, and that a comparison without usable
// slices says why instead of printing NaN.
func TestLiveFailures(t *testing.T) {
	session := func(invalid string) fixedSession {
		return fixedSession{slice: bench.Slice{Ops: 990, OpsPerSec: 4000, P50: 1, P99: 2, Cost: result.Cost{CPU: 3},
			Invalid: invalid, Code: reason.Read("", invalid).Code}}
	}
	coded := func(code reason.Code, failed uint64) fixedSession {
		s := session(late) // the code decides, whatever the words
		s.slice.Code, s.slice.Failed = code, failed
		return s
	}
	failed := func(n uint64) fixedSession { return coded(reason.OperationsFailed, n) }
	for _, c := range []struct {
		sides         [2]fixedSession
		verdict, says string
	}{
		{[2]fixedSession{session(""), session(behind)}, Regression, "and A in 0 of"},
		{[2]fixedSession{session(late), failed(10)}, Regression, "1% of B's"},
		{[2]fixedSession{session(""), coded(reason.Backlog, 0)}, Regression, "and A in 0 of"},
		{[2]fixedSession{failed(1), failed(10)}, Regression, "1% of B's"},
		{[2]fixedSession{session(""), {err: crashError{errors.New("signal: killed")}}}, Regression, "signal: killed"},
		{[2]fixedSession{session(behind), session("")}, Inconclusive, behind},
		{[2]fixedSession{session(late), session("")}, OK, ""},
	} {
		var log strings.Builder
		r, err := Run(t.Context(), Config{Options: DefaultOptions(), Rounds: 6, Slices: 3,
			Live: func(_ context.Context, side int, _ uint64) (Session, error) { return c.sides[side], nil },
			Log:  func(format string, args ...any) { fmt.Fprintf(&log, format+"\n", args...) }})
		if err != nil || r.Verdict != c.verdict || !strings.Contains(strings.Join(r.Reasons, "\n"), c.says) ||
			strings.Contains(log.String(), "NaN") {
			t.Errorf("%+v: %+v, %v\n%s", c, r, err, &log)
		}
	}
}

// TestBehindInSlices checks that a side that cannot keep up is a regression even if its slices are too short to say
// so, and the other side's are all disturbed. A side that was asked for a lower rate is not behind.
func TestBehindInSlices(t *testing.T) {
	for rates, want := range map[[2]float64]string{{4000, 4000}: Regression, {4000, 2800}: Inconclusive} {
		sides := [2]fixedSession{{slice: bench.Slice{OpsPerSec: 4000, Invalid: late, Code: reason.GeneratorLate}},
			{slice: bench.Slice{OpsPerSec: 2800}}}
		r, err := Run(t.Context(), Config{Options: DefaultOptions(), Rounds: 6, Slices: 3, Rates: rates,
			Live: func(_ context.Context, side int, _ uint64) (Session, error) { return sides[side], nil }})
		if err != nil || r.Verdict != want {
			t.Errorf("rates %v: %+v, %v", rates, r, err)
		}
	}
}

// TestRareFailuresInSlices checks that two bad rounds of B are no regression, since a busy machine may cause them.
func TestRareFailuresInSlices(t *testing.T) {
	for _, invalid := range []string{"1 operations failed or have an unknown outcome", behind} {
		r, err := Run(t.Context(), Config{Options: DefaultOptions(), Rounds: 8, Slices: 3,
			Live: func(_ context.Context, side int, seed uint64) (Session, error) {
				s := bench.Slice{Ops: 990, OpsPerSec: 4000, P50: 1, P99: 2, Cost: result.Cost{CPU: 3}}
				if side == 1 && seed < 2 {
					s.Invalid = invalid
					s.Code = reason.Read("", invalid).Code
				}
				return fixedSession{slice: s}, nil
			}})
		if err != nil || r.Verdict != OK {
			t.Errorf("%s: %+v, %v", invalid, r, err)
		}
	}
}

// TestRecordedStores checks that a comparison says so if only one side filled its store.
func TestRecordedStores(t *testing.T) {
	var sets attempts
	for side := range sets {
		r := synthetic(rand.New(rand.NewPCG(1, 1)), 1)
		r.Config.SM, r.Config.Cluster = "kv", bench.Process
		sets[side] = []*result.Result{r}
	}
	for _, full := range []bool{false, true} {
		sets[1][0].Store = &result.Store{Full: full}
		r, err := Recorded(sets[0], sets[1], false, DefaultOptions())
		if err != nil || strings.Contains(strings.Join(r.Notes, "\n"), "--fill never") != full {
			t.Errorf("B filled its store: %t: %+v, %v", full, r, err)
		}
	}
}

// TestDifferentTimeouts checks that a side is not blamed for operations that only its own client gave up on.
func TestDifferentTimeouts(t *testing.T) {
	for timeout, want := range map[int64]string{1e9: Inconclusive, 1e10: Regression} {
		s := drifting(1, 8, 0)
		for _, r := range s.B {
			r.Timeout = timeout
			r.Throughput.Unknown = 100
		}
		r, err := Recorded(s.A, s.B, false, DefaultOptions())
		if err != nil || r.Verdict != want || r.Cause == result.ByMachine {
			t.Errorf("with %d ns: %s, cause %q: %q, %v", timeout, r.Verdict, r.Cause, r.Reasons, err)
		}
	}
}

// TestDifferentTimeoutsHideNoMissedObjective checks that B misses an objective whatever A's timeout was.
func TestDifferentTimeoutsHideNoMissedObjective(t *testing.T) {
	s := drifting(1, 8, 0)
	for _, r := range s.B {
		r.Timeout = 1e9
		r.Throughput.Unknown = 1e9
	}
	slo, err := result.ParseSLO("unanswered<1%")
	if err != nil {
		t.Fatal(err)
	}
	o := DefaultOptions()
	o.SLOs = []result.SLO{slo}
	r, err := Recorded(s.A, s.B, false, o)
	if err != nil || r.Verdict != result.Missed {
		t.Errorf("%s: %q, %v", r.Verdict, r.Reasons, err)
	}
}

// TestOldRecordShowsItsTimeout checks that a record from before --timeout does not seem to have had another load.
func TestOldRecordShowsItsTimeout(t *testing.T) {
	old, current := &result.Result{}, &result.Result{Timeout: 10e9}
	if a, b := loadOf(old), loadOf(current); a != b {
		t.Errorf("the loads differ:\n%s\n%s", a, b)
	}
}
