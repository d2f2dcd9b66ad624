package load

import (
	"sort"
	"time"

	"github.com/paxbench/paxbench/bench/reason"
)

// shortPauseMax is the usual period of a CPU quota, and so the longest pause that one causes.
const shortPauseMax = 100 * time.Millisecond

// PauseDelay estimates a percentile, such as 99, of the time that the operations spent in the machine's pauses.
func (r *Result) PauseDelay(percentile float64) time.Duration {
	if r.Config.Rate > 0 {
		return r.pauseDelay(percentile, r.Config.Rate*float64(r.Response.ValueAtQuantile(50))/1e9)
	}
	return r.pauseDelay(percentile, float64(r.Config.Clients*r.Config.Inflight))
}

// pauseDelay implements PauseDelay. A pause delays the operations in flight by its length. In an open loop, those that
// become due during it wait for its remainder.
func (r *Result) pauseDelay(percentile, inflight float64) time.Duration {
	ops := max(float64(r.Response.TotalCount()), r.Config.Rate*r.Window.Seconds())
	const step = 10 * time.Microsecond
	return step * time.Duration(sort.Search(int(time.Duration(latencyMax)/step), func(steps int) bool {
		var slower float64
		for _, length := range r.Pauses {
			if beyond := length - step*time.Duration(steps); beyond > 0 {
				slower += inflight + r.Config.Rate*beyond.Seconds()
			}
		}
		return slower <= ops*(100-percentile)/100
	}))
}

// paused returns a reason to reject the run if long pauses took enough of it to reach the p99 of an open loop. Short
// pauses are a property of the machine, which a repetition would have too. Pauses that are far shorter than the slowest
// operation give no reason either, because it would excuse the system's own stall.
func (r *Result) paused() reason.Reason {
	var total, longest time.Duration
	for _, length := range r.Pauses {
		if length > shortPauseMax {
			total += length
			longest = max(longest, length)
		}
	}
	if total <= r.Window/100 || int64(longest) < r.Response.Max()/3 {
		return reason.Reason{}
	}
	return reason.MachinePaused.New("the machine paused for up to %v, and such long pauses took %.1f%% of the run; "+
		"repeat it", longest.Round(time.Millisecond), 100*total.Seconds()/r.Window.Seconds())
}
