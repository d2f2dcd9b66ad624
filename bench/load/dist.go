package load

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"strconv"
	"strings"
)

// Dist is a key distribution. Keys are numbered from 0, and lower numbers are more popular. The zero value is the
// uniform distribution.
type Dist struct {
	kind    distKind
	theta   float64 // for zipf: the key of rank k (from 1) has weight k^-theta
	hotKeys float64 // for hotspot: the fraction of keys that are hot
	hotOps  float64 // for hotspot: the fraction of operations that go to hot keys
}

type distKind uint8

const (
	distUniform distKind = iota
	distZipf
	distHotspot
)

const (
	distForm = "want uniform, zipf:THETA (zipf:0.99) or hotspot:KEYS:OPS (hotspot:0.2:0.8 sends 80% of the operations to 20% of the keys)"

	// thetaDefault is YCSB's skew (Cooper et al., SoCC 2010).
	thetaDefault = 0.99
)

// Zipf returns the distribution that picks the key of rank k with probability proportional to k^-theta, for 0 < theta
// <= 8. For theta below 1 it matches YCSB's. ParseDist rejects a theta of 1 or more, because the top key's share then
// barely depends on the number of keys.
func Zipf(theta float64) Dist { return Dist{kind: distZipf, theta: theta} }

// ParseDist parses the value of --dist.
func ParseDist(s string) (Dist, error) {
	kind, arg, has := strings.Cut(s, ":")
	switch kind {
	case "uniform":
		if !has {
			return Dist{}, nil
		}
	case "zipf":
		if !has {
			return Zipf(thetaDefault), nil
		}
		theta, err := strconv.ParseFloat(arg, 64)
		if err != nil || !(theta > 0 && theta < 1) {
			return Dist{}, wrong("dist", s, "want a skew above 0 and below 1, usually zipf:0.99; "+
				"for no skew use uniform, and for more skew use hotspot:0.01:0.9")
		}
		return Zipf(theta), nil
	case "hotspot":
		if !has {
			return Dist{kind: distHotspot, hotKeys: 0.2, hotOps: 0.8}, nil
		}
		a, b, ok := strings.Cut(arg, ":")
		keys, err1 := strconv.ParseFloat(a, 64)
		ops, err2 := strconv.ParseFloat(b, 64)
		if ok && err1 == nil && err2 == nil && keys > 0 && keys < 1 && ops >= 0 && ops <= 1 {
			return Dist{kind: distHotspot, hotKeys: keys, hotOps: ops}, nil
		}
	}
	return Dist{}, wrong("dist", s, "%s", distForm)
}

// MarshalText implements encoding.TextMarshaler, so that a Config can be sent to another process.
func (d Dist) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler using ParseDist.
func (d *Dist) UnmarshalText(text []byte) (err error) {
	*d, err = ParseDist(string(text))
	return err
}

// String returns d in the syntax that ParseDist accepts.
func (d Dist) String() string {
	f := func(v float64) string { return strconv.FormatFloat(v, 'g', -1, 64) }
	switch d.kind {
	case distZipf:
		return "zipf:" + f(d.theta)
	case distHotspot:
		return "hotspot:" + f(d.hotKeys) + ":" + f(d.hotOps)
	}
	return "uniform"
}

// sampler picks random keys from 0 to n-1. It is used by a single goroutine.
type sampler struct {
	dist Dist
	rng  *rand.PCG
	n    uint64
	hot  uint64 // for hotspot: the number of hot keys, which come first
	zipf zipf
}

func newSampler(d Dist, n int, rng *rand.PCG) sampler {
	s := sampler{dist: d, rng: rng, n: uint64(n)}
	switch d.kind {
	case distZipf:
		s.zipf = newZipf(uint64(n), d.theta)
	case distHotspot:
		s.hot = min(max(uint64(math.Round(d.hotKeys*float64(n))), 1), uint64(n))
	}
	return s
}

func (s *sampler) next() uint32 {
	switch s.dist.kind {
	case distZipf:
		return uint32(s.zipf.next(s.rng))
	case distHotspot:
		if s.hot == s.n || float(s.rng.Uint64()) < s.dist.hotOps {
			return uint32(below(s.rng, s.hot))
		}
		return uint32(s.hot + below(s.rng, s.n-s.hot))
	}
	return uint32(below(s.rng, s.n))
}

// zipf samples ranks by rejection-inversion (Hörmann and Derflinger, "Rejection-inversion to generate variates from
// monotone discrete distributions", ACM TOMACS 6(3), 1996, section 3). The method takes O(1) per sample, needs no
// precomputation over the n keys, and is exact for every theta > 0. math/rand/v2 uses the same method but rejects theta
// <= 1, which is the range that benchmarks use. The closed form of Gray et al. (SIGMOD 1994) is only an approximation
// and needs a sum over all keys.
//
// Let h(x) = x^-theta and let H be its integral. The weight of rank k is close to the area under h from k-1/2 to k+1/2.
// The method picks a uniform point u in the range of H, computes x = H^-1(u), and rounds x to k. It accepts k if u is
// within h(k) of H(k+1/2), and otherwise tries again.
type zipf struct {
	n      float64
	theta  float64
	top    float64 // H(n + 1/2)
	bottom float64 // H(3/2) - h(1)
	accept float64 // if k - x is at most this, k is accepted without computing h
}

func newZipf(n uint64, theta float64) zipf {
	z := zipf{n: float64(n), theta: theta}
	z.top = z.area(z.n + 0.5)
	z.bottom = z.area(1.5) - 1
	z.accept = 2 - z.invert(z.area(2.5)-z.density(2))
	return z
}

// next returns a random zero-based rank.
func (z *zipf) next(rng *rand.PCG) uint64 {
	for {
		u := z.top + float(rng.Uint64())*(z.bottom-z.top)
		x := z.invert(u)
		k := min(max(math.Floor(x+0.5), 1), z.n)
		if k-x <= z.accept || u >= z.area(k+0.5)-z.density(k) {
			return uint64(k) - 1
		}
	}
}

func (z *zipf) density(x float64) float64 { return math.Exp(-z.theta * math.Log(x)) }

// area returns H(x), the integral of h from 1 to x. That is (x^(1-theta) - 1) / (1 - theta), or log x if theta is 1. It
// is computed with expm1(t)/t, because the direct formula loses precision when theta is close to 1.
func (z *zipf) area(x float64) float64 {
	l := math.Log(x)
	return l * expm1Ratio((1-z.theta)*l)
}

// invert is the inverse of area.
func (z *zipf) invert(y float64) float64 {
	t := max(y*(1-z.theta), -1) // keep rounding errors within the domain of log1p
	return math.Exp(y * log1pRatio(t))
}

// expm1Ratio returns (e^t - 1) / t.
func expm1Ratio(t float64) float64 {
	if math.Abs(t) > 1e-8 {
		return math.Expm1(t) / t
	}
	return 1 + t/2*(1+t/3)
}

// log1pRatio returns log(1 + t) / t.
func log1pRatio(t float64) float64 {
	if math.Abs(t) > 1e-8 {
		return math.Log1p(t) / t
	}
	return 1 - t*(0.5-t/3)
}

// float maps 64 random bits to [0, 1).
func float(u uint64) float64 { return float64(u>>11) * 0x1p-53 }

// reduce maps 64 random bits to [0, n) by multiplication. The bias is below n / 2^64.
func reduce(u, n uint64) uint64 {
	hi, _ := bits.Mul64(u, n)
	return hi
}

// below returns a random number in [0, n).
func below(rng *rand.PCG, n uint64) uint64 { return reduce(rng.Uint64(), n) }

// mix is the finalizer of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014), a bijective hash of 64 bits.
func mix(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}
