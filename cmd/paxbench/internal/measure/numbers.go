package measure

import (
	"regexp"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/spf13/pflag"
)

// zerosWithin matches the leading zeros of any number in a value, as in 010ms or uniform:01..08. It does not match
// zeros after a decimal point.
var zerosWithin = regexp.MustCompile(`(^|[^0-9.]|\.\.)0+([0-9])`)

// normalizeAxis rewrites the values of a sweep axis the way the flag interprets them, so that the table's labels match
// what was measured. It returns an error if two values mean the same.
func normalizeAxis(flags *pflag.FlagSet, axis *experiment.Axis) error {
	f := flags.Lookup(axis.Name)
	if _, list := f.Value.(pflag.SliceValue); list {
		return nil
	}
	seen := map[string]string{}
	for i, text := range axis.Values {
		if err := f.Value.Set(text); err != nil {
			continue // the error is reported later, with more context, when the run's settings are parsed
		}
		value := f.Value.String()
		if other, twice := seen[value]; twice {
			return cli.Usagef("--vary %s: %s and %s are the same value", axis.Name, other, text)
		}
		seen[value] = text
		switch f.Value.Type() {
		case "int", "int64", "uint", "uint32", "uint64":
			axis.Values[i] = value
		case "float64", "duration", "size", "sizes":
			axis.Values[i] = zerosWithin.ReplaceAllString(text, "$1$2")
		}
	}
	return nil
}
