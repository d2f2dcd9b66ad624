package stats

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestPaired checks the interval's bounds against the tables of Hollander and Wolfe. An interval cut at the wrong order
// statistic would be too narrow.
func TestPaired(t *testing.T) {
	for n, finite := range map[int]bool{1: false, 5: false, 6: true, 7: true} {
		d := make([]float64, n)
		for i := range d {
			d[i] = float64(i)
		}
		e := Paired(d, 0.95)
		if e.Finite() != finite || e.N != n {
			t.Errorf("n=%d: %+v", n, e)
		}
		if e.Center != float64(n-1)/2 {
			t.Errorf("n=%d: center %v", n, e.Center)
		}
	}
	// With n=6 at 95%, the interval spans all Walsh averages, and its confidence is 1 - 2/64.
	e := Paired([]float64{1, 2, 3, 4, 5, 6}, 0.95)
	if e.Lo != 1 || e.Hi != 6 || e.Confidence != 1-2.0/64 {
		t.Errorf("%+v", e)
	}
	// With n=10, P(T <= 8) = 25/1024 <= 0.025, so 8 of the 55 averages are dropped from each end.
	d := []float64{1, 2, 4, 8, 16, 32, 64, 128, 256, 512}
	e = Paired(d, 0.95)
	if want := 1 - 2*25.0/1024; math.Abs(e.Confidence-want) > 1e-12 {
		t.Errorf("confidence %v, want %v", e.Confidence, want)
	}
	if p := PairedConfidence(6); p != 1-2.0/64 {
		t.Errorf("six pairs: %v", p)
	}
}

// TestUnpaired checks the bounds and confidence of the interval for two independent samples.
func TestUnpaired(t *testing.T) {
	e := Unpaired([]float64{1, 2, 3, 4}, []float64{11, 12, 13, 14}, 0.95)
	if e.Center != 10 || e.Lo != 7 || e.Hi != 13 || math.Abs(e.Confidence-(1-2.0/70)) > 1e-12 {
		t.Errorf("%+v", e)
	}
	if e := Unpaired([]float64{1, 2, 3}, []float64{11, 12, 13}, 0.95); e.Finite() {
		t.Errorf("three a side: %+v", e)
	}
	if c := UnpairedConfidence(4, 4); math.Abs(c-(1-2.0/70)) > 1e-12 {
		t.Errorf("four a side: %v", c)
	}
	// Samples of 3 and 2 values have 10 arrangements. These are the counts for U = 0 to 6.
	for u, want := range []float64{1, 1, 2, 2, 2, 1, 1} {
		if got := rankSum(3, 2)[u]; math.Abs(got-want/10) > 1e-12 {
			t.Errorf("P(U=%d) = %v, want %v", u, got, want/10)
		}
	}
}

// TestCoverage checks that 95% intervals contain the true value about 95% of the time, on data that is skewed like real
// timings. Lower coverage would produce false regressions.
func TestCoverage(t *testing.T) {
	if testing.Short() {
		t.Skip("it draws many samples")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	const draws = 500
	paired, unpaired := 0, 0
	skewed := func() float64 { return rng.NormFloat64() + rng.ExpFloat64() }
	covers := func(e Estimate, truth float64) int {
		if e.Lo <= truth && truth <= e.Hi {
			return 1
		}
		return 0
	}
	for range draws {
		var d, a, b []float64
		for range 10 {
			x, y := skewed(), skewed()
			d, a, b = append(d, y-x), append(a, x), append(b, y)
		}
		paired += covers(Paired(d, 0.95), 0)
		unpaired += covers(Unpaired(a, b, 0.95), 0)
	}
	if low := 93 * draws / 100; paired < low || unpaired < low {
		t.Errorf("95%% intervals cover in %d and %d of %d draws", paired, unpaired, draws)
	}
}

// TestQuantiles checks for off-by-one errors, which matter most in small samples.
func TestQuantiles(t *testing.T) {
	v := []float64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
	for q, want := range map[float64]float64{0: 1, 0.1: 1, 0.5: 5, 0.9: 9, 0.91: 10, 1: 10} {
		if got := Quantile(v, q); got != want {
			t.Errorf("q %v: %v, want %v", q, got, want)
		}
	}
	if Median(v) != 5.5 || Median(v[:3]) != 2 || !math.IsNaN(Median(nil)) || !math.IsNaN(Quantile(nil, 0.5)) {
		t.Error("medians")
	}
}

// TestDetectable checks that the minimum detectable effect is in fact detected about 80% of the time.
func TestDetectable(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	draw := func(shift float64) Estimate {
		d := make([]float64, 12)
		for i := range d {
			d[i] = shift + 0.05*rng.NormFloat64()
		}
		return Paired(d, 0.95)
	}
	effect, found := 0.0, 0
	const draws = 300
	for range draws {
		effect += draw(0).Detectable(0.03) / draws
	}
	for range draws {
		if draw(effect).Lo > 0.03 {
			found++
		}
	}
	if found < 70*draws/100 || found > 92*draws/100 {
		t.Errorf("an effect of %.3f is found in %d of %d draws", effect, found, draws)
	}
	if !math.IsInf(infinite(0, 1).Detectable(0.03), 1) {
		t.Error("an infinite interval detects something")
	}
}

// TestLargeRankSum checks the total and the variance of large distributions, on both sides of exactMax. With memory
// that grows cubically, the last one would take gigabytes.
func TestLargeRankSum(t *testing.T) {
	for _, size := range [][2]int{{50, 50}, {50, 2000}, {5000, 3}, {51, 51}, {1000, 1000}} {
		m, n := float64(size[0]), float64(size[1])
		total, variance := 0.0, 0.0
		for u, p := range rankSum(size[0], size[1]) {
			total, variance = total+p, variance+p*math.Pow(float64(u)-m*n/2, 2)
		}
		if want := m * n * (m + n + 1) / 12; math.Abs(total-1) > 1e-9 || math.Abs(variance/want-1) > 1e-4 {
			t.Errorf("%v: total %v, variance %v, want %v", size, total, variance, want)
		}
	}
}

// TestMoreOften checks Fisher's test against values that can be counted by hand.
func TestMoreOften(t *testing.T) {
	for c, want := range map[[4]int]float64{{0, 4, 4, 4}: 1.0 / 70, {1, 4, 3, 4}: 17.0 / 70, {4, 4, 0, 4}: 1, {}: 1} {
		if got := MoreOften(c[0], c[1], c[2], c[3]); math.Abs(got-want) > 1e-9 {
			t.Errorf("%v: %v, want %v", c, got, want)
		}
	}
}
