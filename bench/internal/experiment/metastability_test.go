package experiment

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
)

// system models a cluster as a bounded queue. An overload can put it into a degraded state with lower capacity.
type system struct {
	capacity float64       // operations per second
	fails    uint64        // additional failed operations per interval
	broken   float64       // capacity in the degraded state; 0 if it never degrades
	heals    time.Duration // how long it stays degraded after the overload; 0 means forever
}

func (s *system) run(_ context.Context, c bench.Config) (*result.Result, error) {
	r := valid()
	r.Throughput.OpsPerSec = s.capacity
	if c.Load.Rate == 0 {
		return r, nil
	}
	const step = 100 * time.Millisecond
	b := c.Load.Bursts[0]
	queue := 0.0
	for at := time.Duration(0); at < c.Load.Duration; at += step {
		offered, capacity := c.Load.Rate, s.capacity
		if at >= b.At && at < b.At+b.For {
			offered *= b.Factor
		}
		if s.broken > 0 && at >= b.At && (s.heals == 0 || at < b.At+b.For+s.heals) {
			capacity = s.broken
		}
		queue += offered * step.Seconds()
		done := min(queue, capacity*step.Seconds())
		queue = min(queue-done, s.capacity*c.Load.Patience.Seconds())
		p99 := int64(2*time.Millisecond) + int64(queue/capacity*1e9)
		r.Intervals = append(r.Intervals, result.Interval{Start: int64(at), Length: int64(step),
			Ops: uint64(done + 0.5), Failed: s.fails, P50: p99 / 2, P99: p99, Max: p99})
	}
	return r, nil
}

// TestRecovery checks that a cluster that stays degraded or relapses is reported as not recovered, and that one that
// only needs to drain its backlog is reported as recovered.
func TestRecovery(t *testing.T) {
	for name, c := range map[string]struct {
		system  system
		peak    float64
		verdict string
		from    time.Duration
		to      time.Duration
	}{
		"bounded queue": {system{capacity: 1000}, 0, Recovered, 3 * time.Second, 6 * time.Second},
		"late": {system{capacity: 1000, broken: 500, heals: 10 * time.Second}, 0, Recovered,
			12 * time.Second, 16 * time.Second},
		"never":                    {system{capacity: 1000, broken: 700}, 0, NotRecovered, result.Never, result.Never},
		"the peak was understated": {system{capacity: 1000}, 400, result.Invalid, result.Never, result.Never},
		"failures all the time":    {system{capacity: 1000, fails: 3}, 0, result.Invalid, result.Never, result.Never},
		"the peak was overstated":  {system{capacity: 1000}, 2000, result.Invalid, result.Never, result.Never},
	} {
		p := DefaultMetastability()
		p.Peak = c.peak
		r, err := try[*MetastabilityRecord](t, &p, bench.DefaultConfig(), c.system.run)
		if err != nil {
			t.Fatal(err)
		}
		at := time.Duration(r.Recovered)
		if r.Verdict != c.verdict || at < c.from || at > c.to {
			t.Errorf("%s: %s after %v, %q", name, r.Verdict, at, r.Reasons)
		}
		if len(r.Phases) != 4 || r.Phases[1].Offered < 1.99*r.Peak {
			t.Errorf("%s: %+v", name, r.Phases)
		}
	}
	lasting := &system{capacity: 1000}
	apart := DefaultMetastability()
	a, err := try[*MetastabilityRecord](t, &apart, bench.DefaultConfig(),
		func(ctx context.Context, c bench.Config) (*result.Result, error) {
			r, err := lasting.run(ctx, c)
			r.Safety.Apart = "node 1 lags"
			return r, err
		})
	if err != nil || a.Verdict != NotRecovered || !slices.Contains(a.Reasons, "node 1 lags") {
		t.Errorf("%+v, %v", a, err)
	}
	relapse := &system{capacity: 1000}
	p := DefaultMetastability()
	r, err := try[*MetastabilityRecord](t, &p, bench.DefaultConfig(),
		func(ctx context.Context, c bench.Config) (*result.Result, error) {
			r, err := relapse.run(ctx, c)
			for i := len(r.Intervals) * 3 / 4; i < len(r.Intervals); i++ {
				r.Intervals[i].Ops = 0
			}
			return r, err
		})
	if err != nil || r.Verdict != NotRecovered || r.Recovered == result.Never ||
		!strings.Contains(strings.Join(r.Reasons, ""), "recovered briefly") {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestPeakKnown checks that an experiment interrupted after measuring the peak still reports the peak.
func TestPeakKnown(t *testing.T) {
	s, runs := &system{capacity: 1000}, 0
	p := DefaultMetastability()
	r, err := try[*MetastabilityRecord](t, &p, bench.DefaultConfig(),
		func(ctx context.Context, c bench.Config) (*result.Result, error) {
			if runs++; runs > 2 {
				return nil, bench.ErrInterrupted
			}
			return s.run(ctx, c)
		})
	if err != nil || !r.Partial || r.Peak != 1000 || r.Verdict != result.Invalid ||
		strings.Join(r.Reasons, "") != "it was interrupted" {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestMetastabilityReport checks that every format shows the verdict, and that a run that lost writes shows no
// measurements.
func TestMetastabilityReport(t *testing.T) {
	s, p := &system{capacity: 1000}, DefaultMetastability()
	r, err := try[*MetastabilityRecord](t, &p, bench.DefaultConfig(), s.run)
	if err != nil {
		t.Fatal(err)
	}
	shows(t, r, "recovered: ")
	if r, err = try[*MetastabilityRecord](t, &p, bench.DefaultConfig(), lossy(s.run)); err != nil {
		t.Fatal(err)
	}
	if text := shows(t, r, "3 lost"); strings.Contains(text, "overload  ") || len(r.Phases) != 0 {
		t.Errorf("numbers of a lossy run:\n%s", text)
	}
}
