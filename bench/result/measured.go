package result

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/load"
)

// FromHistogram summarizes a histogram of nanoseconds. It treats nil as an empty histogram.
func FromHistogram(h *hdrhistogram.Histogram) Latency {
	if h == nil || h.TotalCount() == 0 {
		return Latency{}
	}
	return Latency{
		P50: h.ValueAtQuantile(50), P90: h.ValueAtQuantile(90), P99: h.ValueAtQuantile(99),
		P999: h.ValueAtQuantile(99.9),
		Max:  h.Max(), Mean: int64(h.Mean()), Count: h.TotalCount(),
	}
}

// ConfigOf returns a Config in which only the fields that describe the load are set.
func ConfigOf(c *load.Config) Config {
	return Config{
		Clients: c.Clients, Inflight: c.Inflight, Rate: c.Rate, Arrival: c.Arrival.String(),
		Duration: int64(c.Duration), Warmup: int64(c.Warmup), Settle: int64(c.Settle), Ops: c.Ops,
		ValueSize: c.Values.Sizes.String(), ValueRatio: cmp.Or(c.Values.Ratio, 1), Keys: c.Keys, Dist: c.Dist.String(),
		Reads: c.Reads, ReadMode: c.ReadMode.String(), SM: c.SM.String(), API: c.API.String(),
		HistoryKeys: c.HistoryKeys,
	}
}

// New returns a Result that holds the measurements in l: the seed, throughput, latencies, intervals, errors and load
// settings. The validity comes from l.Judge, and the safety verdict is Unchecked. The caller fills in the remaining
// fields.
func New(l *load.Result, limits load.Limits) *Result {
	c := &l.Config
	r := &Result{
		SchemaVersion: SchemaVersion, Partial: l.Partial, Started: l.Started, Seed: c.Seed, SeedText: seedText(c.Seed),
		Config:   ConfigOf(c),
		Validity: Validity{Verdict: Valid},
		Safety:   Safety{Verdict: Unchecked, Linearizable: Unchecked},
		Throughput: Throughput{
			Ops: l.Ops, OpsPerSec: l.OpsPerSecond, Failed: l.Failed, Unknown: l.Unknown, Unsent: l.Unsent,
			Expired: l.Expired, Window: int64(l.Window), Drained: l.Drained, WarmupUnanswered: l.WarmupUnanswered,
		},
		Latency: Latencies{Response: FromHistogram(l.Response), Service: FromHistogram(l.Service),
			Lag: FromHistogram(l.Lag)},
		Histograms: histogramsOf(l), Classes: classesOf(l),
	}
	if l.Timeline != nil {
		r.Throughput.LongestGap, r.Throughput.GapAt = l.Timeline.LongestGap(0, int64(l.Window))
	}
	r.setStreams(l)
	r.setGaps(l)
	if reads := FromHistogram(l.Reads); reads.Count > 0 {
		r.Latency.Reads = &reads
	}
	if writes := FromHistogram(l.Writes); writes.Count > 0 {
		r.Latency.Writes = &writes
	}
	if k := l.Lookups; k != (load.Lookups{}) {
		r.Store = &Store{Hits: k.Hits, Misses: k.Misses, Updates: k.Updates, Inserts: k.Inserts}
	}
	reasons, notes := l.Assess(limits)
	r.Validity.Add(reasons...)
	r.Validity.Notes = notes
	r.setPauses(l)
	for _, i := range l.Intervals {
		r.Intervals = append(r.Intervals, Interval{
			Start: i.Start, Length: i.Length, Ops: i.Ops, P50: i.P50, P99: i.P99, Max: i.Max, Mean: i.Mean,
			Failed: i.Failed, Unknown: i.Unknown, Outstanding: i.Outstanding, Waiting: i.Waiting,
		})
	}
	for _, e := range l.Errors {
		r.Errors = append(r.Errors, Error(e))
	}
	return r
}

// MeasureFaults fills in the effects of each fault from the load's timeline. The caller must have set Kind, Target,
// Nodes, At and Healed, and faults must be in the order of injection. Everything that happens between one fault and the
// next is attributed to the earlier one.
func MeasureFaults(faults []Fault, l *load.Result) {
	streams, since := timelinesOf(l), int64(0)
	for i := range faults {
		f := &faults[i]
		until := int64(l.Window)
		if i+1 < len(faults) {
			until = min(until, faults[i+1].At)
		}
		o := l.Timeline.Outage(f.At, until)
		f.Unavailable, f.Recovered = o.FirstSuccess, o.Recovered
		f.LongestGap, f.GapAt, f.RateBefore = o.LongestGap, o.GapAt, o.RateBefore
		repaired := until
		if f.Healed != Never {
			repaired = f.Healed
		}
		begin, end := l.Timeline.Silence(f.At, repaired, until)
		if f.OutageAt, f.Outage = begin, end-begin; end == Never {
			f.Outage, end = Never, until
		}
		f.UnavailableAfterHeal, f.FaultCost = Never, &FaultCost{RecoveredAfterHeal: Never}
		if f.Healed != Never && f.Healed < until {
			f.UnavailableAfterHeal = l.Timeline.Outage(f.Healed, until).FirstSuccess
		}
		for k := range streams {
			f.include(&streams[k], end-begin, repaired, until)
		}
		if f.Outage == Never {
			end = until
		}
		end = max(end, f.OutageAt+f.Outage)
		if f.Healed != Never && f.Healed < until && f.Recovered != Never {
			f.RecoveredAfterHeal = max(f.At+f.Recovered-f.Healed, 0)
		}
		f.boundRecovery()
		f.setPhases(l, since, repaired, until)
		since = repaired
		if i+1 == len(faults) {
			until = math.MaxInt64 // the operations that the last fault delayed may end only during the drain
		} else if k := slices.IndexFunc(l.Intervals, func(v load.Interval) bool { return v.Start+v.Length > until }); k >= 0 {
			until = min(until, l.Intervals[k].Start) // that interval counts toward the next fault, and only once
		}
		f.count(l.Intervals, max(repaired, end), until)
		f.countDuring()
	}
}

// boundRecovery makes Recovered consistent with the fault's other figures: the throughput cannot be back before the
// first acknowledgement, or just before a gap. Old records need this, because they give the start of the first window
// with enough throughput, which is up to load.RateWindow too early.
func (f *Fault) boundRecovery() {
	if f.Recovered == Never {
		return
	}
	recovered := max(f.Recovered, f.Unavailable)
	gapEnd := f.GapAt + f.LongestGap - f.At
	if f.LongestGap > 0 && gapEnd <= f.Recovered+int64(load.RateWindow)+gapSlack {
		recovered = max(recovered, gapEnd)
	}
	if f.Unavailable == Never {
		recovered = Never
	}
	if recovered != f.Recovered && f.FaultCost != nil && f.RecoveredAfterHeal != Never {
		if f.RecoveredAfterHeal = max(f.At+recovered-f.Healed, 0); recovered == Never {
			f.RecoveredAfterHeal = Never
		}
	}
	f.Recovered = recovered
}

// gapSlack is the time by which rounding to the timeline's buckets can delay the end of a gap.
const gapSlack = int64(time.Millisecond)

// count fills in the FaultCost from the intervals between f.At and until. The fault and its outage ended at over.
func (f *Fault) count(all []load.Interval, over, until int64) {
	var before []load.Interval
	var during float64 // sum of the response times during the fault
	var ops uint64
	areaEnd := until
	if f.Healed != Never {
		areaEnd = min(until, f.Healed+areaAfterHeal)
	}
	for _, i := range all {
		switch end := i.Start + i.Length; {
		case i.Start >= f.At-areaBefore && i.Start >= 0 && end <= f.At:
			before = append(before, i)
		case end > f.At && i.Start < until: // includes the interval in which the fault was injected
			f.Failed, f.Unknown = f.Failed+i.Failed, f.Unknown+i.Unknown
			if i.Start < over {
				f.EndedDuring, f.FailedDuring = f.EndedDuring+i.Ops+i.Failed+i.Unknown, f.Failed+f.Unknown
			}
			if i.Start < areaEnd {
				during, ops = during+float64(i.Ops)*float64(i.Mean), ops+i.Ops
			}
		}
	}
	if usual, ok := usualMean(before); ok {
		f.ExtraLatency = max(int64(during-float64(ops)*float64(usual)), 0)
	}
}

// usualMean returns the median of the intervals' mean response times, weighted by their number of operations. Using the
// median keeps the after-effects of an earlier fault from shifting the baseline.
func usualMean(all []load.Interval) (int64, bool) {
	slices.SortFunc(all, func(a, b load.Interval) int { return cmp.Compare(a.Mean, b.Mean) })
	var ops, below uint64
	for _, i := range all {
		ops += i.Ops
	}
	for _, i := range all {
		if below += i.Ops; 2*below >= ops && below > 0 {
			return i.Mean, true
		}
	}
	return 0, false
}

// SetSafety sets the safety verdict from the audits that checked each replica against the ledger of acknowledged
// writes. audits has one entry per replica, which is nil if that replica was not audited. diverged means that replicas
// or their logs contradict each other; the caller must describe how in Safety.Details. If there is no audit and
// diverged is false, SetSafety does nothing.
func (r *Result) SetSafety(audits []*load.Findings, diverged bool) {
	if !diverged && !slices.ContainsFunc(audits, func(f *load.Findings) bool { return f != nil }) {
		return
	}
	s := &r.Safety
	s.Replicas, s.Diverged, s.Verdict, s.Incomplete = 0, diverged, OK, false
	for i, f := range audits {
		if f == nil {
			continue
		}
		s.Replicas++
		s.Acked, s.Unknown = f.Acked, f.Unknown
		// A write that is missing on several replicas counts as one lost write.
		s.Lost, s.Duplicated, s.Wrong = max(s.Lost, f.Lost), max(s.Duplicated, f.Duplicated), max(s.Wrong, f.Wrong)
		s.Incomplete = s.Incomplete || !f.Complete
		name := fmt.Sprintf("replica %d", i+1)
		if f.Node != 0 {
			name = fmt.Sprintf("node %d", f.Node)
		}
		for _, d := range f.Details {
			s.Details = append(s.Details, name+": "+d)
		}
		if !f.OK() {
			s.Verdict = Violated
		}
	}
	if diverged {
		s.Verdict = Violated
	}
	if s.Incomplete {
		r.Validity.Notes = append(r.Validity.Notes,
			"the audit could not rule out that writes with an unknown outcome were applied twice")
	}
}
