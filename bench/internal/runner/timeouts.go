package runner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/result"
)

// This file decides how long the clients of a run wait for an operation. Unanswered operations rank last, so a
// run with a shorter timeout can get the worse verdict for the shorter outage.

// DefaultTimeout is the timeout of every run that sets none, except for another system under faults.
const DefaultTimeout = 10 * time.Second

// TimeoutUnderFaults returns the default for another system in a run with faults. inflight is the total over all clients.
//
// Some systems never answer a request that was in flight when the leader failed. Such requests hold the load's slots
// until they time out, so a long timeout would hide a fast recovery. It therefore allows little more than the time for
// which requests may queue in a slow system.
func TimeoutUnderFaults(rate float64, inflight int) time.Duration {
	if rate > 0 {
		return time.Second
	}
	return min(500*time.Millisecond+time.Duration(inflight)*time.Millisecond, DefaultTimeout)
}

// TimeoutFor returns the timeout of a run with these settings.
func TimeoutFor(c result.Config) time.Duration { return cmp.Or(given(c), forFaults(c), DefaultTimeout) }

// TimeoutOf returns the timeout that a run had. Old records do not state it, so it then follows from their settings.
func TimeoutOf(r *result.Result) time.Duration {
	return cmp.Or(time.Duration(r.Timeout), TimeoutFor(r.Config))
}

// given returns the timeout that the user chose, or 0.
func given(c result.Config) time.Duration {
	for option := range strings.SplitSeq(c.Extra["system_option"], ",") {
		value, isTimeout := strings.CutPrefix(option, "timeout=")
		if d, err := time.ParseDuration(value); isTimeout && err == nil {
			return d
		}
	}
	d, _ := time.ParseDuration(c.Extra["timeout"])
	return d
}

// forFaults returns 0 unless TimeoutUnderFaults applies.
func forFaults(c result.Config) time.Duration {
	if c.System == "" || len(c.Faults) == 0 {
		return 0
	}
	return TimeoutUnderFaults(c.Rate, c.Clients*c.Inflight)
}

// SharedTimeout returns the --timeout that makes the sides of a sweep or comparison agree, or 0 if they need none. A timeout
// that one side was given applies to all. If only --system-option timeout differs between the sides, SharedTimeout leaves
// them alone, and TimeoutConflict reports it.
func SharedTimeout(sides []result.Config) (time.Duration, error) {
	var all, chosen []time.Duration
	var underFaults time.Duration
	hasFlag := false
	for _, c := range sides {
		all = append(all, TimeoutFor(c))
		if d := given(c); d > 0 && !slices.Contains(chosen, d) {
			chosen = append(chosen, d)
		}
		underFaults = max(underFaults, forFaults(c))
		hasFlag = hasFlag || c.Extra["timeout"] != ""
	}
	agree := len(slices.Compact(all)) == 1
	switch {
	case len(chosen) > 1 && hasFlag:
		return 0, fmt.Errorf("--timeout: the sides have %s and %s, which would decide whose operations count as "+
			"answered; give one --timeout for all", chosen[0], chosen[1])
	case len(chosen) > 1:
		return 0, nil
	case agree && !hasFlag:
		return 0, nil
	case len(chosen) == 1:
		return chosen[0], nil
	}
	return underFaults, nil
}

// TimeoutConflict says why the runs' timeouts make them incomparable. It returns "" if they are equal, or if every operation
// was answered within the shortest. A client may give up early on an operation that would be late, so every unanswered
// one counts as having reached its timeout.
func TimeoutConflict(runs []*result.Result) string {
	var all []time.Duration
	var slowest time.Duration
	for _, r := range runs {
		all = append(all, TimeoutOf(r))
		slowest = max(slowest, time.Duration(r.Ranked("response").Max))
	}
	slices.Sort(all)
	all = slices.Compact(all)
	if len(all) < 2 || slowest < all[0] {
		return ""
	}
	return fmt.Sprintf("the runs are not comparable: they had timeouts of %s and %s, and some operations got no answer "+
		"within %[1]s; record all with the same --timeout", all[0], all[len(all)-1])
}
