package result

import "github.com/paxbench/paxbench/internal/units"

// Duration formats nanoseconds with three significant digits and a unit, as in "987 ns", "12.3 µs" or "2.00 s". It uses
// minutes from 10 minutes up, and formats Never as "never" and NoAnswer as "no answer".
func Duration(nanos int64) string {
	if nanos == Never {
		return "never"
	}
	if nanos >= NoAnswer/2 { // a median can average it with another time
		return "no answer"
	}
	return units.Duration(nanos)
}

func significant(v float64) string { return units.Significant(v) }

// Count formats v with commas between thousands. Values of 100 or more are rounded to an integer.
func Count(v float64) string { return units.Count(v) }

// Bytes formats a number of bytes with three significant digits and a binary unit.
func Bytes(v float64) string { return units.Bytes(v) }

// plural formats a count followed by noun, adding an "s" unless n is 1.
func plural(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return Count(float64(n)) + " " + noun + "s"
}
