package commands

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/spf13/pflag"
)

// zerosWithin matches the leading zeros of any number in a value, as in 010ms or uniform:01..08. It does not match
// zeros after a decimal point.
var zerosWithin = regexp.MustCompile(`(^|[^0-9.]|\.\.)0+([0-9])`)

// normalizeAxis rewrites the values of a sweep axis the way the flag interprets them, so that the table's labels match
// what was measured. It returns an error if two values mean the same.
func normalizeAxis(flags *pflag.FlagSet, axis *experiment.Axis) error {
	v := cli.Lookup(flags, axis.Name)
	if v.Repeated() {
		return nil
	}
	seen := map[string]string{}
	for i, text := range axis.Values {
		if err := v.Replace(text); err != nil {
			continue // the error is reported later, with more context, when the run's settings are parsed
		}
		value := v.String()
		if other, twice := seen[value]; twice {
			return cli.Usagef("--vary %s: %s and %s are the same value", axis.Name, other, text)
		}
		seen[value] = text
		switch v.Type() {
		case "int", "int64", "uint", "uint32", "uint64":
			axis.Values[i] = value
		case "float64", "duration", "size", "sizes":
			axis.Values[i] = zerosWithin.ReplaceAllString(text, "$1$2")
		}
	}
	return nil
}

// count returns a parser for a whole number from 1 to most.
func count(most int) func(string) (int, error) {
	return func(text string) (int, error) {
		n, err := strconv.Atoi(units.Decimal(text))
		if err != nil || n < 1 || n > most {
			return 0, fmt.Errorf("%q: each number must be 1 to %d, as in 1,16", text, most)
		}
		return n, nil
	}
}
