package result

import (
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/reason"
)

// Outage returns when the outage caused by one of the run's faults began and ended, as Fault.Outage defines it. end is
// Never if the outage lasted until the next fault or the end of the run.
func (r *Result) Outage(f *Fault) (begin, end int64) {
	switch {
	case f.Outage == Never:
		return f.OutageAt, r.endInDrain(f.OutageAt)
	case f.Outage > 0:
		return f.OutageAt, f.OutageAt + f.Outage
	case f.Unavailable == Never:
		return f.At, Never
	}
	// An old record has only the longest gap, which may have come after the repair.
	begin, end = f.GapAt, f.GapAt+f.LongestGap
	switch {
	case begin < f.At+f.Unavailable-gapSlack || f.LongestGap <= f.Unavailable || f.Healed != Never && begin >= f.Healed:
		return f.At, f.At + f.Unavailable
	case end >= r.Throughput.Window:
		return begin, Never
	}
	return begin, end
}

// endInDrain returns when an outage has ended that began at the given time and outlasted the window, or Never.
func (r *Result) endInDrain(begin int64) int64 {
	end := int64(Never)
	for _, g := range r.Gaps {
		if g.Length == Never {
			return Never
		}
		if g.At < begin+gapMin && g.end() >= r.Throughput.Window {
			end = max(end, g.end())
		}
	}
	return end
}

// OutageLength returns the length of a fault's outage, or Never. Unlike Fault.Outage, it also works for old records.
func (r *Result) OutageLength(f *Fault) int64 {
	if begin, end := r.Outage(f); end != Never {
		return end - begin
	}
	return Never
}

// NoFailover reports whether a fault's outage lasted until the repair, so that it measures the fault and not the
// system. A short silence just before the repair does not count, because a system that copes with the fault has those
// too, and the repair itself can cause one.
func (r *Result) NoFailover(f *Fault) bool {
	const short = int64(250 * time.Millisecond)
	begin, end := r.Outage(f)
	return end == Never || f.Healed != Never && end >= f.Healed && f.Healed-begin >= min(short, (f.Healed-f.At)/2)
}

// FailedShare returns the share of the operations during the fault that got no answer.
func (c *FaultCost) FailedShare() float64 {
	return float64(c.FailedDuring) / float64(max(c.EndedDuring, 1))
}

// Percent formats a share. Only 0 is shown as 0%, and only 1 as 100%.
func Percent(share float64) string {
	switch {
	case share > 0 && share < 0.01:
		return "under 1%"
	case share > 0.99 && share < 1:
		return "over 99%"
	}
	return fmt.Sprintf("%.0f%%", 100*share)
}

// bookingSlack is how far from its completion an operation may be booked in the intervals of a busy generator.
const bookingSlack = int64(time.Second)

// Contradictions checks the summary of a run that was just measured against its intervals, which are counted
// separately. It returns a reason for each figure that they contradict.
func (r *Result) Contradictions() (all []reason.Reason) {
	bad := func(format string, args ...any) {
		all = append(all, reason.Inconsistent.New("the record contradicts itself: "+format, args...))
	}
	t := &r.Throughput
	var ops uint64
	var silent, longest int64
	for _, v := range r.Intervals {
		if ops, silent = ops+v.Ops, silent+min(v.Length, t.Window-v.Start); v.Ops > 0 {
			silent = 0
		}
		longest = max(longest, silent)
	}
	if ops != t.Ops+t.Drained {
		bad("the intervals hold %d operations, but %d were acknowledged", ops, t.Ops+t.Drained)
	}
	if longest > t.LongestGap+bookingSlack {
		bad("the intervals show %s without an operation, but the longest gap is %s", Duration(longest),
			Duration(t.LongestGap))
	}
	if n := r.ackedIn(t.GapAt, t.GapAt+t.LongestGap); n > 0 && t.GapOf == "" {
		bad("%d operations were acknowledged during the longest gap", n)
	}
	for i := range r.Faults {
		f := &r.Faults[i]
		begin, end := r.Outage(f)
		if end == Never {
			if end = t.Window; i+1 < len(r.Faults) {
				end = r.Faults[i+1].At
			}
		} else if end-begin > max(f.Unavailable, f.LongestGap) {
			bad("the outage of %s after %s is longer than the longest gap", Duration(end-begin), f.Kind)
		}
		var backlog uint64 // operations that were due before the fault do not end its outage
		for _, v := range r.Intervals {
			if v.Start <= f.At {
				backlog = max(backlog, uint64(v.Outstanding)+v.Waiting+v.Ops)
			}
		}
		if n := r.ackedIn(begin, end); n > backlog && f.OutageOf == "" {
			bad("%d operations were acknowledged during the outage after %s", n, f.Kind)
		}
	}
	return all
}

// ackedIn returns the number of operations that the intervals show to have completed between from and to.
func (r *Result) ackedIn(from, to int64) (n uint64) {
	for _, v := range r.Intervals {
		if v.Start >= from+bookingSlack && v.Start+v.Length <= to-bookingSlack {
			n += v.Ops
		}
	}
	return n
}
