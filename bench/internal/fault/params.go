package fault

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/units"
)

// Params are a fault's parameters. Each kind accepts a subset of them. A zero field means that the parameter was not
// given.
type Params struct {
	How       proxy.Cut     // what happens to bytes sent over a cut link
	Dir       string        // the direction to cut, relative to the target: "in", "out" or "both"
	Clients   bool          // also affect the links between the target and the clients
	Latency   time.Duration // delay added to each direction of a link, or to each fsync
	Jitter    time.Duration
	Bandwidth int64         // bytes per second in each direction
	Reset     time.Duration // mean time between resets of a link's connections
	Full      faultdisk.Full
	Factor    float64 // multiplier for the request rate
}

// param defines how one field of Params is described, formatted and parsed.
type param struct {
	name string
	help string
	get  func(*Params) string // returns "" if the parameter is not set
	set  func(*Params, string) error
}

// Values of Params.Dir.
const (
	dirIn   = "in"
	dirOut  = "out"
	dirBoth = "both"
)

var params = []param{
	{"how", "what a cut link does: hold (delivers the bytes late, as TCP does after packet loss), swallow (discards " +
		"the bytes and resets the connection when the fault ends) or refuse (resets connections)",
		func(p *Params) string {
			if p.How == proxy.Open {
				return ""
			}
			return p.How.String()
		},
		func(p *Params, v string) error {
			for _, c := range []proxy.Cut{proxy.Hold, proxy.Swallow, proxy.Refuse} {
				if v == c.String() {
					p.How = c
					return nil
				}
			}
			return oneOf("hold", "swallow", "refuse")
		}},
	{"dir", "the direction to cut, relative to the target: in, out or both",
		func(p *Params) string { return p.Dir },
		func(p *Params, v string) error {
			if v != dirIn && v != dirOut && v != dirBoth {
				return oneOf(dirIn, dirOut, dirBoth)
			}
			p.Dir = v
			return nil
		}},
	{"clients", "yes to also affect the links between the target and the clients",
		func(p *Params) string { return map[bool]string{true: "yes"}[p.Clients] },
		func(p *Params, v string) error {
			if v != "yes" && v != "no" {
				return oneOf("yes", "no")
			}
			p.Clients = v == "yes"
			return nil
		}},
	durationParam("latency", "the delay to add, as in 5ms", func(p *Params) *time.Duration { return &p.Latency }),
	durationParam("jitter", "the maximum additional random delay, as in 2ms",
		func(p *Params) *time.Duration { return &p.Jitter }),
	{"bandwidth", "bytes or bits per second in each direction, as in 1MiB or 100Mbit",
		func(p *Params) string {
			if p.Bandwidth == 0 {
				return ""
			}
			return load.FormatBytes(p.Bandwidth)
		},
		func(p *Params, v string) error {
			n, err := units.ParseBandwidth(v)
			if err == nil && n <= 0 {
				err = fmt.Errorf("it must be above 0")
			}
			p.Bandwidth = n
			return err
		}},
	durationParam("reset", "the mean time between connection resets on each link, as in 500ms",
		func(p *Params) *time.Duration { return &p.Reset }),
	{"full", "write (all writes fail) or grow (only writes that need new space fail)",
		func(p *Params) string { return string(p.Full) },
		func(p *Params, v string) error {
			if f := faultdisk.Full(v); f == faultdisk.FullWrite || f == faultdisk.FullGrow {
				p.Full = f
				return nil
			}
			return oneOf(string(faultdisk.FullWrite), string(faultdisk.FullGrow))
		}},
	{"x", "the factor by which to multiply the rate, as in 2",
		func(p *Params) string {
			if p.Factor == 0 {
				return ""
			}
			return strconv.FormatFloat(p.Factor, 'g', -1, 64)
		},
		func(p *Params, v string) error {
			x, err := strconv.ParseFloat(v, 64)
			if err != nil || !(x > 0) || math.IsInf(x, 1) {
				return fmt.Errorf("it must be a number above 0")
			}
			p.Factor = x
			return nil
		}},
}

func oneOf(values ...string) error { return fmt.Errorf("there are %s", strings.Join(values, ", ")) }

// durationParam returns a parameter whose value is a positive duration. The function of returns its field.
func durationParam(name, help string, of func(*Params) *time.Duration) param {
	get := func(p *Params) string {
		if d := *of(p); d != 0 {
			return d.String()
		}
		return ""
	}
	set := func(p *Params, v string) error {
		d, err := time.ParseDuration(v)
		if err != nil || d <= 0 {
			return fmt.Errorf("it must be a duration with a unit, as in 5ms")
		}
		*of(p) = d
		return nil
	}
	return param{name, help, get, set}
}

// String returns the parameters in the syntax that ParseFault accepts, or "" if none is set.
func (p *Params) String() string {
	var given []string
	for _, d := range params {
		if v := d.get(p); v != "" {
			given = append(given, d.name+"="+v)
		}
	}
	return strings.Join(given, ",")
}

func (k *kind) parseParams(p *Params, text string) error {
	for pair := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return fmt.Errorf("parameter %q: no '='", pair)
		}
		i := slices.IndexFunc(params, func(d param) bool { return d.name == name })
		if i < 0 || !slices.Contains(k.params, name) {
			if len(k.params) == 0 {
				return fmt.Errorf("%s takes no parameter %q", k.name, name)
			}
			return fmt.Errorf("unknown parameter %q for %s; there are %s", name, k.name, strings.Join(k.params, ", "))
		}
		if err := params[i].set(p, value); err != nil {
			return fmt.Errorf("parameter %s=%s: %w", name, value, err)
		}
	}
	return nil
}
