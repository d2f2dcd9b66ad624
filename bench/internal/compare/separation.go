package compare

import (
	"slices"

	"github.com/paxbench/paxbench/bench/result"
)

// This file recognizes a regression that is too large for a busy machine to explain.

const (
	// farFactor is how much worse than A's worst run the best run of B must be. Six runs each of equal builds separate
	// by chance once in 924 comparisons, and far more rarely by this factor.
	farFactor = 1.5
	// sharedCoreFactor is how much slower a core gets if another program uses its other hardware thread.
	sharedCoreFactor = 2
)

// farWorse reports whether every one of B's values vb is far worse than every one of A's.
func (s *Sets) farWorse(m result.Metric, va, vb []float64) bool {
	factor := farFactor
	if s.moreDisturbed(1, m) {
		// A wait for a core can lengthen a tail by any factor, and likewise the median of an open loop, whose requests
		// keep coming. Those prove nothing against a quiet baseline.
		closedMedian := m.Name == "p50" && s.B[0].Config.Rate == 0
		bounded := m.Name == throughput || m.Name == "cpu" || closedMedian
		left := cpuLeft(m, s.B)
		if left <= 0 || !bounded {
			return false
		}
		factor = sharedCoreFactor / left
	}
	if m.Higher {
		return slices.Min(va) > factor*slices.Max(vb)
	}
	return slices.Min(vb) > factor*slices.Max(va)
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
