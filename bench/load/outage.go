package load

import (
	"slices"
	"time"
)

// Outage describes how a fault affected a run's acknowledgements. Durations are in nanoseconds. A value of Never means
// that the event did not happen within the timeline.
type Outage struct {
	// FirstSuccess is the time from the fault to the first acknowledgement of an operation that was due after the fault
	// (in a closed loop, sent after it). Operations that were already in flight do not count, because their replies may
	// have left the cluster before the fault.
	FirstSuccess int64

	// LongestGap is the length of the longest period without any acknowledgement, and GapAt is when that period began.
	// Only periods that end after the fault count. LongestGap is more informative than FirstSuccess if the fault takes
	// effect late or the service fails twice. At low rates, it is at least the time between two operations.
	LongestGap int64
	GapAt      int64

	// Recovered is the time from the fault until the throughput is back at 95% of RateBefore. It is never less than
	// FirstSuccess, which it equals if the throughput did not drop.
	//
	// Throughput is measured over a sliding window of length RateWindow, or longer at rates below 200 operations per
	// second. The first window that reaches 95% may still begin during the outage, because the backlog is acknowledged
	// in a burst. The moment of recovery is therefore the point in that window at which the throughput picks up.
	//
	// A fault may take effect late. If the throughput falls below half of RateBefore within FallWithin of the fault,
	// the search for that window starts at the drop. A later drop is not attributed to this fault.
	Recovered int64

	// RateBefore is the median throughput of the windows before the fault, in operations per second.
	RateBefore float64
}

// Never marks an event in an Outage that did not happen within the timeline.
const Never = -1

// RateWindow is the length of the sliding window over which Outage computes throughput.
const RateWindow = 100 * time.Millisecond

// FallWithin is how long after a fault a drop in throughput may begin and still be attributed to it. It is longer than
// any of the engine's failure detection timeouts.
const FallWithin = 2 * time.Second

const (
	beforeMax      = 5 * time.Second // how far back RateBefore looks
	recoveredShare = 0.95
	fallenShare    = 0.5
	windowOpsMin   = 20 // in a window with fewer operations, one operation would change the throughput by more than 5%
)

// Outage returns the effect of a fault that was injected at time at. It ignores everything after until, which is
// typically the next fault, the repair of this one, or the end of the run. Both times are in nanoseconds from the start
// of measurement. Rounding to buckets can lengthen an outage by up to t.Width, but never shortens it.
func (t *Timeline) Outage(at, until int64) Outage {
	o := Outage{FirstSuccess: Never, Recovered: Never}
	until = min(until, t.end())
	t.firstSuccess(&o, at, until)
	t.longestGap(&o, at, until)
	t.recovered(&o, at, until)
	return o
}

func (t *Timeline) end() int64 { return t.Start + int64(len(t.Done))*t.Width }

// bucket returns the index of the first bucket that begins at or after time at.
func (t *Timeline) bucket(at int64) int {
	n := (at - t.Start + t.Width - 1) / t.Width
	return int(min(max(n, 0), int64(len(t.Done))))
}

func (t *Timeline) start(bucket int) int64 { return t.Start + int64(bucket)*t.Width }

func (t *Timeline) firstSuccess(o *Outage, at, until int64) {
	first := int64(noSuccess)
	for i := t.bucket(at); i < t.bucket(until) && t.start(i) < first; i++ {
		first = min(first, t.First[i])
	}
	if first < until {
		o.FirstSuccess = first - at
	}
}

// LongestGap returns the length and start of the longest period without any acknowledgement. It considers only periods
// that end after from, and looks no further than until.
func (t *Timeline) LongestGap(from, until int64) (length, at int64) {
	var o Outage
	t.longestGap(&o, from, min(until, t.end()))
	return o.LongestGap, o.GapAt
}

// Silence returns the outage that a fault caused between at and repaired: the longest period without an acknowledgement
// that began in that time. The first such period lasts from the fault until an operation that was due after it is
// acknowledged. A period that outlasts the repair competes with its part before the repair, but is returned whole. end
// is Never if it was still going on at until.
func (t *Timeline) Silence(at, repaired, until int64) (begin, end int64) {
	first := Outage{FirstSuccess: Never}
	until = min(until, t.end())
	if t.firstSuccess(&first, at, until); first.FirstSuccess == Never {
		return at, Never
	}
	length, begin := t.LongestGap(at+first.FirstSuccess+1, min(repaired, until))
	if length <= first.FirstSuccess {
		return at, at + first.FirstSuccess
	}
	for i := t.bucket(begin) + 1; i < t.bucket(until); i++ {
		if t.Done[i] > 0 {
			return max(begin, at), t.start(i + 1)
		}
	}
	return max(begin, at), Never
}

// longestGap finds the longest gap between buckets that contain an acknowledgement. A gap that is still open at until
// is counted up to that time.
func (t *Timeline) longestGap(o *Outage, at, until int64) {
	from, to := t.bucket(at), t.bucket(until)
	last := from - 1 // search backward for the last bucket with an acknowledgement before the fault
	for last >= 0 && t.Done[last] == 0 {
		last--
	}
	gap := func(next int, end int64) {
		begin := t.start(max(last, 0))
		if next > last+1 && end-begin > o.LongestGap {
			o.LongestGap, o.GapAt = end-begin, begin
		}
	}
	for i := from; i < to; i++ {
		if t.Done[i] > 0 {
			gap(i, t.start(i+1)) // include both boundary buckets so that the gap is never understated
			last = i
		}
	}
	if to > from {
		gap(to, t.start(to))
	}
}

// recovered computes o.RateBefore and o.Recovered by sliding a window over the buckets. RateBefore is based on up to 5
// seconds before the fault. That period excludes the warm-up, unless the fault comes less than 10*RateWindow after the
// start of measurement.
func (t *Timeline) recovered(o *Outage, at, until int64) {
	width := max(int(int64(RateWindow)/t.Width), 1)
	from, to := t.bucket(at), t.bucket(until)
	back := max(from-int(int64(beforeMax)/t.Width), 0)
	if measure := t.bucket(0); from-measure >= 10*width {
		back = max(back, measure)
	}
	width = t.widen(width, back, from)
	before := t.windows(back, from-width, width)
	if len(before) == 0 {
		return
	}
	slices.Sort(before)
	median := before[len(before)/2]
	o.RateBefore = float64(median) / (float64(width) * float64(t.Width) / 1e9)
	if median == 0 || o.FirstSuccess == Never {
		return
	}
	after := t.windows(from, to-width, width)
	early := after[:min(len(after), int(int64(FallWithin)/t.Width))]
	start := slices.IndexFunc(early, func(n uint64) bool { return float64(n) < fallenShare*float64(median) })
	start = max(start, t.bucket(at+o.FirstSuccess+1)-1-from, 0)
	if o.GapAt < at+int64(FallWithin) && o.LongestGap >= int64(width)*t.Width {
		// If the longest gap began soon after the fault, look for the recovery only after the start of that gap. The
		// service may have come back briefly and then failed again.
		start = max(start, t.bucket(o.GapAt)+1-from)
	}
	for i := start; i < len(after); i++ {
		if float64(after[i]) >= recoveredShare*float64(median) {
			o.Recovered = o.FirstSuccess
			if end, shortfall := t.pickUp(from+i, width, float64(median)); i > start || shortfall > 1-recoveredShare {
				o.Recovered = max(o.Recovered, end-at)
			}
			return
		}
	}
}

// widen returns the number of buckets that a window needs to hold windowOpsMin operations, at the mean rate of the
// buckets in [from, to). It limits that number to half of the range, but never returns less than width.
func (t *Timeline) widen(width, from, to int) int {
	var ops int64
	for _, n := range t.Done[from:to] {
		ops += int64(n)
	}
	return max(width, int(min(windowOpsMin*int64(to-from)/max(ops, 1), int64(to-from)/2)))
}

// pickUp finds the moment of recovery within the window of width buckets that starts at bucket from. usual is the
// normal number of acknowledgements per window. pickUp compares the running total of acknowledgements with a steady 95%
// of that rate, and returns the time at which the total is furthest behind. shortfall is that deficit, as a fraction of
// usual.
func (t *Timeline) pickUp(from, width int, usual float64) (at int64, shortfall float64) {
	at = t.start(from)
	behind := 0.0
	for i := from; i < from+width; i++ {
		if behind += recoveredShare/float64(width) - float64(t.Done[i])/usual; behind > shortfall {
			at, shortfall = t.start(i+1), behind
			if t.Done[i] == 0 {
				at += t.Width // the next acknowledgement may have come at the very end of its bucket
			}
		}
	}
	return at, shortfall
}

// windows returns the number of acknowledgements in each window of width buckets that begins in [from, to].
func (t *Timeline) windows(from, to, width int) []uint64 {
	var out []uint64
	var n uint64
	for i := from; i < to+width && to >= from; i++ {
		if n += uint64(t.Done[i]); i >= from+width-1 {
			out = append(out, n)
			n -= uint64(t.Done[i-width+1])
		}
	}
	return out
}
