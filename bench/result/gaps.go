package result

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// This file finds a run's outages, whether or not a fault is known.

// Gap is a time without an acknowledgement.
type Gap struct {
	At     int64 `json:"at_ns"`
	Length int64 `json:"length_ns"` // Never if operations went unanswered, and none succeeded afterwards
	// Kind is "reads" or "writes" if only one of Result.Streams waited, and empty if all operations did.
	Kind string `json:"kind,omitempty"`
}

const (
	gapMin  = int64(100 * time.Millisecond) // shorter gaps are part of the latency
	gapsMax = 256                           // a record keeps the longest
	// A gap is called an outage without a fault if it lasts outageMin, and outageOps operations were due in it.
	outageMin = int64(250 * time.Millisecond)
	outageOps = 20
	lastOps   = 5 // the time for this many arrivals at the end of an open loop may have had none
)

func (g Gap) end() int64 {
	if g.Length == Never {
		return math.MaxInt64
	}
	return g.At + g.Length
}

// covers reports whether o is the same gap as g, or a part of it.
func (g Gap) covers(o Gap) bool {
	return o.At < g.end() && o.end() > g.At && o.At > g.At-gapMin && o.end()-gapMin < g.end()
}

// setGaps fills in r.Gaps. It follows a gap at the end of the window into the drain, and raises the longest gap to it.
func (r *Result) setGaps(l *load.Result) {
	t, window := l.Timeline, int64(l.Window)
	if t == nil || len(l.Intervals) == 0 {
		return
	}
	last := l.Intervals[len(l.Intervals)-1]
	over := last.Start + last.Length
	add := func(g Gap, of string) {
		length := min(g.end(), over) - g.At
		tooShort := length < gapMin || g.Length == Never && length < outageMin
		// After the last operation that was due, the load may only be waiting for a straggler from an earlier outage.
		afterLoad := g.At >= window || l.Config.Rate > 0 && float64(window-g.At)/1e9*l.Config.Rate < lastOps
		if tooShort || afterLoad || g.end() <= 0 {
			return
		}
		if g.Kind != "" && slices.ContainsFunc(r.Gaps, func(all Gap) bool { return all.Kind == "" && all.covers(g) }) {
			return
		}
		if p := &r.Throughput; g.end() > window && length > p.LongestGap {
			p.LongestGap = length
			p.GapAt = g.At
			p.GapOf = of
		}
		r.Gaps = append(r.Gaps, g)
	}
	since := t.Start
	for i, n := range t.Done {
		if at := t.Start + int64(i)*t.Width; n > 0 {
			if at-since > t.Width { // like Timeline.LongestGap, it includes both buckets
				add(Gap{At: since, Length: at + t.Width - since}, "")
			}
			since = at
		}
	}
	failedSince := func(v load.Interval) bool { return v.Start+v.Length > since && v.Failed+v.Unknown > 0 }
	if l.Unsent > 0 || slices.ContainsFunc(l.Intervals, failedSince) {
		add(Gap{At: since, Length: Never}, "")
	}
	r.keepLongestGaps()
	for _, s := range timelinesOf(l) {
		for _, stall := range s.stalls {
			g := Gap{At: stall.Begin, Length: stall.End - stall.Begin, Kind: kindOf(s.Stream)}
			if stall.End == math.MaxInt64 {
				g.Length = Never
			}
			add(g, s.name)
		}
		r.keepLongestGaps()
	}
	if l.Config.Rate > 0 { // at a low rate, no operation may have been waiting
		r.Gaps = slices.DeleteFunc(r.Gaps, func(g Gap) bool {
			return g.Length != Never && float64(g.Length)/1e9*l.Config.Rate < outageOps
		})
	}
	slices.SortStableFunc(r.Gaps, func(a, b Gap) int { return cmp.Compare(a.At, b.At) })
	if len(r.Gaps) == 0 {
		r.Gaps = nil
	}
}

func (r *Result) keepLongestGaps() {
	if len(r.Gaps) > gapsMax {
		slices.SortFunc(r.Gaps, func(a, b Gap) int { return cmp.Compare(uint64(b.Length), uint64(a.Length)) }) // Never is first
		r.Gaps = r.Gaps[:gapsMax]
	}
}

// gaps returns r.Gaps. An old record has only its longest gap, and the outages of its faults.
func (r *Result) gaps() []Gap {
	if r.Gaps != nil {
		return r.Gaps
	}
	var all []Gap
	add := func(g Gap) {
		known := slices.ContainsFunc(all, func(o Gap) bool { return g.At < o.end() && o.At < g.end() })
		if g.Length >= gapMin && !known {
			all = append(all, g)
		}
	}
	add(Gap{At: r.Throughput.GapAt, Length: r.Throughput.LongestGap})
	for i := range r.Faults {
		add(r.gapOf(&r.Faults[i]))
	}
	return all
}

// gapOf returns the outage of a fault.
func (r *Result) gapOf(f *Fault) Gap {
	begin, _ := r.Outage(f)
	return Gap{At: begin, Length: r.OutageLength(f)}
}

// otherOutage returns the longest gap of the run, unless that is the outage of one of its faults.
func (r *Result) otherOutage() (g Gap, ok bool) {
	g = Gap{At: r.Throughput.GapAt, Length: r.Throughput.LongestGap}
	if i := slices.IndexFunc(r.Gaps, func(g Gap) bool { return g.Length == Never }); i >= 0 {
		g = r.Gaps[i]
	}
	for i := range r.Faults {
		if r.gapOf(&r.Faults[i]).covers(g) {
			return g, false
		}
	}
	return g, g.Length != 0
}

// isNotable reports whether a report names a gap that no fault explains. It does if the gap is the run's outage although
// there were faults, or if neither a low rate nor slow operations explain it.
func (r *Result) isNotable(g Gap) bool {
	switch length := float64(g.Length); {
	case g.Length == Never:
		return true
	case len(r.Faults) > 0 && length > worst(r, r.OutageLength):
		return true
	case r.Config.Rate > 0:
		return g.Length >= outageMin && length/1e9*r.Config.Rate >= outageOps
	}
	return g.Length >= max(outageMin, 2*r.Latency.Response.P50)
}

// outage returns the longest outage of the run.
func outage(r *Result) (float64, string) {
	longest := worst(r, r.OutageLength)
	switch g, ok := r.otherOutage(); {
	case ok && g.Length == Never:
		return math.MaxInt64, ""
	case ok:
		return max(longest, float64(g.Length)), ""
	case len(r.Faults) == 0:
		return 0, "the record has no times between acknowledgements"
	}
	return longest, ""
}
