package commands

import (
	"cmp"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/internal/setting"
)

// untimed is the time of a fault that was given without one, until scheduleFaults has chosen it.
const untimed = -1

// faultParser returns the parser of --fault. The value "none" removes the faults before it.
func faultParser(faults *[]cluster.Fault) setting.Parser {
	p := setting.Repeated(faults, parseFault, faultContinues)
	add := p.Set
	p.Set = func(text string) error {
		if text == "none" {
			*faults = nil
			return nil
		}
		return add(text)
	}
	return p
}

func parseFault(text string) (cluster.Fault, error) {
	if f, err := cluster.ParseFault(text + "@1s+1s"); err == nil {
		f.At = untimed
		return f, nil
	}
	return cluster.ParseFault(text)
}

// faultContinues implements setting.Parser.Continues for --fault. A comma separates parameters if one follows it.
func faultContinues(before, after string) bool {
	first, _, _ := strings.Cut(after, ":")
	return !strings.Contains(before, "@") && strings.Contains(first, "=")
}

// scheduleFaults spreads the faults without a time over the rest of the measurement after the last timed one. Each lasts
// as long as the pauses around it, so a single fault takes the middle third. A run that only --ops limits gets the
// times of the default duration.
func scheduleFaults(faults []cluster.Fault, duration time.Duration) {
	var at time.Duration
	parts := time.Duration(1)
	for _, f := range faults {
		if f.At == untimed {
			parts += 2
		} else {
			at = max(at, f.At+f.For)
		}
	}
	rest := cmp.Or(duration, bench.DefaultConfig().Load.Duration) - at
	length := max((rest / parts).Truncate(time.Millisecond), time.Millisecond)
	for i := range faults {
		if faults[i].At == untimed {
			faults[i].At = at + length
			faults[i].For = length
			at += 2 * length
		}
	}
}
