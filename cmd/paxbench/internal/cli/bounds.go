package cli

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/pflag"
)

// A bound is the valid range of a numeric setting, whether the value comes from a flag, the environment or a file. The
// library packages treat zero as "use the default", so without this check a user who types 0 would silently get another
// value.
type bound struct {
	flag string
	low  float64
	high float64 // upper limit, or 0 if there is none
	hint string  // advice that is appended to the error message
}

const (
	hour = float64(time.Hour)
	day  = 24 * hour
)

// bounds covers the settings for which the library would replace an invalid value by its default, or would reject it
// only once the nodes start.
var bounds = []bound{
	{"clients", 1, load.ClientsMax, "give the number of clients"},
	{"max-clients", 1, 1 << 24, "65536 is the default"},
	{"max-clients-per-addr", 0, 1 << 24, "0 sets no separate limit"},
	{"inflight", 1, 1 << 22, "give the number of operations in flight per client"},
	{"keys", 1, load.KeysMax, "tracking acknowledged writes takes memory for each key"},
	{"generators", 1, bench.GeneratorsMax, "1 generates the load in this process"},
	{"procs", 0, cluster.ProcsMax, "0 lets the Go runtime choose"},
	{"value-ratio", 1e-6, 1, "it is the incompressible share: 1 does not compress, and 0.25 compresses to about a quarter"},
	{"rate", 0, 1e9, "operations per second, or 0 for a closed loop"},
	{"groups", 1, engine.GroupsMax, "16 is plenty for most clusters"},
	{"window", 1, wire.WindowMax, "32 is typical"},
	{"batch-bytes", 1, wire.BatchBytesMax, "64KiB to 1MiB is typical"},
	{"snapshot-bytes", 1, 1 << 40, "64MiB is the default"},
	{"retain-bytes", 1, 1 << 40, "64MiB is the default; 1B keeps almost nothing"},
	{"segment-bytes", 1, wal.SegmentBytesMax, "64MiB is the default"},
	{"batch-delay", 0, float64(10 * time.Second), "0s sends immediately, and 1ms is already long"},
	{"duration", 0, day, "give how long to measure, as in 15s"},
	{"warmup", 0, hour, "a few seconds is typical"},
	{"settle", 0, hour, "20s is usually plenty"},
	{"patience", 0, hour, "1s models a patient user, and 0s waits forever"},
	{"lease", 0, float64(time.Minute), "200ms is typical, and 0s disables leases"},
	{"kills", 1, 1 << 20, "20 are enough for a distribution"},
	{"down", 1, hour, "give how long a fault lasts"},
	{"gap", 1, hour, "give the pause between two faults"},
	{"repeat", 1, 1 << 10, "6 rounds give 95% intervals"},
	{"retry-for", 0, day, "0s keeps every disturbed run"},
	{"repeats", 1, 1 << 10, "give the number of runs for each point"},
	{"rounds", 1, 1 << 16, "a comparison needs 6 for a verdict"},
	{"rounds-max", 1, 1 << 16, "a comparison needs 6 for a verdict"},
	{"slices", 0, 1 << 10, "with 0, a pair is two full runs"},
	{"slice", 1, hour, "100ms to 1s is typical"},
	{"parallel", 1, 64, "each run needs the memory and CPU time of a whole cluster"},
	{"lockstep", 0, 1 << 10, "0 skips the exact counts"},
	{"usual", 0, 1, "give a share of the peak"},
	{"overload", 0, 100, "give a multiple of the peak"},
	{"peak", 0, 1e9, "operations per second, or 0 to measure it"},
	{"before", 1, day, "give a duration, as in 8s"},
	{"for", 1, day, "give a duration, as in 10s"},
	{"after", 1, day, "give a duration, as in 30s"},
	{"from", 0, 1e9, "operations per second"},
	{"to", 0, 1e9, "operations per second, or 0 for no limit"},
}

// checkBounds returns an error that lists every setting that the user set to a value outside its bound.
func checkBounds(flags *pflag.FlagSet) error {
	var errs []error
	for _, b := range bounds {
		f := flags.Lookup(b.flag)
		if f == nil || !f.Changed || f.Value.String() == f.DefValue {
			// a default may be out of range, to mean "let the command choose"
			continue
		}
		v, ok := numericValue(f.Value)
		if ok && !(v >= b.low && (b.high == 0 || v <= b.high)) {
			errs = append(errs, fmt.Errorf("--%s %s: it must be %s; %s", b.flag, f.Value, b.describe(f.Value.Type()),
				b.hint))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return Exit(ExitUsage, err)
	}
	return nil
}

// numericValue returns a flag's value as a number. ok is false if the value is not numeric; the flag's own parser has
// then checked it.
func numericValue(value pflag.Value) (v float64, ok bool) {
	text := value.String()
	switch value.Type() {
	case "size":
		n, err := load.ParseBytes("", text)
		return float64(n), err == nil
	case "duration":
		d, err := time.ParseDuration(text)
		return float64(d), err == nil
	}
	v, err := strconv.ParseFloat(text, 64)
	return v, err == nil
}

// describe returns the range as text, formatted for a flag of the given pflag type.
func (b *bound) describe(flagType string) string {
	form := func(v float64) string {
		switch flagType {
		case "size":
			return load.FormatBytes(int64(v))
		case "duration":
			return time.Duration(v).String()
		}
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	switch {
	case b.low > 0 && b.low < 1:
		return "above 0 and at most " + form(b.high)
	case flagType == "duration" && b.low == 1:
		return "above 0s and at most " + form(b.high)
	}
	return form(b.low) + " to " + form(b.high)
}
