// Package stats is plumbing for the benchmark: it computes nonparametric confidence intervals for paired and unpaired
// differences. All functions are pure.
package stats

import (
	"math"
	"slices"
)

// Estimate is a point estimate with its confidence interval. Lo and Hi are infinite if there were too few values to
// reach the requested confidence.
type Estimate struct {
	Center, Lo, Hi float64
	Confidence     float64 // the actual confidence, at least as high as requested; 0 for an infinite interval
	N              int     // number of values, or of pairs
}

// Finite reports whether the interval is finite, which requires enough values.
func (e Estimate) Finite() bool { return !math.IsInf(e.Lo, 0) && !math.IsInf(e.Hi, 0) }

func infinite(center float64, n int) Estimate {
	return Estimate{Center: center, Lo: math.Inf(-1), Hi: math.Inf(1), N: n}
}

// Paired estimates the center of paired differences with the Hodges-Lehmann estimator, the median of all pairwise
// averages. The interval comes from inverting the exact Wilcoxon signed-rank test.
//
// The test assumes that the differences are symmetric about their center. That always holds if both values of a pair
// come from the same distribution. A finite interval needs six pairs at 95% confidence and eight at 99%.
func Paired(differences []float64, confidence float64) Estimate {
	n := len(differences)
	if n == 0 {
		return infinite(math.NaN(), 0)
	}
	walsh := make([]float64, 0, n*(n+1)/2)
	for i, x := range differences {
		for _, y := range differences[i:] {
			walsh = append(walsh, (x+y)/2)
		}
	}
	slices.Sort(walsh)
	return cut(walsh, signedRank(n), confidence, n)
}

// Unpaired estimates how much larger b is than a, as the median of all pairwise differences. The interval comes from
// inverting the Mann-Whitney test. A finite interval needs four values on each side at 95% confidence.
func Unpaired(a, b []float64, confidence float64) Estimate {
	n := min(len(a), len(b))
	if n == 0 {
		return infinite(math.NaN(), 0)
	}
	shifts := make([]float64, 0, len(a)*len(b))
	for _, x := range a {
		for _, y := range b {
			shifts = append(shifts, y-x)
		}
	}
	slices.Sort(shifts)
	return cut(shifts, rankSum(len(a), len(b)), confidence, n)
}

// cut builds the interval by dropping k values from each end of sorted. Such an interval misses the true value with
// probability 2*P(statistic <= k), so cut picks the largest k that still reaches the requested confidence.
func cut(sorted, distribution []float64, confidence float64, n int) Estimate {
	k, below := -1, 0.0
	for k+1 < len(sorted)/2 && 2*(below+distribution[k+1]) <= 1-confidence+1e-12 {
		k++
		below += distribution[k]
	}
	center := Median(sorted)
	if k < 0 {
		return infinite(center, n)
	}
	return Estimate{Center: center, Lo: sorted[k], Hi: sorted[len(sorted)-1-k], Confidence: 1 - 2*below, N: n}
}

// PairedConfidence returns the highest confidence at which n pairs give a finite interval.
func PairedConfidence(n int) float64 { return 1 - 2*math.Pow(0.5, float64(n)) }

// UnpairedConfidence returns the highest confidence at which samples of na and nb values give a finite interval.
func UnpairedConfidence(na, nb int) float64 {
	ways := 1.0 // the binomial coefficient C(na+nb, na)
	for i := 1; i <= na; i++ {
		ways *= float64(nb+i) / float64(i)
	}
	return 1 - 2/ways
}

// signedRank returns the distribution of Wilcoxon's statistic for n values. Element s is the probability that a random
// subset of 1..n sums to s.
func signedRank(n int) []float64 {
	p := make([]float64, n*(n+1)/2+1)
	p[0] = 1
	for rank, top := 1, 0; rank <= n; rank++ {
		top += rank
		for s := top; s >= 0; s-- {
			with := 0.0
			if s >= rank {
				with = p[s-rank]
			}
			p[s] = (p[s] + with) / 2
		}
	}
	return p
}

// rankSum returns the distribution of the Mann-Whitney statistic for samples of m and n values. It uses the following
// recurrence, which has one term for each sample that could hold the largest value:
//
//	P(u; m, n) = m/(m+n) P(u-n; m-1, n) + n/(m+n) P(u; m, n-1)
func rankSum(m, n int) []float64 {
	row := make([][]float64, n+1) // row[j] is the distribution for samples of i-1 and j values
	for j := range row {
		row[j] = make([]float64, m*n+1)
		row[j][0] = 1
	}
	for i := 1; i <= m; i++ {
		next := make([][]float64, n+1)
		for j := range next {
			next[j] = make([]float64, m*n+1)
			if j == 0 {
				next[j][0] = 1
				continue
			}
			share := float64(i) / float64(i+j)
			for u := 0; u <= i*j; u++ {
				next[j][u] = (1 - share) * next[j-1][u]
				if u >= j {
					next[j][u] += share * row[j][u-j]
				}
			}
		}
		row = next
	}
	return row[n]
}

// Median returns the median of sorted values, or NaN if there are none.
func Median(sorted []float64) float64 {
	n := len(sorted)
	if n == 0 {
		return math.NaN()
	}
	if low, high := sorted[(n-1)/2], sorted[n/2]; low != high {
		return low + (high-low)/2
	}
	return sorted[n/2]
}

// Quantile returns the q-quantile of sorted values by the nearest-rank method, for 0 <= q <= 1. It returns NaN if there
// are no values.
func Quantile(sorted []float64, q float64) float64 {
	if len(sorted) == 0 {
		return math.NaN()
	}
	at := int(math.Ceil(q*float64(len(sorted)))) - 1
	return sorted[min(max(at, 0), len(sorted)-1)]
}

// Normal returns the p-quantile of the standard normal distribution.
func Normal(p float64) float64 { return math.Sqrt2 * math.Erfinv(2*p-1) }

// power is the statistical power that Detectable assumes.
const power = 0.8

// Detectable returns the minimum detectable effect: the smallest true value for which an interval as wide as e's would
// lie entirely above threshold with 80% probability. It is an approximation that treats the estimator as normally
// distributed.
func (e Estimate) Detectable(threshold float64) float64 {
	if !e.Finite() {
		return math.Inf(1)
	}
	half := (e.Hi - e.Lo) / 2
	z := Normal((1 + e.Confidence) / 2)
	return threshold + half*(1+Normal(power)/z)
}
