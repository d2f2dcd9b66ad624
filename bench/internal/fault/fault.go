package fault

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/internal/units"
)

// Fault is one entry in a fault timeline. It says what is injected, into which nodes, when, and for how long.
type Fault struct {
	Kind FaultKind
	// Target selects the nodes: a role such as TargetLeader, or a list such as "node1/node3". It is empty for kinds
	// that take no target.
	Target string
	Params Params
	// At is when the fault is injected, measured from the end of the warm-up.
	At time.Duration
	// For is how long the fault lasts; it is healed at At+For. Zero means that it is healed as soon as it has been
	// injected.
	For time.Duration

	suspend time.Duration // see SuspendingLeader
}

const faultForm = "kind[:target][:name=value,...]@at+duration, as in kill:leader@10s+5s; 'paxbench help faults' lists all"

// String returns the fault in the syntax that ParseFault accepts.
func (f Fault) String() string {
	text := f.What() + "@" + f.At.String()
	if f.For > 0 {
		text += "+" + f.For.String()
	}
	return text
}

// What returns the fault's kind, target and parameters, without its time and duration.
func (f Fault) What() string {
	text := string(f.Kind)
	if f.Target != "" {
		text += ":" + f.Target
	}
	if params := f.Params.String(); params != "" {
		text += ":" + params
	}
	return text
}

// ParseFault parses kind[:target][:name=value,...]@at[+duration]. An error names the invalid part and lists the valid
// choices.
func ParseFault(spec string) (Fault, error) {
	f, err := parseFault(spec)
	if err != nil {
		return Fault{}, fmt.Errorf("fault %q: %w (the form is %s)", spec, err, faultForm)
	}
	return f, nil
}

func parseFault(spec string) (f Fault, err error) {
	what, when, timed := strings.Cut(spec, "@")
	parts := strings.Split(what, ":")
	k := kindOf(FaultKind(parts[0]))
	if k == nil {
		names := units.List(kinds, ", ", func(k kind) string { return string(k.name) })
		return f, fmt.Errorf("unknown kind %q; there are %s", parts[0], names)
	}
	f.Kind, f.Target, f.Params = k.name, k.target, k.defaults
	parts = parts[1:]
	if len(parts) > 0 && !strings.Contains(parts[0], "=") {
		if f.Target, err = k.parseTarget(parts[0]); err != nil {
			return f, err
		}
		parts = parts[1:]
	}
	if len(parts) > 0 {
		if err := k.parseParams(&f.Params, parts[0]); err != nil {
			return f, err
		}
		parts = parts[1:]
	}
	if len(parts) > 0 {
		return f, fmt.Errorf("unexpected %q: only a target and parameters may follow the kind", parts[0])
	}
	if k.check != nil {
		if err := k.check(&f.Params); err != nil {
			return f, err
		}
	}
	if !timed {
		return f, fmt.Errorf("no '@' and time")
	}
	return f, f.parseTime(k, when)
}

func (f *Fault) parseTime(k *kind, when string) error {
	at, length, lasts := strings.Cut(when, "+")
	var err error
	if f.At, err = time.ParseDuration(at); err != nil || f.At < 0 {
		return fmt.Errorf("bad time %q; give it with a unit, as in 10s", at)
	}
	switch {
	case !lasts && k.instant:
		return nil
	case !lasts:
		return fmt.Errorf("no '+duration' after the time: say how long the fault lasts before it heals")
	}
	if f.For, err = time.ParseDuration(length); err != nil || f.For <= 0 {
		return fmt.Errorf("bad duration %q; give it with a unit, as in 5s", length)
	}
	return nil
}

// CheckFaults returns an error if the faults cannot be injected into a cluster of the given size during a measurement
// of length run. A zero run means that the length is unknown, as when the load ends after a number of operations.
// Faults must not overlap, because otherwise an outage could not be attributed to a single fault.
func CheckFaults(faults []Fault, nodes int, run time.Duration) error {
	sorted := Sorted(faults)
	for i, f := range sorted {
		if err := f.checkTarget(nodes); err != nil {
			return fmt.Errorf("fault %s: %w", f, err)
		}
		if run > 0 && f.At+f.For >= run {
			return fmt.Errorf("fault %s: it would heal %s after warm-up but the run ends at %s; use --duration %s or more",
				f, f.At+f.For, run, f.At+f.For+5*time.Second)
		}
		if i > 0 {
			before := sorted[i-1]
			if before.At+before.For > f.At {
				return fmt.Errorf("faults %s and %s overlap; they run one at a time: start the second at %s or later",
					before, f, before.At+before.For)
			}
		}
	}
	return nil
}

// Sorted returns a copy of faults, ordered by injection time.
func Sorted(faults []Fault) []Fault {
	return slices.SortedStableFunc(slices.Values(faults), func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

// NeedNetwork reports whether any of the faults acts on links.
func NeedNetwork(faults []Fault) bool { return anyNeeds(faults, needNetwork) }

// NeedDisk reports whether any of the faults needs Instrumented nodes.
func NeedDisk(faults []Fault) bool { return anyNeeds(faults, needDisk) }

// NeedVolumes reports whether any of the faults acts on a node's volume.
func NeedVolumes(faults []Fault) bool { return anyNeeds(faults, needVolume) }

// NeedProxies reports whether any of the faults does more to a link than a packet filter can: drop everything in both
// directions.
func NeedProxies(faults []Fault) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool {
		drops := f.Params.How == proxy.Hold && (f.Kind == Partition || f.Kind == Clients && f.Params.Dir == dirBoth)
		return NeedNetwork([]Fault{f}) && !drops
	})
}

// Bursts returns the overload faults as load bursts. The load generator applies them, and only in an open loop.
func Bursts(faults []Fault) []load.Burst {
	var bursts []load.Burst
	for _, f := range Sorted(faults) {
		if f.Kind == Overload {
			bursts = append(bursts, load.Burst{At: f.At, For: f.For, Factor: f.Params.Factor})
		}
	}
	return bursts
}

func anyNeeds(faults []Fault, n need) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool { k := kindOf(f.Kind); return k != nil && k.need == n })
}

// Replacements returns the number of faults that replace a node.
func Replacements(faults []Fault) (n int) {
	for _, f := range faults {
		if f.Kind == Replace {
			n++
		}
	}
	return n
}
