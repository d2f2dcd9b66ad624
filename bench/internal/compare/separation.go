package compare

import (
	"slices"

	"github.com/paxbench/paxbench/bench/result"
)

// This file recognizes a regression that is too large for a busy machine to explain.

const (
	// farFactor is how much worse than A's median that of B must be, if every run of B is worse than every run of A.
	// Six runs each of equal builds separate by chance once in 924 comparisons, and more rarely with this factor.
	farFactor = 1.5
	// pairedFactor replaces farFactor if B is only worse within every pair, which six pairs are once in 64 comparisons.
	pairedFactor = 2
	// sharedCoreFactor is how much slower a core gets if another program uses its other hardware thread.
	sharedCoreFactor = 2
)

// farWorse reports whether B's values vb are worse than A's in every run, and far worse in the median.
func (s *Sets) farWorse(m result.Metric, va, vb []float64) bool {
	low, high := va, vb // as they are if B is worse
	if m.Higher {
		low, high = vb, va
	}
	if s.moreDisturbed(1, m) {
		// A wait for a core can lengthen a tail by any factor, and likewise the median of an open loop, whose requests
		// keep coming. Those prove nothing against a quiet baseline.
		closedMedian := m.Name == "p50" && s.B[0].Config.Rate == 0
		bounded := m.Name == throughput || m.Name == "cpu" || closedMedian
		left := cpuLeft(m, s.B)
		return left > 0 && bounded && slices.Min(high) > sharedCoreFactor/left*slices.Max(low)
	}
	if slices.Min(high) > slices.Max(low) {
		return median(high) > farFactor*median(low)
	}
	if !s.Paired {
		return false
	}
	for i := range low {
		if high[i] <= low[i] {
			return false
		}
	}
	return median(high) > pairedFactor*median(low)
}

// cpuLeft returns the least share of the machine's CPU time that other programs and pauses left to any of the runs. It
// is 0 if the load generator alone disturbed the figure, because the size of that effect is unknown.
func cpuLeft(m result.Metric, runs []*result.Result) float64 {
	least := 1.0
	for _, r := range runs {
		if j := r.Judge(m); j.Disturbed && !j.Busy {
			return 0
		}
		window := float64(max(r.Throughput.Window, 1))
		left := 1 - float64(r.Env.OthersNanos+r.Env.StealNanos)/window/float64(max(r.Env.Cores, 1))
		if r.Pauses != nil {
			left *= 1 - float64(r.Pauses.Total)/window
		}
		least = min(least, left)
	}
	return least
}
