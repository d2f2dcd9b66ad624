package report

import (
	"math"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
)

// unit is the unit of the values on an axis.
type unit string

const (
	nanos      unit = "ns"  // a duration
	clock      unit = "s"   // nanoseconds since the end of warm-up, shown as seconds
	perSecond  unit = "ops" // operations per second
	percentile unit = "pct" // 1/(1-q), shown as the percentile q
	byteSize   unit = "B"
	count      unit = "n"
	fraction   unit = "%"  // a fraction, shown as a percentage
	change     unit = "+%" // a relative change, shown as a percentage with a sign
)

// axisUnits maps the unit of a metric to the unit of its axis.
var axisUnits = map[result.Unit]unit{result.Number: count, result.Nanoseconds: nanos, result.Size: byteSize,
	result.Share: fraction, result.PerSecond: perSecond}

// axis maps values to the range 0 to 1. Invariant: min < max, and min > 0 if log is set.
type axis struct {
	unit     unit
	log      bool
	min, max float64
	marks    []tick // if set, these are the ticks
}

// evenAxis returns an axis with the labels at 0, 1, 2 and so on.
func evenAxis(labels ...string) axis {
	a := axis{unit: count, min: -0.5, max: float64(max(len(labels), 1)) - 0.5}
	for i, label := range labels {
		a.marks = append(a.marks, tick{float64(i), label})
	}
	return a
}

// fit returns an axis that covers the values from low to high. A linear axis always starts at 0.
func fit(u unit, log bool, low, high float64) axis {
	a := axis{unit: u, log: log, min: low, max: high}
	switch {
	case !log:
		a.min = 0
		if !(a.max > 0) {
			a.max = 1
		}
	case !(low > 0) || !(high > 0) || math.IsInf(high, 0):
		a.min, a.max = 1, 10
	case u == percentile:
		a.min = 1
		a.max = max(a.max, 10)
	default:
		a.min, a.max = step125(low, false), step125(high, true)
		if a.max <= a.min {
			a.max = a.min * 10
		}
	}
	if !log && u != clock {
		s := a.step(5)
		a.max = math.Ceil(a.max/s) * s
	}
	return a
}

// step125 rounds v up or down to the nearest number in the sequence 1, 2, 5, 10, 20, 50 and so on.
func step125(v float64, up bool) float64 {
	decade := math.Pow(10, math.Floor(math.Log10(v)+1e-12))
	steps := []float64{1, 2, 5, 10}
	if up {
		for _, s := range steps {
			if s*decade >= v*(1-1e-9) {
				return s * decade
			}
		}
	}
	for i := len(steps) - 1; i >= 0; i-- {
		if steps[i]*decade <= v*(1+1e-9) {
			return steps[i] * decade
		}
	}
	return decade
}

// at returns the position of v on the axis, from 0 at min to 1 at max. Values outside that range are clamped.
func (a axis) at(v float64) float64 {
	f := (v - a.min) / (a.max - a.min)
	if a.log {
		f = math.Log(max(v, a.min)/a.min) / math.Log(a.max/a.min)
	}
	return min(max(f, 0), 1)
}

// step returns a round distance between ticks that gives a linear axis about n ticks.
func (a axis) step(n int) float64 {
	raw := (a.max - a.min) / float64(n)
	if a.unit == byteSize {
		return math.Exp2(math.Ceil(math.Log2(raw)))
	}
	decade := math.Pow(10, math.Floor(math.Log10(raw)))
	for _, s := range []float64{1, 2, 2.5, 5} {
		if s*decade >= raw*(1-1e-9) {
			return s * decade
		}
	}
	return 10 * decade
}

type tick struct {
	value float64
	label string // empty for a grid line without a label
}

// ticks returns about n ticks at round values.
func (a axis) ticks(n int) []tick {
	if a.marks != nil {
		return a.marks
	}
	var all []tick
	if a.unit == percentile {
		all = append(all, tick{1, "0%"})
		if a.max <= 500 {
			all = append(all, tick{2, "50%"})
		}
		for x, nines := 10.0, 1; x <= a.max*(1+1e-9); x, nines = x*10, nines+1 {
			t := tick{x, percent(1 - 1/x)}
			if a.max > 1e6 && nines%2 == 1 {
				t.label = "" // skip every other label, or they would overlap
			}
			all = append(all, t)
		}
		return all
	}
	if !a.log {
		s := a.step(n)
		for i := math.Ceil(a.min/s-1e-9) + 0; i*s <= a.max*(1+1e-9); i++ {
			v := i*s + 0 // adding 0 turns -0 into 0
			all = append(all, tick{v, a.unit.short(v)})
		}
		return all
	}
	decades := math.Log10(a.max / a.min)
	for d := math.Pow(10, math.Floor(math.Log10(a.min)+1e-9)); d <= a.max*(1+1e-9); d *= 10 {
		for _, s := range []float64{1, 2, 5} {
			v := s * d
			if v < a.min*(1-1e-9) || v > a.max*(1+1e-9) {
				continue
			}
			switch {
			case s == 1 || decades <= 2.2:
				all = append(all, tick{v, a.unit.short(v)})
			case decades <= 4:
				all = append(all, tick{v, ""})
			}
		}
	}
	return all
}

// percent formats a fraction as a percentage, such as "99.9%".
func percent(q float64) string {
	return strconv.FormatFloat(math.Round(q*1e10)/1e8, 'f', -1, 64) + "%"
}

// short formats v as an axis label, without trailing zeros.
func (u unit) short(v float64) string {
	switch u {
	case nanos:
		return trim(result.Duration(int64(math.Round(v))))
	case clock:
		return strconv.FormatFloat(math.Round(v/1e6)/1e3, 'f', -1, 64) + " s"
	case byteSize:
		return trim(result.Bytes(v))
	case percentile:
		return percent(1 - 1/max(v, 1))
	case fraction, change:
		if u == change && v > 0 {
			return "+" + percent(v)
		}
		return percent(v)
	}
	switch {
	case v >= 999.5e3:
		return threeDigits(v/1e6) + "M"
	case v >= 999.5:
		return threeDigits(v/1e3) + "k"
	}
	return threeDigits(v)
}

// threeDigits formats v with three significant digits and no trailing zeros.
func threeDigits(v float64) string {
	if v == 0 {
		return "0"
	}
	digits := max(2-int(math.Floor(math.Log10(math.Abs(v)))), 0)
	return trim(strconv.FormatFloat(v, 'f', digits, 64))
}

// trim removes trailing zeros from a number that may have a unit, so that "1.00 ms" becomes "1 ms".
func trim(s string) string {
	number, _, _ := strings.Cut(s, " ")
	if !strings.Contains(number, ".") {
		return s
	}
	return strings.TrimRight(strings.TrimRight(number, "0"), ".") + s[len(number):]
}
