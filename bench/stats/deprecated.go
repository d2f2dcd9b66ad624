package stats

import (
	"math/rand/v2"
	"slices"
)

// BootstrapMedian returns the median of the values with its percentile bootstrap interval. The same seed gives the same
// interval. Values may be infinite. With fewer than two values the interval is infinite.
//
// Deprecated: Use AssumeNothing.Summary of golang.org/x/perf/benchmath, which needs no resampling.
func BootstrapMedian(values []float64, confidence float64, seed uint64) Estimate {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	if n < 2 {
		return infinite(Median(sorted), n)
	}
	rng := rand.New(rand.NewPCG(seed, uint64(n)))
	medians, sample := make([]float64, 10_000), make([]float64, n)
	for i := range medians {
		for j := range sample {
			sample[j] = sorted[rng.IntN(n)]
		}
		slices.Sort(sample)
		medians[i] = Median(sample)
	}
	slices.Sort(medians)
	tail := (1 - confidence) / 2
	return Estimate{Center: Median(sorted), Lo: Quantile(medians, tail), Hi: Quantile(medians, 1-tail),
		Confidence: confidence, N: n}
}
