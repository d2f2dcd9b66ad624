package compare

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// machine simulates the host of a live comparison. Its speed drifts between slices by more than the effect to detect.
type machine struct {
	rng     *rand.Rand
	drift   float64
	order   strings.Builder
	opened  []uint64
	killed  int
	slices  int
	invalid map[int]bool // numbers of the slices that are invalid
	ends    int          // number of the slice that fails, or 0
	stop    chan struct{}
	stopsAt int // number of the slice that closes stop
	limit   time.Duration
	noise   float64 // extra noise in each slice's speed
	safety  result.Safety
}

// liveCluster is a fake Session.
type liveCluster struct {
	on   *machine
	side int
	slow float64
}

func (m *machine) open(_ context.Context, side int, seed uint64) (Session, error) {
	m.opened = append(m.opened, seed)
	return &liveCluster{m, side, 0.1 * float64(side)}, nil
}

func (c *liveCluster) Slice() (bench.Slice, error) {
	m := c.on
	m.order.WriteByte("AB"[c.side])
	m.slices++
	if m.slices == m.stopsAt {
		close(m.stop)
	}
	if m.slices == m.ends {
		return bench.Slice{}, errors.New("no disk")
	}
	m.drift = 0.95*m.drift + 0.05*m.rng.NormFloat64()
	speed := (1 - c.slow) * math.Exp(m.drift+(0.05+m.noise)*m.rng.NormFloat64())
	s := bench.Slice{Ops: 1000, OpsPerSec: 1e5 * speed, P50: int64(1e6 / speed), P99: int64(5e6 / speed),
		Cost: result.Cost{CPU: 2000 / speed, WALBytes: 84}}
	if m.invalid[m.slices] {
		s.Invalid = "for a test"
		s.Code = reason.Other
		s.OpsPerSec = 1
	}
	return s, nil
}

func (c *liveCluster) End() (*result.Safety, error) { return &c.on.safety, nil }
func (c *liveCluster) Kill()                        { c.on.killed++ }

func (m *machine) compare(rounds, most int) (*Report, error) {
	m.rng = rand.New(rand.NewPCG(3, 3))
	if m.safety.Verdict == "" {
		m.safety.Verdict = result.OK
	}
	return Run(context.Background(), Config{
		Options: DefaultOptions(), Rounds: rounds, RoundsMax: most, Detect: 0.07, Limit: m.limit, Seed: 40,
		Live: m.open, Slices: 4, Stop: m.stop,
	})
}

// TestLive checks that slices alternate between the sides, so that drift cancels out, and that warm-up slices and
// invalid slices are discarded.
func TestLive(t *testing.T) {
	m := &machine{invalid: map[int]bool{7: true}}
	r, err := m.compare(8, 40)
	if err != nil {
		t.Fatal(err)
	}
	if want := "ABBAABBAAB" + "BAABBAABBA"; !strings.HasPrefix(m.order.String(), want) {
		t.Errorf("order %s, want %s", m.order.String()[:20], want)
	}
	if len(m.opened) != m.killed || m.opened[0] != 40 || m.opened[1] != 40 || m.opened[2] != 41 {
		t.Errorf("seeds %v, %d killed", m.opened, m.killed)
	}
	if r.Verdict != Regression || r.RunsA < 8 || r.RunsA >= 40 {
		t.Errorf("%s after %d pairs", r.Verdict, r.RunsA)
	}
	detects := false
	for _, metric := range r.Metrics {
		if metric.Gate && metric.Detectable != nil && *metric.Detectable <= 0.07 {
			detects = true
		}
		if metric.Name == "cpu" && math.Abs(*metric.Ratio-1/0.9) > 0.04 {
			t.Errorf("cpu B/A %.3f, want %.3f", *metric.Ratio, 1/0.9)
		}
	}
	if !detects {
		t.Errorf("it ended after %d pairs before it could detect 7%%", r.RunsA)
	}
	if r, err := (&machine{}).compare(7, 0); err != nil || r.RunsA != 7 {
		t.Errorf("%v, %d pairs where no more were allowed", err, r.RunsA)
	}
}

// TestLiveLimit checks that Limit stops adding pairs on a very noisy machine, but only after the minimum number of
// pairs.
func TestLiveLimit(t *testing.T) {
	r, err := (&machine{limit: time.Nanosecond, noise: 1}).compare(8, 40)
	if err != nil || r.RunsA != 8 || !strings.Contains(strings.Join(r.Notes, " "), "8 pairs were made in") {
		t.Errorf("%v, %d pairs, %q", err, r.RunsA, r.Notes)
	}
}

// TestLiveEnds checks that a failure on one side ends the comparison and kills both clusters, and that too many invalid
// slices invalidate a round.
func TestLiveEnds(t *testing.T) {
	m := &machine{ends: 4}
	if _, err := m.compare(6, 6); err == nil || !strings.Contains(err.Error(), "side A: no disk") || m.killed != 2 {
		t.Errorf("%v, %d killed", err, m.killed)
	}
	m = &machine{safety: result.Safety{Verdict: result.Violated, Lost: 1}}
	if r, err := m.compare(6, 6); err != nil || r.Verdict != Violated || len(r.Metrics) != 0 {
		t.Errorf("%+v, %v", r, err)
	}
	m = &machine{invalid: map[int]bool{3: true, 5: true}}
	if r, err := m.compare(6, 6); err != nil || r.RunsA != 6 || len(m.opened) != 14 || len(r.Notes) != 1 ||
		!strings.Contains(r.Notes[0], "2 of 4 slices") {
		t.Errorf("%+v, %v, opened %v", r, err, m.opened)
	}
	stopped := make(chan struct{})
	close(stopped)
	_, err := Run(context.Background(), Config{Options: DefaultOptions(), Rounds: 6, Slices: 1, Stop: stopped,
		Live: func(ctx context.Context, _ int, _ uint64) (Session, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}})
	if !errors.Is(err, bench.ErrInterrupted) {
		t.Error(err)
	}
}

// TestLiveStopped checks that a stop request ends the current round early and still reports what was measured, even in
// the first round.
func TestLiveStopped(t *testing.T) {
	for _, c := range []struct{ at, slices, pairs int }{
		{6, 6, 1},   // in the first round, after the warm-up and two measured pairs of slices
		{10, 10, 1}, // at the end of the first round
		{13, 14, 1}, // early in the second round, which is too short to count
		{18, 18, 2},
	} {
		m := &machine{stop: make(chan struct{}), stopsAt: c.at}
		r, err := m.compare(6, 6)
		if err != nil {
			t.Fatal(err)
		}
		if !r.Partial || r.RunsA != c.pairs || m.slices != c.slices || m.killed != len(m.opened) {
			t.Errorf("stopped at slice %d: it went on to %d; %d pairs, %q", c.at, m.slices, r.RunsA, r.Notes)
		}
	}
	m := &machine{stop: make(chan struct{}), stopsAt: 1}
	if r, err := m.compare(6, 6); !errors.Is(err, bench.ErrInterrupted) || m.killed != 2 {
		t.Errorf("nothing was measured: %+v, %v", r, err)
	}
}
