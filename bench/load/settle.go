package load

import (
	"math"
	"time"
)

// The throughput counts as steady if its means over the last two periods of length settleTime differ by at most the
// fraction settleShare. Single intervals would be too noisy to compare, because of batching and garbage collection.
const (
	settleTime  = time.Second
	settleShare = 0.05
)

// settling tracks the throughput during the warm-up.
type settling struct {
	intervals []Interval
	after     time.Duration // how long the throughput took to become steady, or 0 if it has not
}

// add records an interval and reports whether the throughput is now steady.
func (s *settling) add(i Interval) bool {
	s.intervals = append(s.intervals, i)
	recent, rest, ok := rateBefore(s.intervals)
	if !ok {
		return false
	}
	before, _, ok := rateBefore(rest)
	return ok && recent > 0 && math.Abs(before/recent-1) <= settleShare
}

// rateBefore returns the throughput of the most recent intervals that together cover settleTime. rest holds the
// intervals before those. ok is false if all intervals together cover less than settleTime.
func rateBefore(intervals []Interval) (rate float64, rest []Interval, ok bool) {
	ops, length := uint64(0), int64(0)
	for n := len(intervals); n > 0 && length < int64(settleTime); n-- {
		ops, length = ops+intervals[n-1].Ops, length+intervals[n-1].Length
		rest = intervals[:n-1]
	}
	return float64(ops) / float64(length) * 1e9, rest, length >= int64(settleTime)
}

// checkWarmUp is called at the end of each warm-up interval and decides when measurement starts. It picks a time at
// least two intervals ahead, so that all workers learn of it in advance.
func (r *run) checkWarmUp(i Interval, end int64) {
	settled := r.settling.add(i) && end >= int64(r.config.Warmup)
	ahead := 2 * int64(r.config.Interval)
	latest := r.origin
	begin := end + ahead
	for begin <= r.now() { // if this call is late, do not start in the past
		begin += ahead
	}
	switch {
	case settled && begin < latest:
		r.settling.after = time.Duration(end)
		r.measureFrom(begin)
	case settled:
		r.settling.after = time.Duration(end)
	case begin < latest:
		return
	}
	r.announceStart()
}
