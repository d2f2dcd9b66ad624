package load

import (
	"slices"

	"github.com/paxbench/paxbench/bench/reason"
)

// Overload returns a reason if an open loop's backlog kept growing, or its operations went unanswered. It excuses what
// happened during the given faults and its bursts, but no more,
// so that they cannot hide a rate that the cluster does not sustain anyway.
func (r *Result) Overload(faults []Stall) []reason.Reason {
	c := &r.Config
	if c.Rate == 0 || r.Partial {
		return nil
	}
	if r.saturated().Code != "" {
		return nil // that reason says it already
	}
	for _, b := range c.Bursts {
		faults = append(slices.Clip(faults), Stall{int64(b.At), int64(b.At + b.For)})
	}
	growth, share := r.backlogGrowth(faults)
	tolerated := max(0.1*c.Rate, 0.05*share*float64(r.Response.TotalCount()))
	if n := r.unansweredOutside(faults); float64(n) > tolerated { // giving up keeps the backlog from growing
		return []reason.Reason{reason.RateNotSustained.New("the rate was not sustained: %d operations failed, timed out "+
			"or could not be sent in time, and no fault explains that; lower --rate", n)}
	}
	if growth <= tolerated {
		return nil
	}
	return []reason.Reason{reason.RateNotSustained.New("the rate was not sustained: when measurement ended, %d operations "+
		"(%.1f s worth of the rate) were due but had no outcome, so latencies depend on the length of the run; lower --rate",
		r.BacklogEnd, float64(r.BacklogEnd)/c.Rate)}
}

// unansweredOutside returns the number of unanswered operations that are known not to have waited for a fault, or behind
// the operations that it left in flight.
func (r *Result) unansweredOutside(faults []Stall) uint64 {
	all := r.Failed + r.Unknown + r.Expired
	if len(faults) == 0 || all == 0 {
		return all
	}
	if r.Heatmap == nil {
		return 0
	}
	wait := int64(r.Config.Patience)
	writes, reads := r.Heatmap.Phase(0, 0, func(due, done int64) bool {
		met := func(f Stall) bool { return max(done, due+wait) >= f.Begin && due-wait < f.End }
		return due >= 0 && !slices.ContainsFunc(faults, met)
	})
	return writes.Failed + reads.Failed + writes.Unsent
}

// backlogGrowth returns the final backlog, less its gain during the faults and the operations that were in flight after a
// tenth of the window. A distant cluster always has a round trip's worth of the rate in flight, even if it keeps up.
// share is the part of the window in which the backlog had no such excuse.
func (r *Result) backlogGrowth(faults []Stall) (growth, share float64) {
	share = 1
	var early, excused, previous float64
	for _, i := range r.Intervals {
		end := i.Start + i.Length
		if end <= int64(r.Window)/10 {
			early = float64(i.Outstanding)
		}
		backlog := float64(i.Outstanding) + float64(i.Waiting)
		if end >= int64(r.Window) {
			backlog = float64(r.BacklogEnd)
		}
		for _, f := range faults {
			if f.Begin < end && f.End > i.Start {
				excused += backlog - previous
				share -= float64(i.Length) / float64(r.Window)
				break
			}
		}
		previous = backlog
	}
	return float64(r.BacklogEnd) - early - max(excused, 0), share
}
