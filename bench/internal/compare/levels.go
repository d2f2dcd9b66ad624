package compare

import (
	"math"
	"slices"

	"github.com/paxbench/paxbench/bench/internal/stats"
)

// This file finds the places where a noisy series moves from one level to another. All values are logarithms, so that
// differences are relative.

// A stretch is a part of a series, given by the indexes of its first and last value, that stays at one level.
type stretch struct {
	first, last int
	level       float64
}

// noiseOf estimates the standard deviation of values around their level. It uses the differences between neighbors,
// and ignores the few large ones that moves and outliers cause.
func noiseOf(values []float64) float64 {
	const floor = 0.001 // without it, every rounding error in an otherwise constant series would be a move
	var steps []float64
	for i := 1; i < len(values); i++ {
		steps = append(steps, math.Abs(values[i]-values[i-1]))
	}
	slices.Sort(steps)
	sum, n, limit := 0.0, 0.0, 5*stats.Median(steps)
	for _, s := range steps {
		if s <= limit {
			sum, n = sum+s*s, n+1
		}
	}
	return max(math.Sqrt(sum/n/2), floor)
}

// stretches divides values into stretches whose levels differ by more than the noise explains, and by more than
// threshold. A level needs two values. A single value that fits neither neighbor is an outlier: it is ignored, and
// belongs to no stretch if it lies between two of them or at an end.
func stretches(values []float64, noise, threshold float64) []stretch {
	// The penalty grows with the number of places where a move could be, and with the uncertainty of the noise. It is
	// chosen so that about 1 in 100 series of pure noise shows a move.
	n := float64(len(values))
	penalty := noise * noise * (2*math.Log(n) + 6) * (1 + 16/n)
	var kept []int
	for _, part := range partition(values, penalty) {
		for i := part[0]; i < part[1] && part[1]-part[0] > 1; i++ {
			kept = append(kept, i)
		}
	}
	if kept == nil {
		return []stretch{{0, len(values) - 1, median(values)}}
	}
	rest := make([]float64, len(kept))
	for i, k := range kept {
		rest[i] = values[k]
	}
	var all []stretch
	begin := 0 // the index in rest at which the last stretch begins
	for _, part := range partition(rest, penalty) {
		s := stretch{kept[part[0]], kept[part[1]-1], median(rest[part[0]:part[1]])}
		last := len(all) - 1
		if last >= 0 && (s.first == s.last || math.Abs(math.Expm1(s.level-all[last].level)) <= threshold) {
			all[last].last, all[last].level = s.last, median(rest[begin:part[1]])
			continue
		}
		all, begin = append(all, s), part[0]
	}
	return all
}

// partition returns the half-open ranges that minimize the squared deviations of values from the mean of their range,
// plus penalty for each range.
func partition(values []float64, penalty float64) (parts [][2]int) {
	cost, begin := make([]float64, len(values)+1), make([]int, len(values)+1) // of the best partition of values[:i]
	for end := 1; end <= len(values); end++ {
		cost[end] = math.Inf(1)
		sum, squares := 0.0, 0.0
		for i := end - 1; i >= 0; i-- {
			v := values[i] - values[end-1]
			sum, squares = sum+v, squares+v*v
			if c := cost[i] + penalty + squares - sum*sum/float64(end-i); c < cost[end] {
				cost[end], begin[end] = c, i
			}
		}
	}
	for end := len(values); end > 0; end = begin[end] {
		parts = append(parts, [2]int{begin[end], end})
	}
	slices.Reverse(parts)
	return parts
}

func median(values []float64) float64 { return stats.Median(slices.Sorted(slices.Values(values))) }
