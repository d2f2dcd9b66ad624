package load

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestSettle checks that measurement starts only after two consecutive seconds with similar throughput, even if the
// target stalls during the warm-up, and that all times are relative to that start. If Settle runs out first, the result
// must say so. Otherwise the run would measure start-up effects.
func TestSettle(t *testing.T) {
	testutil.Slow(t)
	for _, c := range []struct {
		stall   [2]time.Duration
		rate    float64
		settle  time.Duration
		from    time.Duration // measurement must start between from and to
		to      time.Duration
		settled bool
	}{
		{[2]time.Duration{}, 0, 10 * time.Second, 2 * time.Second, 2500 * time.Millisecond, true},
		{[2]time.Duration{500 * time.Millisecond, 2600 * time.Millisecond}, 0, 10 * time.Second,
			4600 * time.Millisecond, 5 * time.Second, true},
		{[2]time.Duration{500 * time.Millisecond, 2600 * time.Millisecond}, 2000, 20 * time.Second,
			4600 * time.Millisecond, 6 * time.Second, true},
		{[2]time.Duration{time.Second, 2500 * time.Millisecond}, 0, 2900 * time.Millisecond, 3 * time.Second,
			3 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newFakeCluster(Null, time.Millisecond)
			if c.stall[1] > 0 {
				cluster.stalled = [][2]time.Duration{c.stall}
			}
			var announced time.Time
			start := time.Now()
			config := Config{
				SM: Null, Clients: 2, Inflight: 10, Rate: c.rate, Warmup: 100 * time.Millisecond, Settle: c.settle,
				Duration: 2 * time.Second, Seed: 1, timers: true,
				Started: func(measuring time.Time) {
					if !announced.IsZero() {
						t.Error("Started was called twice")
					}
					if announced = measuring; measuring.Before(time.Now()) {
						t.Error("Started was called after measurement had begun")
					}
				},
			}
			r, err := Run(context.Background(), config, cluster.targets(2))
			if err != nil {
				t.Fatal(err)
			}
			at := r.Started.Sub(start)
			if at < c.from || at > c.to || r.Unsettled == c.settled || (r.Settled > 0) != c.settled ||
				!announced.Equal(r.Started) {
				t.Errorf("%+v: measured from %v, settled after %v, unsettled %v, announced %v", c, at, r.Settled,
					r.Unsettled, announced.Sub(start))
			}
			if r.Window != 2*time.Second || r.Intervals[0].Start != 0 || r.Timeline.Start != -int64(at) {
				t.Errorf("%+v: window %v, first interval at %d, timeline from %d", c, r.Window, r.Intervals[0].Start,
					r.Timeline.Start)
			}
			want := 20_000.0 * 2
			if c.rate > 0 {
				want = c.rate * 2
			}
			if n := float64(r.Response.TotalCount()); n < 0.99*want || n > 1.01*want || r.Ops < uint64(0.99*want) {
				t.Errorf("%+v: %.0f latencies and %d operations, want %.0f", c, n, r.Ops, want)
			}
			word := "was steady"
			if !c.settled {
				word = "was not steady"
			}
			if _, notes := r.Judge(Limits{}); !strings.Contains(strings.Join(notes, " "), word) {
				t.Errorf("%+v: %q", c, notes)
			}
		})
	}
}
