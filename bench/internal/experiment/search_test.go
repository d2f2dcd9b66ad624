package experiment

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// searched returns a search plan and settings with the given objective.
func searched(t *testing.T, objective string) (*Search, bench.Config) {
	slo, err := result.ParseSLO(objective)
	if err != nil {
		t.Fatal(err)
	}
	c := bench.DefaultConfig()
	c.SLOs, c.Load.Seed = []result.SLO{slo}, 1
	return &Search{From: 1000, Repeats: 3, Precision: 0.05}, c
}

// loaded models a queue whose latency rises with utilization. Runs above its capacity are invalid. flaky is the
// percentage of runs that are randomly slow.
type loaded struct {
	capacity  float64
	flaky     int
	generator bool // whether the generator, not the cluster, is the bottleneck
	rng       *rand.Rand
	runs      int
	lost      bool
}

func (s *loaded) run(_ context.Context, c bench.Config) (*result.Result, error) {
	s.runs++
	r := valid()
	rho := c.Load.Rate / s.capacity
	p99 := int64(1e9)
	if rho < 1 {
		p99 = int64(1e6 / (1 - rho))
	} else {
		r.Validity.Add(reason.Other.New("saturated"))
	}
	if s.rng.IntN(100) < s.flaky {
		p99 *= 100
	}
	at := func(v int64) result.Latency {
		return result.Latency{P50: v / 2, P90: v / 2, P99: v, P999: v, Max: v, Mean: v / 2, Count: 1000}
	}
	r.Latency.Response, r.Latency.Service = at(p99), at(p99)
	if s.generator {
		r.Latency.Service, r.Latency.Lag = at(1e6), at(p99)
	}
	r.Throughput.OpsPerSec = min(c.Load.Rate, s.capacity)
	if s.lost && s.runs > 3 {
		r.Safety.Verdict, r.Safety.Lost = result.Violated, 1
	}
	return r, nil
}

func newLoaded(capacity float64) *loaded {
	return &loaded{capacity: capacity, rng: rand.New(rand.NewPCG(1, 1))}
}

// TestFinds checks that the search finds the right rate despite occasional outliers. The model's p99 reaches 5 ms at
// 80% of its capacity.
func TestFinds(t *testing.T) {
	for _, capacity := range []float64{30, 1250, 5000, 1e6} {
		for _, flaky := range []int{0, 10} {
			s := newLoaded(capacity)
			s.flaky = flaky
			p, c := searched(t, "p99<5ms")
			r, err := try[*SearchRecord](t, p, c, s.run)
			if err != nil || r.Verdict != Found {
				t.Fatalf("capacity %v: %+v, %v", capacity, r, err)
			}
			truth := 0.8 * capacity
			if r.Best > truth*1.001 || flaky == 0 && (r.Best < truth/1.06 || r.Missed/r.Best > 1.06) || r.Best < truth/2 {
				t.Errorf("capacity %v, %d%% flaky: found %v to %v, the truth is %v", capacity, flaky, r.Best, r.Missed, truth)
			}
			if s.runs > 70 {
				t.Errorf("capacity %v: %d runs", capacity, s.runs)
			}
			for i, p := range r.Curve[1:] {
				if p.Rate <= r.Curve[i].Rate || len(p.Runs) == 0 {
					t.Errorf("the curve is not in order: %v", p)
				}
			}
		}
	}
}

// TestLucky checks that the search continues at lower rates if the only passing run turns out to be an outlier.
func TestLucky(t *testing.T) {
	s, n := newLoaded(1500), 0 // the initial rate, 1000, passes only in the very first run
	p, c := searched(t, "p99<2ms")
	r, err := try[*SearchRecord](t, p, c, func(ctx context.Context, c bench.Config) (*result.Result, error) {
		r, err := s.run(ctx, c)
		if n++; n == 1 {
			r.Latency.Response.P99 = 1
		}
		return r, err
	})
	if err != nil || r.Verdict != Found || r.Best > 750 || r.Best < 700 {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestLateGeneratorCause checks that a search gives the run's own cause for a late generator, and guesses none. A
// generator that the hypervisor delayed does not need more CPU time.
func TestLateGeneratorCause(t *testing.T) {
	for want, change := range map[string]func(*result.Result){
		"the cause is unclear; if they waited for earlier operations, raise --inflight": func(r *result.Result) {
			r.Bottleneck = result.Bottleneck{Limit: result.LimitLink, Text: "x"}
		},
		"raise --inflight": func(r *result.Result) {
			r.Bottleneck = result.Bottleneck{Limit: result.LimitInflight, Text: "raise --inflight"}
		},
		"the hypervisor took 7%": func(r *result.Result) { r.Validity.Add(reason.GeneratorLate.New("the hypervisor took 7%%")) },
	} {
		p, c := searched(t, "p99<5ms")
		s := newLoaded(1e4)
		s.generator = true
		r, err := try[*SearchRecord](t, p, c, func(ctx context.Context, c bench.Config) (*result.Result, error) {
			r, err := s.run(ctx, c)
			if r.Latency.Response.P99 >= 5e6 {
				change(r)
			}
			return r, err
		})
		if err != nil || r.Verdict != Generator || !strings.HasSuffix(r.Notes[0], "sent late; "+want) {
			t.Errorf("want %q, got %+v, %v", want, r, err)
		}
	}
}

// TestNoAnswer checks the outcomes in which the search cannot name the cluster's maximum rate: no rate passes, --to or
// the generator is the limit, runs are invalid or violate safety, or the search is interrupted.
func TestNoAnswer(t *testing.T) {
	p, c := searched(t, "p99<5ms")
	if r, err := try[*SearchRecord](t, p, c, newLoaded(0.5).run); err != nil || r.Verdict != None || r.Best != 0 {
		t.Errorf("%+v, %v", r, err)
	}
	bounded := *p
	bounded.To = 3000
	if r, err := try[*SearchRecord](t, &bounded, c, newLoaded(1e6).run); err != nil || r.Best != 3000 || r.Missed != 0 || len(r.Notes) != 1 {
		t.Errorf("%+v, %v", r, err)
	}
	s := newLoaded(1e4)
	s.generator = true
	if r, err := try[*SearchRecord](t, p, c, s.run); err != nil || r.Verdict != Generator || r.Best < 7000 || !strings.Contains(r.Notes[0], "generator is the limit") {
		t.Errorf("%+v, %v", r, err)
	}
	_, always := searched(t, "p99<2s") // with this loose objective, only invalid runs limit the search
	if r, err := try[*SearchRecord](t, p, always, newLoaded(1e4).run); err != nil || r.Verdict != Found || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "2 of 2 runs were invalid and did not meet the objectives: saturated") {
		t.Errorf("%+v, %v", r, err)
	}
	s = newLoaded(1e4)
	s.lost = true
	r, err := try[*SearchRecord](t, p, c, s.run)
	if err != nil || r.Verdict != result.Violated || r.Best != 0 || len(r.Curve) != 0 {
		t.Errorf("%+v, %v", r, err)
	}
	shows(t, r, "1 lost")
	s = newLoaded(1e4)
	stopped := func(after int) (*SearchRecord, error) {
		n := 0
		return try[*SearchRecord](t, p, c, func(ctx context.Context, c bench.Config) (*result.Result, error) {
			if n++; n > after {
				return nil, bench.ErrInterrupted
			}
			return s.run(ctx, c)
		})
	}
	if r, err := stopped(3); err != nil || !r.Partial || r.Best != 4000 || len(r.Curve) != 3 {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := stopped(0); !errors.Is(err, bench.ErrInterrupted) {
		t.Error(err)
	}
	// The run that was interrupted is still reported.
	r, err = try[*SearchRecord](t, p, c, func(ctx context.Context, c bench.Config) (*result.Result, error) {
		r, err := newLoaded(1e4).run(ctx, c)
		r.Partial, r.Throughput.Ops = true, 100
		return r, err
	})
	if err != nil || !r.Partial || r.Best != 0 || len(r.Curve) != 1 || len(r.Curve[0].Runs) != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestSearchReport checks that the text, Markdown and JSON reports agree.
func TestSearchReport(t *testing.T) {
	p, c := searched(t, "p99<5ms")
	r, err := try[*SearchRecord](t, p, c, newLoaded(1e4).run)
	if err != nil {
		t.Fatal(err)
	}
	shows(t, r, "best", result.Count(r.Best), "p99<5ms", "service p99")
}

// TestSearchRefuses checks that an invalid plan is rejected with an error that names the flag.
func TestSearchRefuses(t *testing.T) {
	for want, change := range map[string]func(*Search, *bench.Config){
		"--slo": func(_ *Search, c *bench.Config) { c.SLOs = nil }, "--from": func(p *Search, _ *bench.Config) { p.From = 0 }, "--to": func(p *Search, _ *bench.Config) { p.To = 10 },
		"--rounds": func(p *Search, _ *bench.Config) { p.Repeats = 2 }, "--precision": func(p *Search, _ *bench.Config) { p.Precision = 1 },
	} {
		p, c := searched(t, "p99<5ms")
		change(p, &c)
		if _, err := p.First(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// TestSearchOnABusyMachine checks that a short disturbance does not lower the result, and that a lasting one is reported.
func TestSearchOnABusyMachine(t *testing.T) {
	for _, c := range []struct {
		from, to int // runs in [from, to) are disturbed
		verdict  string
		best     float64
	}{{2, 4, Found, 7500}, {3, 1000, Busy, 2000}, {1, 1000, Busy, 0}} {
		s, n := newLoaded(1e4), 0
		p, config := searched(t, "p99<5ms")
		r, err := try[*SearchRecord](t, p, config, func(ctx context.Context, config bench.Config) (*result.Result, error) {
			r, err := s.run(ctx, config)
			if n++; n >= c.from && n < c.to {
				r.Latency.Response.P99 = 1e9
				r.Validity.Add([]reason.Code{reason.MachinePaused, reason.MachineBusy}[n%2].New("disturbed"))
			}
			return r, err
		})
		if err != nil || r.Verdict != c.verdict || r.Best < c.best {
			t.Errorf("runs %d to %d were disturbed: %+v, %v", c.from, c.to, r, err)
		}
	}
}

// TestSearchWithABusyEnd checks that the verdict stays Found if only the extra runs that complete the curve are
// disturbed.
func TestSearchWithABusyEnd(t *testing.T) {
	s, disturbed := newLoaded(1e4), 0
	p, config := searched(t, "p99<5ms")
	p.From = 7000
	r, err := try[*SearchRecord](t, p, config, func(ctx context.Context, config bench.Config) (*result.Result, error) {
		r, err := s.run(ctx, config)
		if config.Load.Rate < 6000 {
			disturbed++
			r.Validity.Busy = true
			r.Validity.Add(reason.MachineBusy.New("the machine was busy"))
		}
		return r, err
	})
	if err != nil || r.Verdict != Found || r.Best < 7500 || disturbed == 0 {
		t.Errorf("%d runs were disturbed: %+v, %v", disturbed, r, err)
	}
}

// TestSearchWithWeakEvidence checks that a slow cluster on a busy machine gets its true rate. Each run is disturbed, and
// the configured duration gives too few samples for the objective.
func TestSearchWithWeakEvidence(t *testing.T) {
	s := newLoaded(100)
	p, config := searched(t, "p99.9<5ms")
	config.Load.Duration = time.Second
	r, err := try[*SearchRecord](t, p, config, func(ctx context.Context, c bench.Config) (*result.Result, error) {
		r, err := s.run(ctx, c)
		r.Validity.Busy = true
		r.Validity.Add(reason.MachineBusy.New("busy"))
		r.Latency.Response.Count = int64(c.Load.Rate * c.Load.Duration.Seconds())
		if r.Latency.Response.Count < 1000 {
			r.Validity.Add(reason.TooFewSamples.New("too few"))
		}
		if c.Load.Rate > 100 && c.Load.Duration > time.Second {
			t.Errorf("the hopeless run at %v/s was extended", c.Load.Rate)
		}
		return r, err
	})
	if err != nil || r.Verdict != Busy || r.Best < 75 || r.Best > 80 {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestSearchKeepsACleanPass checks that a lasting disturbance neither outvotes a pass nor drives the search below it.
func TestSearchKeepsACleanPass(t *testing.T) {
	s := newLoaded(1e4)
	p, config := searched(t, "p99<5ms")
	r, err := try[*SearchRecord](t, p, config, func(ctx context.Context, c bench.Config) (*result.Result, error) {
		r, err := s.run(ctx, c)
		if s.runs > 1 {
			r.Latency.Response.P99, r.Validity.Busy = 1e9, true
			r.Validity.Add(reason.MachineBusy.New("busy"))
		}
		return r, err
	})
	if err != nil || r.Verdict != Busy || r.Best != p.From || r.Curve[0].Rate != p.From {
		t.Fatalf("%+v, %v", r, err)
	}
	shows(t, r, "1 of 3", "4 repeated")
}

// TestSearchOfSizeOnABusyMachine checks that other programs are not blamed for a figure that they cannot change.
func TestSearchOfSizeOnABusyMachine(t *testing.T) {
	s := newLoaded(1e4)
	p, config := searched(t, "wal_bytes<10")
	r, err := try[*SearchRecord](t, p, config, func(ctx context.Context, config bench.Config) (*result.Result, error) {
		r, err := s.run(ctx, config)
		r.Cost.WALBytes = 100
		r.Validity.Add(reason.MachineBusy.New("busy"))
		return r, err
	})
	if err != nil || r.Verdict != None {
		t.Errorf("%+v, %v", r, err)
	}
}
