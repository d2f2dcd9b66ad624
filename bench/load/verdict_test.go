package load_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

const (
	drillWarmup  = time.Second
	drillWindow  = 10 * time.Second
	drillRate    = 200
	drillLatency = 10 * time.Millisecond
	unanswered   = time.Duration(math.MaxInt64)
)

type trouble int

const (
	hangs   trouble = iota // operations wait until it is over
	refuses                // operations fail at once
	crawls                 // the cluster serves a quarter of the rate
)

// drill describes a run of the real generator against a cluster that has trouble once, or several times.
type drill struct {
	open          bool
	inflight      int
	timeout       time.Duration
	trouble       trouble
	from, length  time.Duration // from counts from the start of measurement
	repeats       int
	period        time.Duration
	dropsWhenLate bool // as with --timeout, which also limits the wait to be sent
}

func randomDrill(rng *rand.Rand) drill {
	upTo := func(d time.Duration) time.Duration {
		return time.Duration(rng.Int64N(int64(d))).Round(time.Millisecond)
	}
	return drill{
		open: rng.IntN(2) == 0, inflight: []int{2, 4, 4096}[rng.IntN(3)], trouble: trouble(rng.IntN(3)),
		timeout: []time.Duration{300 * time.Millisecond, time.Second, 10 * time.Second}[rng.IntN(3)],
		from:    upTo(drillWindow) - drillWarmup/2, length: 150*time.Millisecond + upTo(time.Second<<rng.IntN(3)),
		repeats: 1 + rng.IntN(3), period: 2*time.Second + upTo(time.Second), dropsWhenLate: rng.IntN(2) == 0,
	}
}

// left returns for how much longer the trouble lasts at a time since the start of measurement.
func (d drill) left(at time.Duration) time.Duration {
	end := at
	for i := range d.repeats {
		if begin := d.from + time.Duration(i)*d.period; begin <= end {
			end = max(end, begin+d.length)
		}
	}
	return end - at
}

// answer returns the fate of an operation that the cluster would answer after a wait.
func (d drill) answer(at, wait time.Duration) (time.Duration, load.Outcome) {
	switch {
	case d.trouble == refuses && d.left(at) > 0:
		return drillLatency, load.Failed
	case wait+drillLatency > d.timeout:
		return d.timeout, load.Unknown
	}
	return wait + drillLatency, load.Done
}

// run returns the record, and the service time of each operation that was sent in the window.
func (d drill) run(t *testing.T) (r *result.Result, took []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		c := load.Config{Clients: 1, Inflight: d.inflight, SM: load.Null, API: load.APICall, Seed: 1, Warmup: drillWarmup,
			Duration: drillWindow, Drain: time.Minute, Values: load.Values{Sizes: load.FixedSize(16)}}
		if d.open {
			c.Rate = drillRate
			c.Inflight *= 2
		} else {
			c.Inflight = min(c.Inflight, 3)
		}
		if d.dropsWhenLate {
			c.Patience = d.timeout
		}
		free := -drillWarmup // when a crawling cluster has worked off its queue
		targets := load.Scripted(&c, func(at time.Duration) (time.Duration, load.Outcome) {
			at -= drillWarmup
			wait := d.left(at)
			if d.trouble == crawls {
				free = min(max(free, at)+4*time.Second/drillRate, at+wait)
				wait = free - at
			}
			delay, outcome := d.answer(at, wait)
			if at >= 0 && at < drillWindow {
				took = append(took, response(delay, outcome))
			}
			return delay, outcome
		})
		loaded, err := load.Run(t.Context(), c, targets)
		if err != nil {
			t.Fatal(err)
		}
		r = result.New(loaded, load.Limits{})
		r.Timeout = int64(d.timeout)
	})
	return r, took
}

func response(delay time.Duration, outcome load.Outcome) time.Duration {
	if outcome != load.Done {
		return unanswered
	}
	return delay
}

// steady returns the response times of users who arrive at a steady rate during the outages.
func (d drill) steady() (took []time.Duration) {
	for at := time.Duration(0); at < drillWindow; at += time.Second / drillRate {
		took = append(took, response(d.answer(at, d.left(at))))
	}
	return took
}

// objective tolerates a share of the operations that take longer than a bound.
type objective struct {
	text  string
	bound time.Duration
	share float64
}

var objectives = []objective{
	{"unanswered<1%", unanswered - 1, 0.01}, {"unanswered<10%", unanswered - 1, 0.1}, {"unanswered<1", unanswered - 1, 0},
	{"failed<1%", unanswered - 1, 0.01}, {"p50<100ms", 100 * time.Millisecond, 0.5},
	{"p90<200ms", 200 * time.Millisecond, 0.1}, {"p99<200ms", 200 * time.Millisecond, 0.01},
	{"writes.p99<2s", 2 * time.Second, 0.01}, {"max<1s", time.Second, 0},
}

// missedBy reports whether the response times miss the objective by more than a margin, which is a share of them.
func (o objective) missedBy(took []time.Duration, margin float64) bool {
	late := slices.DeleteFunc(slices.Clone(took), func(d time.Duration) bool { return d <= o.bound })
	return float64(len(late)) > (o.share+margin)*float64(len(took))
}

func meets(t *testing.T, r *result.Result, text string) bool {
	s, err := result.ParseSLO(text)
	if err != nil {
		t.Fatal(err)
	}
	return r.Check([]result.SLO{s})
}

// TestNoVerdictPassesTrouble generates runs with outages and overloads. No objective may be met that the run's own
// operations miss, or that users at a steady rate would. Longer trouble must never improve a verdict.
func TestNoVerdictPassesTrouble(t *testing.T) {
	const margin = 0.005 // for the operations at the edges of the window and of the trouble
	verdicts := map[bool]int{}
	for seed := uint64(80); seed < 120; seed++ {
		rng := rand.New(rand.NewPCG(seed, 0))
		d := randomDrill(rng)
		worse := d
		worse.length = 2*d.length + time.Second
		r, took := d.run(t)
		worseRun, _ := worse.run(t)
		for _, o := range objectives {
			met := meets(t, r, o.text)
			verdicts[met]++
			if met && o.missedBy(took, margin) {
				t.Errorf("seed %d, %+v: %s is met, but the operations miss it", seed, d, o.text)
			}
			// An open loop with few operations in flight holds the others back, so they are late instead of unanswered.
			holdsBack := d.open && d.inflight < 4096 && o.bound >= d.timeout && o.bound != unanswered-1
			if met && d.trouble != crawls && !holdsBack && o.missedBy(d.steady(), margin) {
				t.Errorf("seed %d, %+v: %s is met, but a steady rate misses it", seed, d, o.text)
			}
			if !met && meets(t, worseRun, o.text) {
				t.Errorf("seed %d, %+v: %s is missed, but met with longer trouble", seed, d, o.text)
			}
		}
		for _, name := range []string{"outage", "unavailable", "first_ack", "longest_gap"} {
			met := meets(t, r, name+"<500ms")
			isLong := d.trouble != crawls && d.length > 510*time.Millisecond && d.from+d.length > 510*time.Millisecond
			if met && isLong || !met && meets(t, worseRun, name+"<500ms") {
				t.Errorf("seed %d, %+v: %s<500ms is met: %v, with the gaps %+v", seed, d, name, met, r.Gaps)
			}
		}
		overloaded := d.open && objective{bound: unanswered - 1, share: 0.05}.missedBy(took, margin)
		if overloaded && r.Validity.Verdict == result.Valid {
			t.Errorf("seed %d, %+v: the run is valid with %+v", seed, d, r.Throughput)
		}
	}
	if verdicts[true] < 50 || verdicts[false] < 50 {
		t.Errorf("the drills are one-sided: %v", verdicts)
	}
}

// TestOutageAtTheEnd checks that the end of the run does not shorten an outage.
func TestOutageAtTheEnd(t *testing.T) {
	for _, open := range []bool{false, true} {
		d := drill{open: open, inflight: 4096, timeout: 10 * time.Second, from: drillWindow - 50*time.Millisecond,
			length: 3 * time.Second, repeats: 1}
		if r, _ := d.run(t); meets(t, r, "outage<2.9s") || !meets(t, r, "outage<3.1s") {
			t.Errorf("open %v: %+v", open, r.SLOs)
		}
		r, _ := d.run(t)
		r.Faults = []result.Fault{{OutageAt: int64(d.from), Outage: result.Never}} // as the window alone shows it
		if meets(t, r, "outage<2.9s") || !meets(t, r, "outage<3.1s") {
			t.Errorf("open %v, with a fault: %+v", open, r.SLOs)
		}
		d.length = time.Hour
		if r, _ := d.run(t); meets(t, r, "outage<1h") {
			t.Errorf("open %v, and without an end: %+v", open, r.SLOs)
		}
	}
}

// One operation that hangs into the drain must not turn a cluster that serves all others into one with an outage.
func TestStragglerIsNoOutage(t *testing.T) {
	for _, outcome := range []load.Outcome{load.Done, load.Unknown} {
		synctest.Test(t, func(t *testing.T) {
			c := load.Config{Clients: 1, Inflight: 64, SM: load.Null, API: load.APICall, Seed: 1, Rate: 100,
				Duration: drillWindow, Drain: time.Minute, Values: load.Values{Sizes: load.FixedSize(16)}}
			hung := false
			loaded, err := load.Run(t.Context(), c, load.Scripted(&c, func(at time.Duration) (time.Duration, load.Outcome) {
				if at > drillWindow/2 && !hung {
					hung = true
					return drillWindow, outcome
				}
				return time.Millisecond, load.Done
			}))
			if err != nil {
				t.Fatal(err)
			}
			if r := result.New(loaded, load.Limits{}); !meets(t, r, "outage<1s") {
				t.Errorf("outcome %v: the gaps are %+v", outcome, r.Gaps)
			}
		})
	}
}
