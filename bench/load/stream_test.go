package load_test

import (
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// stalled returns the record of 4 s of load from two generators, with a fault from 1 s to 3 s. The writes of the last
// group hang from one time to the other.
func stalled(t *testing.T, c load.Config, from, to time.Duration) (r *result.Result) {
	synctest.Test(t, func(t *testing.T) {
		c.Clients = 2
		c.Keys = 1000
		c.Seed = 1
		c.API = load.APICall
		c.Duration = 4 * time.Second
		c.Interval = time.Second
		c.Heatmap = true
		gather := load.NewGather(c, c.Parts(2), time.Now())
		c.Pulse = func(p *load.Pulse) { _ = gather.Pulse(p) }
		var shares []*load.Share
		for _, c.Part = range c.Parts(2) {
			targets := load.Stalling(&c, from, to)
			part, err := load.Run(t.Context(), c, targets)
			if err != nil {
				t.Fatal(err)
			}
			share, _ := part.Share(0, 1)
			shares = append(shares, share)
		}
		loaded, err := gather.End(shares)
		if err != nil {
			t.Fatal(err)
		}
		r = result.New(loaded, load.Limits{Faults: true})
		r.Faults = []result.Fault{{At: 1e9, Healed: 3e9}}
		result.MeasureFaults(r.Faults, loaded)
	})
	if wrong := r.Contradictions(); wrong != nil {
		t.Error(wrong)
	}
	return r
}

// TestPlantedOutage hangs some writes for 2 s, and checks each figure against that truth. Answered reads and other groups
// must not hide the outage.
func TestPlantedOutage(t *testing.T) {
	for of, c := range map[string]load.Config{
		"writes":            {Groups: 1, Reads: 0.8, Rate: 1000},
		"writes of group 3": {Groups: 3, Rate: 1000},
		"writes of group 2": {Groups: 2, Reads: 0.5, Rate: 1000},
	} {
		r := stalled(t, c, time.Second, 3*time.Second)
		f, writes := r.Faults[0], c.Rate*(1-c.Reads)
		near := func(name string, got, want, within float64) {
			if math.Abs(got-want) > within {
				t.Errorf("%s: %s is %v, want %v", of, name, got, want)
			}
		}
		if f.OutageOf != of || r.Throughput.GapOf != of {
			t.Errorf("%s: the record blames %q and %q", of, f.OutageOf, r.Throughput.GapOf)
		}
		for name, v := range map[string]int64{"outage": f.Outage, "unavailable": f.Unavailable, "gap": f.LongestGap,
			"recovered": f.Recovered, "the run's gap": r.Throughput.LongestGap, "max": f.Writes.During.Response.Max} {
			near(name, float64(v), 2e9, 5e7)
		}
		near("p99 before", float64(f.Writes.Before.Response.P99), 2e6, 3e4)
		near("p90 after", float64(f.Writes.After.Response.P90), 2e6, 3e4)
		near("p90 during", float64(f.Writes.During.Response.P90), 2e9*(1-0.1*float64(c.Groups)), 1e8)
		near("rate before", f.Writes.Before.OpsPerSec, writes, 40)
		near("rate during", f.Writes.During.OpsPerSec, writes*(1-1/float64(c.Groups)), 40)
		if c.Reads > 0 {
			near("reads during", float64(f.Reads.During.Response.Max), 2e6, 3e4)
		}
		var ops uint64
		for _, s := range r.Streams {
			ops += s.Ops
		}
		near("operations", float64(ops), 4000, 0)
	}
}

// TestOutageEdges checks that rare operations are no outage, and that late and endless outages are found.
func TestOutageEdges(t *testing.T) {
	if f := stalled(t, load.Config{Groups: 16, Reads: 0.99, Rate: 500}, 0, 0).Faults[0]; f.Outage < 0 || f.Outage > 5e6 ||
		f.LongestGap > 5e6 {
		t.Errorf("rare writes: %+v", f)
	}
	c := load.Config{Groups: 1, Reads: 0.5, Rate: 500}
	if f := stalled(t, c, 2*time.Second, 3*time.Second).Faults[0]; f.Outage < 95e7 || f.Outage > 105e7 || f.Unavailable > 5e6 {
		t.Errorf("late: %+v", f)
	}
	if f := stalled(t, c, time.Second, time.Hour).Faults[0]; f.Outage != result.Never || f.Recovered != result.Never ||
		f.Writes.During.Failed < 400 {
		t.Errorf("endless: %+v", f)
	}
}

// TestOutageOfOnePlace checks that the answers to other clients do not hide the outage of one region.
func TestOutageOfOnePlace(t *testing.T) {
	for groups, of := range map[int]string{1: "writes at node 3", 2: "writes of group 2 at node 3"} {
		r := stalled(t, load.Config{Groups: groups, Rate: 500, Places: []int{1, 3}}, time.Second, 3*time.Second)
		if f := r.Faults[0]; f.Outage < 19e8 || f.Outage > 21e8 || f.OutageOf != of {
			t.Errorf("%s: %+v", of, f.FaultCost)
		}
	}
}

// TestUnsentCountInTheirPhase lets operations expire in the generator during an outage. They never reach the cluster, but
// the phase in which they were due must still account for them.
func TestUnsentCountInTheirPhase(t *testing.T) {
	c := load.Config{Groups: 1, Rate: 1000, Inflight: 10, Patience: 100 * time.Millisecond}
	r := stalled(t, c, time.Second, 3*time.Second)
	w := r.Faults[0].Writes
	during := w.During.Ranked()
	if w.During.Unsent != r.Throughput.Expired || during.P50 != result.NoAnswer || math.Abs(float64(during.Count-2000)) > 5 {
		t.Errorf("during the fault: %+v, with %d of %d expired operations", during, w.During.Unsent, r.Throughput.Expired)
	}
	if f := r.Faults[0]; f.FailedDuring != w.During.Unsent || int64(f.EndedDuring) != during.Count {
		t.Errorf("the failed share disagrees with the phase: %+v", f.FaultCost)
	}
	if w.During.Failed+w.Before.Unsent+w.After.Unsent != 0 {
		t.Errorf("expired operations were booked elsewhere: %+v", w)
	}
}

// TestDroppingHidesNoOverload checks that a timeout, which bounds the backlog, does not make an unsustained rate valid.
func TestDroppingHidesNoOverload(t *testing.T) {
	const unsent = 1<<31 | 2 // the flags of a heatmap's cell
	r := &load.Result{Config: load.Config{Rate: 1000, Patience: time.Second}, Response: load.NewHistogram(), Expired: 500,
		Heatmap: &load.Heatmap{Width: 1e9, Cells: map[uint64]uint32{8<<32 | unsent: 500}}}
	if r.Overload(nil) == nil || r.Overload([]load.Stall{{Begin: 1e9, End: 3e9}}) == nil {
		t.Error("operations were dropped without a fault, but the rate counts as sustained")
	}
	if why := r.Overload([]load.Stall{{Begin: 7e9, End: 9e9}}); why != nil {
		t.Errorf("the fault explains the drops: %v", why)
	}
}

// TestTimeoutsHideNoOverload is the same for operations that were sent, and then timed out.
func TestTimeoutsHideNoOverload(t *testing.T) {
	const failed = 2 // the flag of a heatmap's cell
	r := &load.Result{Config: load.Config{Rate: 1000}, Response: load.NewHistogram(), Unknown: 500,
		Heatmap: &load.Heatmap{Width: 1e9, Cells: map[uint64]uint32{8<<32 | failed: 500}}}
	if r.Overload(nil) == nil || r.Overload([]load.Stall{{Begin: 1e9, End: 3e9}}) == nil {
		t.Error("operations timed out without a fault, but the rate counts as sustained")
	}
	if why := r.Overload([]load.Stall{{Begin: 7e9, End: 9e9}}); why != nil {
		t.Errorf("the fault explains the timeouts: %v", why)
	}
}

// TestWarmupFailuresAreReported checks that the report mentions a hang that the figures leave out.
func TestWarmupFailuresAreReported(t *testing.T) {
	c := load.Config{Groups: 1, Rate: 1000, Inflight: 10, Patience: 100 * time.Millisecond, Warmup: 3 * time.Second}
	r := stalled(t, c, time.Second, 2*time.Second)
	var text strings.Builder
	if err := r.Page().Text(&text, false); err != nil {
		t.Fatal(err)
	}
	if n := r.Throughput.WarmupUnanswered; n < 850 || n > 1000 || r.Unanswered("response") != 0 ||
		!strings.Contains(text.String(), "got no answer in the warm-up") {
		t.Errorf("%+v\n%s", r.Throughput, &text)
	}
}
