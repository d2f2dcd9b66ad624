// Package stats computes nonparametric confidence intervals for medians, and for
// paired and unpaired differences. All functions are pure.
package stats

import (
	"fmt"
	"math"
	"slices"

	"golang.org/x/perf/benchmath"
)

// Estimate is a point estimate with its confidence interval. Lo and Hi are infinite if there were too few values to
// reach the requested confidence.
//
// Every figure of the benchmark is computed and formatted as an Estimate. The types of the records are views of it, with
// their own released JSON fields.
type Estimate struct {
	Center, Lo, Hi float64
	Confidence     float64 // the actual confidence, at least as high as requested; 0 for an infinite interval
	N              int     // number of values, or of pairs
}

// Finite reports whether the interval is finite, which requires enough values.
func (e Estimate) Finite() bool { return !math.IsInf(e.Lo, 0) && !math.IsInf(e.Hi, 0) }

// Format returns the center and the interval, as in "1.02 (0.98 to 1.05)". show formats one value.
func (e Estimate) Format(show func(float64) string) string {
	return show(e.Center) + " (" + e.Range(show) + ")"
}

// Range returns the interval, as in "0.98 to 1.05".
func (e Estimate) Range(show func(float64) string) string { return show(e.Lo) + " to " + show(e.Hi) }

// Verb returns a function for Format and Range that uses a verb of package fmt, such as "%.2f".
func Verb(verb string) func(float64) string {
	return func(v float64) string { return fmt.Sprintf(verb, v) }
}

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

// OfMedian estimates the median of independent values. The interval runs between two of the values, and assumes nothing
// about their distribution. With too few values for the requested confidence, it is their range, at the lower
// confidence that the range has. values must not be empty, and may be infinite.
func OfMedian(values []float64, confidence float64) Estimate {
	s := benchmath.NewSample(slices.Clone(values), &benchmath.DefaultThresholds)
	sum, n := benchmath.AssumeNothing.Summary(s, confidence), len(values)
	e := Estimate{Center: Median(s.Values), Lo: sum.Lo, Hi: sum.Hi, Confidence: sum.Confidence, N: n}
	if PairedConfidence(n) < confidence || math.IsInf(e.Lo, -1) { // otherwise Hi is infinite only if a value is
		e.Lo, e.Hi, e.Confidence = s.Values[0], s.Values[n-1], PairedConfidence(n)
	}
	return e
}

// OfRatios estimates the center of positive ratios, each from one pair, with Paired on a logarithmic scale. With too few
// ratios for the requested confidence, the interval is their range, as in OfMedian. ratios must not be empty.
func OfRatios(ratios []float64, confidence float64) Estimate {
	logs := make([]float64, len(ratios))
	for i, r := range ratios {
		logs[i] = math.Log(r)
	}
	e := Paired(logs, confidence)
	if !e.Finite() {
		e.Lo, e.Hi, e.Confidence = slices.Min(logs), slices.Max(logs), PairedConfidence(e.N)
	}
	e.Center, e.Lo, e.Hi = math.Exp(e.Center), math.Exp(e.Lo), math.Exp(e.Hi)
	return e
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

// exactMax is the largest size of the smaller sample for which rankSum is exact. Beyond it, rounding errors would add
// up, and the normal approximation is close.
const exactMax = 50

// rankSum returns the distribution of the Mann-Whitney statistic for samples of m and n values. The probabilities are
// the coefficients of this polynomial in q, which takes no more memory than the result:
//
//	the product over i = 1..m of i/(n+i) * (1 - q^(n+i)) / (1 - q^i)
func rankSum(m, n int) []float64 {
	m, n = min(m, n), max(m, n)
	p := make([]float64, m*n+1)
	half := p[:m*n/2+1] // the distribution is symmetric
	if m > exactMax {
		mean, deviation := float64(m*n)/2, math.Sqrt(float64(m*n)*float64(m+n+1)/12)
		below := func(u float64) float64 { return math.Erfc((mean-u)/deviation/math.Sqrt2) / 2 }
		for u := range half {
			half[u] = below(float64(u)+0.5) - below(float64(u)-0.5)
		}
	} else {
		half[0] = 1
		for i := 1; i <= m; i++ {
			for u := len(half) - 1; u >= n+i; u-- {
				half[u] -= half[u-n-i]
			}
			for u := i; u < len(half); u++ {
				half[u] += half[u-i]
			}
			for u := range half {
				half[u] *= float64(i) / float64(n+i)
			}
		}
	}
	for u, v := range half {
		p[m*n-u] = v
	}
	return p
}

// MoreOften returns the p-value of Fisher's one-sided exact test. An event occurred in a of na trials on one side and
// in b of nb trials on the other. A small value means that it is more likely on the second side.
func MoreOften(a, na, b, nb int) float64 {
	logFactorial := func(n int) float64 {
		v, _ := math.Lgamma(float64(n + 1))
		return v
	}
	logChoose := func(n, k int) float64 { return logFactorial(n) - logFactorial(k) - logFactorial(n-k) }
	p := 0.0
	for k := b; k <= min(nb, a+b); k++ {
		p += math.Exp(logChoose(nb, k) + logChoose(na, a+b-k) - logChoose(na+nb, a+b))
	}
	return min(p, 1)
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
