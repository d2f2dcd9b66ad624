// Package units formats durations, counts and sizes for people, and parses the numbers that they type.
package units

import (
	"math"
	"strconv"
	"strings"
)

// Duration formats nanoseconds with three significant digits and a unit, as in "987 ns", "12.3 µs" or "2.00 s". It uses
// minutes from 10 minutes up.
func Duration(nanos int64) string {
	v := math.Abs(float64(nanos))
	switch {
	case nanos == 0:
		return "0"
	case v < 999.5:
		return strconv.FormatInt(nanos, 10) + " ns"
	case v < 999.5e3:
		return Significant(float64(nanos)/1e3) + " µs"
	case v < 999.5e6:
		return Significant(float64(nanos)/1e6) + " ms"
	case v < 600e9:
		return Significant(float64(nanos)/1e9) + " s"
	}
	return Significant(float64(nanos)/60e9) + " min"
}

// Significant formats v with three significant digits, but keeps all digits before the decimal point.
func Significant(v float64) string {
	switch a := math.Abs(v); {
	case a >= 99.95:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case a >= 9.995:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case a >= 0.9995 || a == 0:
		return strconv.FormatFloat(v, 'f', 2, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}

// Count formats v with commas between thousands. Values of 100 or more are rounded to an integer.
func Count(v float64) string {
	if math.Abs(v) < 99.95 && v != math.Trunc(v) {
		return Significant(v)
	}
	s := strconv.FormatFloat(math.Abs(v), 'f', 0, 64)
	var b strings.Builder
	if v < 0 {
		b.WriteByte('-')
	}
	for i, c := range s {
		if i > 0 && (len(s)-i)%3 == 0 {
			b.WriteByte(',')
		}
		b.WriteRune(c)
	}
	return b.String()
}

// Bytes formats a number of bytes with three significant digits and a binary unit.
func Bytes(v float64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	i := 0
	for math.Abs(v) >= 1023.5 && i < len(units)-1 {
		v /= 1024
		i++
	}
	if i == 0 && v == math.Trunc(v) {
		return strconv.FormatFloat(v, 'f', 0, 64) + " B"
	}
	return Significant(v) + " " + units[i]
}

// ExactBytes formats n using the largest binary unit that divides it evenly.
func ExactBytes(n int64) string {
	for i := 2; i >= 0 && n != 0; i-- {
		if size := int64(1) << (10 * (i + 1)); n%size == 0 {
			return strconv.FormatInt(n/size, 10) + [...]string{"KiB", "MiB", "GiB"}[i]
		}
	}
	return strconv.FormatInt(n, 10) + "B"
}

// List returns the texts of the items, separated by sep.
func List[T any](items []T, sep string, text func(T) string) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = text(item)
	}
	return strings.Join(texts, sep)
}
