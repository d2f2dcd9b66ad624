package experiment

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Metastability tests whether an overloaded cluster recovers once the load returns to normal. A cluster that does not
// is in a metastable failure (Bronson et al., HotOS 2021): the retries and abandoned work left by the overload keep it
// saturated indefinitely. The load has three phases: usual, overload, and usual again.
type Metastability struct {
	Peak     float64       // capacity in operations per second; if 0, a closed loop measures it
	Usual    float64       // rate before and after the overload, as a fraction of Peak
	Overload float64       // rate during the overload, as a multiple of Peak
	Before   time.Duration // Before, For and After are the durations of the three phases.
	For      time.Duration
	After    time.Duration
	Patience time.Duration // deadline for each operation; see load.Config
}

// DefaultMetastability returns a plan that offers twice the peak rate for ten seconds, and 80% of the peak before and
// after.
func DefaultMetastability() Metastability {
	return Metastability{
		Usual: 0.8, Overload: 2, Before: 8 * time.Second, For: 10 * time.Second, After: 30 * time.Second,
		Patience: time.Second,
	}
}

// Limits on the phases, and settings for measuring the peak.
const (
	beforeMin = 3 * time.Second
	afterMin  = 5 * time.Second
	peakTime  = 4 * time.Second
	moderate  = 1024 // operations in flight per client
)

// First implements Plan.
func (p *Metastability) First(c bench.Config) (bench.Config, error) {
	c.Load.Duration = p.Before + p.For + p.After
	switch {
	case p.Peak < 0 || math.IsNaN(p.Peak):
		return c, fmt.Errorf("--peak %v: it must be operations per second, or 0 to measure it", p.Peak)
	case !(p.Usual > 0 && p.Usual < 1):
		return c, fmt.Errorf("--usual %v: it must be a share of the peak above 0 and below 1", p.Usual)
	case !(p.Overload > p.Usual && p.Overload <= 100):
		return c, fmt.Errorf("--overload %v: it must be a multiple of the peak above --usual, at most 100", p.Overload)
	case p.Before < beforeMin || p.For <= 0 || p.After < afterMin:
		return c, fmt.Errorf("--before %s --for %s --after %s: --for must be positive, --before at least %s, and --after at least %s",
			p.Before, p.For, p.After, beforeMin, afterMin)
	case p.Patience < 0:
		return c, fmt.Errorf("--patience %s: it must be a duration, or 0 for no deadline", p.Patience)
	}
	return c, nil
}

// Run implements Plan. It repeats the phases if they show that the measured peak was wrong, which can happen on a busy
// machine.
func (p *Metastability) Run(ctx context.Context, l *Lab) (Record, error) {
	plan := *p
	var peak *result.Result // the run that measured the peak
	if p.Peak == 0 {
		var err error
		if peak, err = plan.measurePeak(ctx, l); err != nil {
			return nil, err
		}
		if peak.Violates() || peak.Partial || plan.Peak == 0 {
			return plan.record(peak), nil
		}
		l.Log("peak: %s operations/s in a closed loop", result.Count(plan.Peak))
	}
	var out *MetastabilityRecord
	err := l.retry(ctx, func(retry bool) error {
		if retry {
			plan.Peak = out.better
			l.Log("%s; retrying with a peak of %s operations/s", out.Reasons[0], result.Count(plan.Peak))
		}
		r, err := l.measure(ctx, plan.phases(l.Config), false)
		if err != nil {
			return err
		}
		if out = plan.record(r); out.Verdict == result.Invalid && !out.Partial && peak != nil {
			return rounds.ErrDisturbed
		}
		return nil
	})
	switch {
	case errors.Is(err, bench.ErrInterrupted) && peak != nil: // at least the peak can be reported
		peak.Partial = true
		return plan.record(peak), nil
	case err != nil:
		return nil, err
	}
	return out, nil
}

// phases returns the settings for a run with all three phases.
func (p *Metastability) phases(c bench.Config) bench.Config {
	c.Load.Rate, c.Load.Ops = p.Usual*p.Peak, 0
	c.Load.Duration, c.Load.Patience = p.Before+p.For+p.After, p.Patience
	c.Load.Bursts = []load.Burst{{At: p.Before, For: p.For, Factor: p.Overload / p.Usual}}
	return c
}

// measurePeak sets p.Peak to the higher throughput of two closed loops: one with moderate concurrency, and one with as
// many operations in flight as the overload allows. Either may be faster, because a deep queue makes larger batches but
// also costs memory.
func (p *Metastability) measurePeak(ctx context.Context, l *Lab) (r *result.Result, err error) {
	c := l.Config
	c.Load.Rate, c.Load.Duration, c.Load.Ops = 0, peakTime, 0
	for _, inflight := range []int{min(c.Load.Inflight, moderate), c.Load.Inflight} {
		c.Load.Inflight = inflight
		if r, err = l.measure(ctx, c, false); err != nil || r.Violates() || r.Partial {
			return r, err
		}
		p.Peak = max(p.Peak, r.Throughput.OpsPerSec)
	}
	return r, nil
}

// A cluster has recovered when two conditions hold for backFor: the median p99 of the intervals is at most latencyBack
// times the usual p99, and at least rateBack of the offered load is acknowledged. The usual p99 is the 90th percentile
// of the intervals' p99 before the overload, so that one early stall cannot excuse bad latency later.
const (
	latencyBack = 2
	rateBack    = 0.95
	lostUsual   = 0.005 // fraction of operations that may fail under the usual load
	backFor     = time.Second
	floor       = 5 * time.Millisecond // minimum p99 bound; a busy machine alone adds this much
)

// record summarizes the phases of a run and decides whether the cluster recovered.
func (p *Metastability) record(r *result.Result) *MetastabilityRecord {
	out := &MetastabilityRecord{
		Head: Head{schemaVersion, KindMetastability}, Partial: r.Partial, Seed: r.Seed, Peak: p.Peak, Usual: p.Usual,
		Overload:  p.Overload,
		Recovered: result.Never, Phases: []Phase{}, Run: r,
	}
	if r.Violates() {
		out.Verdict = result.Violated
		return out
	}
	begin, end := int64(p.Before), int64(p.Before+p.For)
	over := int64(p.Before + p.For + p.After)
	out.Phases = []Phase{
		phase("before", r, 0, begin, p.Usual*p.Peak), phase("overload", r, begin, end, p.Overload*p.Peak),
		phase("after", r, end, over, p.Usual*p.Peak),
		// The final third of the last phase distinguishes late recovery from no recovery.
		phase("end", r, over-int64(p.After)/3, over, p.Usual*p.Peak),
	}
	before, burst, last := &out.Phases[0], &out.Phases[1], &out.Phases[3]
	invalid := func(better float64, format string, args ...any) *MetastabilityRecord {
		out.Verdict, out.better, out.Reasons = result.Invalid, better, []string{fmt.Sprintf(format, args...)}
		return out
	}
	const tooHigh = "the peak is estimated too high; give --peak, or repeat it on a quieter machine"
	// Failures under the usual load mean that the queues were already full, so there is no healthy baseline.
	lost := before.Failed + before.Unknown
	switch {
	case r.Partial:
		return invalid(0, "it was interrupted")
	case before.Rate < rateBack*before.Offered:
		return invalid(before.Rate, "before the overload %s of %s operations/s were served: %s",
			result.Count(before.Rate), result.Count(before.Offered), tooHigh)
	case float64(lost) > lostUsual*float64(before.ops):
		return invalid(min(before.Rate, rateBack*p.Peak),
			"before the overload %s operations failed or are of unknown outcome, of %s: %s",
			result.Count(float64(lost)), result.Count(float64(before.ops)), tooHigh)
	case burst.Rate >= rateBack*burst.Offered:
		return invalid(burst.Rate, "the cluster was not overloaded: %s of %s operations/s were served in the overload phase; give a higher --overload, or --peak",
			result.Count(burst.Rate), result.Count(burst.Offered))
	}
	out.Bound = max(latencyBack*before.p99High, int64(floor))
	intervals := between(r, end, over)
	for i := range intervals {
		if good(intervals[i:], out.Bound, before.Offered) {
			out.Recovered = intervals[i].Start - end
			break
		}
	}
	out.Verdict = Recovered
	switch {
	case out.Recovered == result.Never:
		out.Verdict = NotRecovered
		out.Reasons = append(out.Reasons,
			fmt.Sprintf("in %s after the overload there was no second with a p99 below %s and %.0f%% of the rate",
				p.After, result.Duration(out.Bound), 100*rateBack))
	case last.Rate < rateBack*last.Offered || last.ranked().P99 > out.Bound:
		out.Verdict = NotRecovered
		out.Reasons = append(out.Reasons,
			fmt.Sprintf("the cluster recovered briefly, but in the last third %s of %s operations/s were served, at a p99 of %s",
				result.Count(last.Rate), result.Count(last.Offered), result.Duration(last.ranked().P99)))
	case r.Safety.Apart != "":
		out.Verdict = NotRecovered
		out.Reasons = append(out.Reasons, r.Safety.Apart)
	}
	return out
}

// between returns the intervals that lie within [from, to).
func between(r *result.Result, from, to int64) []result.Interval {
	outside := func(i result.Interval) bool { return i.Start < from || i.Start+i.Length > to }
	return slices.DeleteFunc(slices.Clone(r.Intervals), outside)
}

// good reports whether the recovery conditions hold during the first second of the intervals.
func good(intervals []result.Interval, bound int64, offered float64) bool {
	length, ops := int64(0), uint64(0)
	var p99 []int64
	for _, i := range intervals {
		length += i.Length
		ops += i.Ops
		p99 = append(p99, i.Ranked().P99)
		if i.Ops == 0 {
			return false
		}
		if length >= int64(backFor) {
			slices.Sort(p99)
			return p99[len(p99)/2] <= bound && float64(ops) >= rateBack*offered*float64(length)/1e9
		}
	}
	return false
}

// ranked returns the phase's latencies with its failed operations. See result.Result.Ranked.
func (p *Phase) ranked() result.Latency {
	acked := int64(p.Rate * time.Duration(p.End-p.Start).Seconds())
	return result.Latency{P50: p.P50, P99: p.P99, Max: p.Max, Count: acked}.Rank("", int64(p.Failed+p.Unknown))
}

// phase summarizes the intervals in [from, to). Its percentiles are medians of the per-interval percentiles.
func phase(name string, r *result.Result, from, to int64, offered float64) Phase {
	p := Phase{Name: name, Start: from, End: to, Offered: offered}
	var p50, p99 []int64
	length := int64(0)
	for _, i := range between(r, from, to) {
		length, p.ops = length+i.Length, p.ops+i.Ops
		p.Failed, p.Unknown = p.Failed+i.Failed, p.Unknown+i.Unknown
		p.Max, p.Outstanding, p.Waiting = max(p.Max, i.Max), max(p.Outstanding, i.Outstanding),
			max(p.Waiting, i.Waiting)
		if i.Ops > 0 {
			p50, p99 = append(p50, i.P50), append(p99, i.P99)
		}
	}
	if length > 0 {
		p.Rate = float64(p.ops) / float64(length) * 1e9
	}
	if len(p99) > 0 {
		slices.Sort(p50)
		slices.Sort(p99)
		p.P50, p.P99, p.p99High = p50[len(p50)/2], p99[len(p99)/2], p99[len(p99)*9/10]
	}
	for _, n := range r.Nodes {
		for _, s := range n.Samples {
			if s.At >= from && s.At < to {
				p.HeapMax = max(p.HeapMax, s.HeapBytes)
			}
		}
	}
	return p
}

// KindMetastability is the kind of a MetastabilityRecord.
const KindMetastability = "metastability"

// Verdicts of a metastability experiment. The verdict can also be result.Violated, or result.Invalid if, for example,
// the cluster could not sustain the usual load.
const (
	Recovered    = "recovered"
	NotRecovered = "not recovered"
)

// MetastabilityRecord is the result of a Metastability experiment. Durations are in nanoseconds.
type MetastabilityRecord struct {
	Head
	Partial   bool           `json:"partial"`
	Verdict   string         `json:"verdict"`
	Reasons   []string       `json:"reasons,omitempty"`
	Seed      uint64         `json:"seed"`
	Peak      float64        `json:"peak_ops_per_s"`
	Usual     float64        `json:"usual"`        // fraction of Peak
	Overload  float64        `json:"overload"`     // multiple of Peak
	Recovered int64          `json:"recovered_ns"` // recovery time after the overload, or result.Never
	Bound     int64          `json:"p99_bound_ns"` // highest p99 that counts as recovered
	Phases    []Phase        `json:"phases"`
	Run       *result.Result `json:"run"`

	better float64 // a corrected estimate of the peak, if Peak turned out to be wrong
}

// Phase summarizes one phase of the load.
type Phase struct {
	Name        string  `json:"name"`
	Start       int64   `json:"start_ns"`
	End         int64   `json:"end_ns"`
	Offered     float64 `json:"offered_ops_per_s"`
	Rate        float64 `json:"ops_per_s"` // acknowledged operations per second
	P50         int64   `json:"p50_ns"`    // median of the intervals' response-time p50
	P99         int64   `json:"p99_ns"`
	Max         int64   `json:"max_ns"`
	Failed      uint64  `json:"failed"`
	Unknown     uint64  `json:"unknown"`
	Outstanding int     `json:"outstanding_max"` // most operations in flight
	Waiting     uint64  `json:"waiting_max"`     // most operations due but not yet sent
	HeapMax     uint64  `json:"heap_bytes_max"`  // largest heap of any node

	ops     uint64
	p99High int64 // the 90th percentile of the intervals' p99
}

// Outcome implements Record. A cluster that has recovered may still have missed an objective.
func (r *MetastabilityRecord) Outcome() (verdict string, partial bool) {
	if r.Verdict == Recovered && !r.Run.Met() {
		return result.Missed, r.Partial
	}
	return r.Verdict, r.Partial
}

// Page implements Record.
func (r *MetastabilityRecord) Page() *render.Page {
	c := &r.Run.Config
	p := &render.Page{Name: "paxbench metastability",
		Title: fmt.Sprintf("peak %s operations/s, overload at %.3g x, usual load at %.3g x, %d nodes, fsync %s, seed %d",
			result.Count(r.Peak), r.Overload, r.Usual, c.Nodes, c.Fsync, r.Seed)}
	p.Add("", "", r.table())
	if r.Verdict == result.Violated {
		r.Run.Say(p)
		return p
	}
	switch r.Verdict {
	case Recovered:
		p.Say("VERDICT", "recovered: %s after the overload the p99 was below %s again, and stayed there",
			time.Duration(r.Recovered), result.Duration(r.Bound))
	case NotRecovered:
		p.Say("VERDICT", "NOT RECOVERED:")
	default:
		p.Say("VERDICT", "%s:", r.Verdict)
	}
	for _, reason := range r.Reasons {
		p.Say("", "%s", reason)
	}
	t := &r.Run.Throughput
	p.Say("CLIENTS", "%s operations expired before they were sent; %s blocks resent, %s rejected as busy",
		result.Count(float64(t.Expired)), result.Count(float64(t.Resent)), result.Count(float64(t.Busy)))
	p.Say("OPS", "%s", t.Outcomes())
	r.Run.Say(p)
	return p
}

func (r *MetastabilityRecord) table() render.Table {
	t := render.Table{Head: []string{"", "offered/s", "served/s", "p50", "p99", "max", "failed", "unknown", "in flight",
		"not sent", "heap per node"}}
	for i := range r.Phases {
		p := &r.Phases[i]
		l := p.ranked()
		t.Add(p.Name, result.Count(p.Offered), result.Count(p.Rate), result.Duration(l.P50), result.Duration(l.P99),
			result.Duration(l.Max), result.Count(float64(p.Failed)),
			result.Count(float64(p.Unknown)), result.Count(float64(p.Outstanding)), result.Count(float64(p.Waiting)),
			result.Bytes(float64(p.HeapMax)))
	}
	return t
}
