package units

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// byteUnits lists the units that ParseBytes accepts. Longer names come first so that "KiB" does not match as "B".
var byteUnits = []struct {
	name string
	size float64
}{
	{"kib", 1 << 10}, {"mib", 1 << 20}, {"gib", 1 << 30}, {"tib", 1 << 40},
	{"ki", 1 << 10}, {"mi", 1 << 20}, {"gi", 1 << 30}, {"ti", 1 << 40}, // as in Kubernetes
	{"kb", 1e3}, {"mb", 1e6}, {"gb", 1e9}, {"tb", 1e12},
	{"k", 1 << 10}, {"m", 1 << 20}, {"g", 1 << 30}, {"t", 1 << 40}, {"b", 1},
}

// ParseBytes parses a byte count such as 16, 512B, 64KiB or 1.5MiB. A fraction of a larger unit is rounded to bytes.
func ParseBytes(s string) (int64, error) {
	number, unit := strings.ToLower(strings.TrimSpace(s)), 1.0
	for _, u := range byteUnits {
		if rest, ok := strings.CutSuffix(number, u.name); ok {
			number, unit = rest, u.size
			break
		}
	}
	v, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	v *= unit
	if unit > 1 && v >= 1 {
		v = math.Round(v)
	}
	if err != nil || !(v >= 0) || v > 1<<53 || v != math.Trunc(v) {
		return 0, errors.New("want a number of bytes such as 16, 512B or 64KiB")
	}
	return int64(v), nil
}

// bitUnits lists the units of bit rates, from the largest, with their sizes in bits.
var bitUnits = []struct {
	name string
	size int64
}{{"Gbit", 1e9}, {"Mbit", 1e6}, {"kbit", 1e3}}

// ParseBandwidth parses a rate in bits, such as 100Mbit, or in bytes, such as 10MiB. Either may end in "/s". It returns
// bytes per second.
func ParseBandwidth(s string) (int64, error) {
	s = bitsPerSecond.ReplaceAllString(strings.TrimSpace(s), "${1}bit")
	s = strings.TrimSuffix(strings.ToLower(s), "/s")
	n, err := ParseBytes(s)
	for _, u := range bitUnits {
		if number, ok := strings.CutSuffix(s, strings.ToLower(u.name)); ok {
			v, bad := strconv.ParseFloat(strings.TrimSpace(number), 64)
			if v *= float64(u.size) / 8; bad == nil && (v == 0 || v >= 1 && v <= 1<<53) {
				return int64(math.Round(v)), nil
			}
		}
	}
	if err != nil {
		return 0, errors.New("want bits per second such as 100Mbit or 1Gbit, or bytes per second such as 10MiB")
	}
	return n, nil
}

// bitsPerSecond matches the ends of 100Mb/s and 100Mbps, whose small b means bits.
var bitsPerSecond = regexp.MustCompile(`([kKMG])b(/s|ps)$`)

// ExactBandwidth formats bytes per second so that ParseBandwidth returns exactly n. It prefers bits.
func ExactBandwidth(n int64) string {
	for _, u := range bitUnits {
		if 8*n%u.size == 0 {
			return strconv.FormatInt(8*n/u.size, 10) + u.name
		}
	}
	return ExactBytes(n)
}

// ParseCores parses a number of cores, such as 0.25, or of thousandths of a core, such as 250m.
func ParseCores(s string) (float64, error) {
	number, milli := strings.CutSuffix(strings.TrimSpace(s), "m")
	v, err := strconv.ParseFloat(number, 64)
	if err != nil || !(v >= 0) || math.IsInf(v, 0) {
		return 0, errors.New("want a number of cores such as 0.25, 250m or 2")
	}
	if milli {
		v /= 1000
	}
	return v, nil
}

// leadingZeros matches the leading zeros of a decimal number. It does not match the prefixes 0x, 0b and 0o.
var leadingZeros = regexp.MustCompile(`^([+-]?)0(_?0)*_?([0-9])`)

// Decimal removes the leading zeros from an integer that a user typed, who means ten by 010 and not octal 8.
func Decimal(text string) string { return leadingZeros.ReplaceAllString(text, "$1$3") }
