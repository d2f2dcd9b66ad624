package load

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/reason"
)

// Limits are the thresholds that Result.Assess applies. A zero field selects its default.
type Limits struct {
	// OwnLag and OwnLagShare limit the delay that the generator itself adds to response times (Result.OwnLag). A run is
	// invalid if the p99 of that delay exceeds both limits. OwnLag is an absolute limit, 1 ms by default. OwnLagShare
	// is a fraction of the p99 response time, one third by default. The machine's pauses (Result.Pauses)
	// do not count as the generator's delay.
	OwnLag      time.Duration
	OwnLagShare float64

	// Samples is the minimum number of latency samples; the default is 1000. With fewer, the p99 would depend on fewer
	// than ten samples.
	Samples uint64

	// Little is the relative tolerance for Little's law, which says that throughput x mean latency equals the number of
	// operations in flight. The default of 0.4 is generous because neither loop measures all three exactly. In a closed
	// loop, the latency omits the time that the generator needs to send the next operation. In an open loop, an operation
	// counts as in flight until the generator has handled its reply.
	Little float64

	// Drift is the tolerated relative difference in throughput between the first and the last third of the window; the
	// default is 0.2. A larger difference produces a note but does not invalidate the run.
	Drift float64

	// Faults indicates that faults were injected, which disables the checks that assume a steady run. A load with
	// bursts is treated the same way. Result.Overload checks the rate of a load whose faults are known.
	Faults bool
}

// SamplesMin is the default of Limits.Samples.
const SamplesMin = 1000

func (l Limits) withDefaults() Limits {
	l.OwnLag = cmp.Or(l.OwnLag, time.Millisecond)
	l.OwnLagShare = cmp.Or(l.OwnLagShare, 1.0/3)
	l.Samples = cmp.Or(l.Samples, SamplesMin)
	l.Little = cmp.Or(l.Little, 0.4)
	l.Drift = cmp.Or(l.Drift, 0.2)
	return l
}

// Assess returns the reasons why the result is invalid. The result is valid if there are none. notes holds observations
// that do not invalidate it. Assess looks only at r and l.
func (r *Result) Assess(l Limits) (reasons []reason.Reason, notes []string) {
	l = l.withDefaults()
	l.Faults = l.Faults || len(r.Config.Bursts) > 0
	reasons = append(reasons, r.samples(l), r.saturated(), r.paused(), r.late(l))
	for i, g := range r.Generators {
		if used := g.CPU.Seconds() / r.Window.Seconds(); r.Window > 0 && used > busyCores*float64(g.Cores) {
			reasons = append(reasons, reason.GeneratorCPU.New("generator saturated: process %d of %d "+
				"used %.2f of its %d cores; use more --generators or lower --rate", i+1, len(r.Generators), used, g.Cores))
		}
	}
	if r.OutOfRange > 0 {
		reasons = append(reasons, reason.LatencyOutOfRange.New(
			"%d latencies were outside the range of the histograms (%v) and were clamped",
			r.OutOfRange, time.Duration(latencyMax)))
	}
	if r.Refused > 0 {
		reasons = append(reasons, reason.NotExecuted.New(
			"the state machine did not execute %d acknowledged commands: the store is at its quota, or the load "+
				"does not match --sm", r.Refused))
	}
	if len(r.Ledger.faults) > 0 {
		reasons = append(reasons, reason.ClientContract.New("the client library violated its contract: %s",
			r.Ledger.faults[0]))
	}
	if r.Expired > 0 {
		notes = append(notes, fmt.Sprintf("%d operations were dropped after waiting %v to be sent", r.Expired,
			r.Config.Patience))
	}
	if r.Unsettled {
		notes = append(notes, fmt.Sprintf("the rate was not steady after %v of warm-up: "+
			"the last two seconds still differed by more than %.0f%%", r.Config.Warmup+r.Config.Settle,
			100*settleShare))
	} else if r.Settled > 0 {
		notes = append(notes, fmt.Sprintf("the rate was steady after %v of warm-up",
			r.Settled.Round(100*time.Millisecond)))
	}
	if !l.Faults {
		reasons = append(reasons, r.Overload(nil)...)
		reasons = append(reasons, r.little(l))
		if first, last := r.Thirds(); first > 0 && math.Abs(last/first-1) > l.Drift {
			notes = append(notes, fmt.Sprintf("not steady: the rate went from %.0f/s in the first third to %.0f/s in "+
				"the last; a longer --warmup may help", first, last))
		}
	}
	return slices.DeleteFunc(reasons, func(r reason.Reason) bool { return r.Code == "" }), notes
}

// busyCores is the CPU utilization above which a generator process counts as the bottleneck.
const busyCores = 0.9

func (r *Result) samples(l Limits) reason.Reason {
	n := uint64(r.Response.TotalCount())
	switch {
	case n == 0:
		return reason.NothingAcknowledged.New("no operation was acknowledged")
	case n < l.Samples:
		return reason.TooFewSamples.New("too few samples: %d, at least %d are needed; run longer", n, l.Samples)
	}
	return reason.Reason{}
}

// saturated returns a reason to reject the run if an open loop fell too far behind its rate.
func (r *Result) saturated() reason.Reason {
	c := &r.Config
	if c.Rate == 0 {
		return reason.Reason{}
	}
	worth := func(n uint64) string { return fmt.Sprintf("%.1f s worth of the rate", float64(n)/c.Rate) }
	switch {
	case r.Unsent > 0:
		return reason.Backlog.New("generator saturated: %d operations that were due were never sent, "+
			"because of the in-flight limit (--inflight %d per client) or lack of time; lower --rate or raise --inflight",
			r.Unsent, c.Inflight)
	case r.BacklogPeak > c.BacklogMax:
		return reason.Backlog.New("generator saturated: up to %d operations (%s) were due but had no outcome, "+
			"and the limit is %d; lower --rate",
			r.BacklogPeak, worth(r.BacklogPeak), c.BacklogMax)
	}
	return reason.Reason{}
}

// late returns a reason to reject the run if the generator itself delayed operations too much.
func (r *Result) late(l Limits) reason.Reason {
	if r.OwnLag.TotalCount() == 0 || r.Response.TotalCount() == 0 {
		return reason.Reason{}
	}
	own, response := r.OwnLag.ValueAtQuantile(99), r.Response.ValueAtQuantile(99)
	for _, g := range r.Generators { // one late process must not be hidden by the others
		own = max(own, g.OwnLag)
	}
	own -= int64(r.pauseDelay(99, 0)) // the pauses delay even a punctual generator by this much
	if own <= int64(l.OwnLag) || float64(own) <= l.OwnLagShare*float64(response) {
		return reason.Reason{}
	}
	holds := "the service times"
	for _, q := range []float64{90, 50} {
		if float64(r.OwnLag.ValueAtQuantile(q)) <= l.OwnLagShare*float64(r.Response.ValueAtQuantile(q)) {
			holds += fmt.Sprintf(" and the response times up to p%g", q)
			break
		}
	}
	return reason.GeneratorLate.New("generator late: the generator itself delayed operations by %v (p99), "+
		"out of a response time of %v (p99); %s still hold",
		time.Duration(own).Round(time.Microsecond), time.Duration(response).Round(time.Microsecond), holds)
}

// little checks Little's law: operations in flight = throughput x mean latency. The three quantities are measured
// independently, so a mismatch reveals a measurement error.
func (r *Result) little(l Limits) reason.Reason {
	mean := r.Service.Mean()
	bad := float64(r.Failed + r.Unknown + r.Unsent + r.Expired)
	steady := r.Window > 0 && !r.Partial && float64(r.Window) >= 20*mean && bad <= 0.01*float64(r.Ops)
	if !steady || r.Ops == 0 {
		return reason.Reason{}
	}
	through := r.OpsPerSecond * mean / 1e9
	if r.Config.Rate > 0 {
		if r.OutstandingMean < 16 || math.Abs(through/r.OutstandingMean-1) <= l.Little {
			return reason.Reason{} // the law holds, or the numbers are too small to tell
		}
		return reason.LittlesLaw.New("Little's law does not hold: throughput x mean service time is %.0f, "+
			"but %.0f operations were in flight", through, r.OutstandingMean)
	}
	asked := float64(r.Config.Clients * r.Config.Inflight)
	if uint64(asked)*4 > r.Ops || math.Abs(through/asked-1) <= l.Little {
		return reason.Reason{}
	}
	if r.Config.Conflict.On && through >= asked/2*(1-l.Little) && through < asked {
		return reason.Reason{} // with Conflict, half of the clients are often idle by design
	}
	if through < asked {
		return reason.TooFewInFlight.New("generator saturated: it should have kept %.0f operations in flight "+
			"but kept %.0f (throughput x mean latency); use fewer --clients or a lower --inflight",
			asked, through)
	}
	return reason.LittlesLaw.New("Little's law does not hold: throughput x mean latency is %.0f, "+
		"but %.0f operations were in flight", through, asked)
}

// Thirds returns the throughput in the first and the last third of the window. Both are 0 if the window is too short.
func (r *Result) Thirds() (first, last float64) {
	rates := r.Rates()
	if third := len(rates) / 3; third >= 3 {
		return average(rates[:third]), average(rates[len(rates)-third:])
	}
	return 0, 0
}

// Rates returns the throughput of each complete interval in the window, in operations per second.
func (r *Result) Rates() []float64 {
	var out []float64
	for _, i := range r.Intervals {
		if i.Start+i.Length <= int64(r.Window) && i.Length >= int64(r.Config.Interval) {
			out = append(out, float64(i.Ops)/float64(i.Length)*1e9)
		}
	}
	return out
}

func average(v []float64) float64 {
	sum := 0.0
	for _, x := range v {
		sum += x
	}
	return sum / float64(len(v))
}
