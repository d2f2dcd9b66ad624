package experiment

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/stats"
	"github.com/paxbench/paxbench/bench/table"
	"golang.org/x/perf/benchmath"
)

// LossesMin is the fewest losses that make a distribution.
const LossesMin = 20

// Failover measures how long a cluster is unavailable when it loses a node. It repeats the loss in one run, and gives a
// distribution for the cut and one for the heal.
type Failover struct {
	Fault string        // kind and target as in kill:leader
	Kills int           // how many
	Down  time.Duration // from the cut to the heal
	Gap   time.Duration // from the heal to the next cut
}

// The margins of the measured time, before the first loss and after the last heal.
const (
	before = 2 * time.Second
	after  = 3 * time.Second
)

// jitterShare is the part of Gap that is added at random. Without it, losses could fall in step with heartbeats and snapshots.
const jitterShare = 0.25

// First implements Plan: there is one run, with all losses.
func (p *Failover) First(c bench.Config) (bench.Config, error) {
	var err error
	c.Faults, c.Load.Duration, err = p.schedule(c.Load.Seed)
	return c, err
}

// schedule gives the losses and the length of the run. The same seed gives the same times.
func (p *Failover) schedule(seed uint64) ([]cluster.Fault, time.Duration, error) {
	if p.Kills < 1 || p.Down <= 0 || p.Gap <= 0 {
		return nil, 0, fmt.Errorf("--kills %d --down %s --gap %s: all of them must be above 0", p.Kills, p.Down, p.Gap)
	}
	rng := rand.New(rand.NewPCG(seed, 1<<49))
	var faults []cluster.Fault
	at := before
	for range p.Kills {
		f, err := cluster.ParseFault(fmt.Sprintf("%s@%s+%s", p.Fault, at.Round(time.Millisecond), p.Down))
		if err != nil {
			return nil, 0, err
		}
		faults = append(faults, f)
		at += p.Down + p.Gap + time.Duration(jitterShare*rng.Float64()*float64(p.Gap))
	}
	last := faults[len(faults)-1]
	return faults, (last.At + last.For + max(p.Gap, after)).Round(time.Second), nil
}

// Run implements Plan.
func (p *Failover) Run(ctx context.Context, l *Lab) (Record, error) {
	c, err := p.First(l.Config)
	if err != nil {
		return nil, err
	}
	l.Log("%d losses in %s, seed %d", p.Kills, c.Load.Duration, c.Load.Seed)
	r, err := l.run(ctx, c)
	if err != nil {
		return nil, err
	}
	r.Check(c.SLOs)
	return p.record(r), nil
}

// KindFailover is the kind of a FailoverRecord.
const KindFailover = "failover"

// FailoverRecord is the outcome. Durations are nanoseconds; result.Never stands for "not before the next loss or the end".
type FailoverRecord struct {
	Head
	Fault         string         `json:"fault"`
	Seed          uint64         `json:"seed"`
	Asked         int            `json:"losses_asked"`
	Losses        int            `json:"losses"`
	Distributions []Distribution `json:"distributions_ns"`
	Notes         []string       `json:"notes,omitempty"`
	Run           *result.Result `json:"run"`
}

// Distribution sums up one duration over all losses.
type Distribution struct {
	Name   string  `json:"name"`
	Words  string  `json:"meaning"`
	Count  int     `json:"count"`
	Never  int     `json:"never"` // how many did not end; they are the longest
	Min    int64   `json:"min"`
	P50    int64   `json:"p50"`
	Lo     int64   `json:"p50_lo"` // 95% interval of the median; of fewer than 6 values the range
	Hi     int64   `json:"p50_hi"`
	P90    int64   `json:"p90"`
	Max    int64   `json:"max"`
	Values []int64 `json:"values"` // in ascending order
}

// unknown stands for a duration that was not measured.
const unknown = math.MinInt64

// record makes the distributions of a run with the plan's losses.
func (p *Failover) record(r *result.Result) *FailoverRecord {
	out := &FailoverRecord{
		Head: Head{schemaVersion, KindFailover}, Fault: p.Fault, Seed: r.Seed, Asked: p.Kills, Losses: len(r.Faults), Distributions: []Distribution{}, Run: r,
	}
	if r.Violates() {
		return out
	}
	of := func(name, words string, value func(*result.Fault) int64) {
		var v []float64
		for i := range r.Faults {
			switch d := value(&r.Faults[i]); d {
			case unknown:
			case result.Never:
				v = append(v, math.Inf(1))
			default:
				v = append(v, float64(d))
			}
		}
		out.Distributions = append(out.Distributions, distribution(name, words, v))
	}
	cost := func(value func(*result.FaultCost) int64) func(*result.Fault) int64 {
		return func(f *result.Fault) int64 {
			if f.FaultCost == nil {
				return unknown
			}
			return value(f.FaultCost)
		}
	}
	of("cut", "from the fault until an operation due after it is acknowledged", func(f *result.Fault) int64 { return f.Unavailable })
	of("heal", "the same, measured from the repair", func(f *result.Fault) int64 { return f.UnavailableAfterHeal })
	of("longest_gap", "longest time without an acknowledgement", func(f *result.Fault) int64 { return f.LongestGap })
	of("recovered_95pct", "from the fault until throughput is back to 95%", func(f *result.Fault) int64 { return f.Recovered })
	of("recovered_after_heal_95pct", "the same, measured from the repair; 0 if it recovered earlier", cost(func(c *result.FaultCost) int64 { return c.RecoveredAfterHeal }))
	of("extra_latency", "added latency, summed over all operations", cost(func(c *result.FaultCost) int64 { return c.ExtraLatency }))
	of("caught_up", "from the repair until the node has caught up", func(f *result.Fault) int64 {
		switch {
		case f.CaughtUp == 0:
			return unknown
		case f.CaughtUp == result.Never || f.Healed == result.Never:
			return result.Never
		}
		return f.CaughtUp - f.Healed
	})
	if len(r.Faults) < LossesMin {
		out.Notes = append(out.Notes, fmt.Sprintf("%d losses: the p90 of fewer than %d depends on only one or two samples", len(r.Faults), LossesMin))
	}
	return out
}

func distribution(name, words string, values []float64) Distribution {
	d := Distribution{Name: name, Words: words, Count: len(values)}
	if len(values) == 0 {
		return d
	}
	slices.Sort(values)
	for _, v := range values {
		if math.IsInf(v, 1) {
			d.Never++
		}
		d.Values = append(d.Values, nanos(v))
	}
	least, most := values[0], values[len(values)-1]
	d.Min, d.P50, d.P90, d.Max = nanos(least), nanos(stats.Median(values)), nanos(stats.Quantile(values, 0.9)), nanos(most)
	median := benchmath.AssumeNothing.Summary(benchmath.NewSample(values, &benchmath.DefaultThresholds), 0.95)
	d.Lo, d.Hi = nanos(max(median.Lo, least)), nanos(min(median.Hi, most))
	return d
}

// nanos turns infinity into result.Never.
func nanos(v float64) int64 {
	if math.IsInf(v, 0) || math.IsNaN(v) {
		return result.Never
	}
	return int64(v)
}

// Outcome implements Record.
func (r *FailoverRecord) Outcome() (verdict string, partial bool) {
	return r.Run.Outcome(), r.Run.Partial
}

// Page implements Record.
func (r *FailoverRecord) Page() *table.Page {
	c := &r.Run.Config
	p := &table.Page{Name: "paxbench failover", Title: fmt.Sprintf("%d of %d x %s on %d nodes, %s operations/s open loop, fsync %s, seed %d",
		r.Losses, r.Asked, r.Fault, c.Nodes, result.Count(c.Rate), c.Fsync, r.Seed)}
	p.Add("", "", r.table())
	p.Say("OPS", "%s", r.Run.Throughput.Outcomes())
	r.Run.Say(p)
	for _, note := range r.Notes {
		p.Say("NOTE", "%s", note)
	}
	return p
}

func (r *FailoverRecord) table() table.Table {
	t := table.Table{Head: []string{"unavailable", "min", "p50", "95% interval of p50", "p90", "max", "count", "never", ""}, Left: map[int]bool{8: true}}
	for i := range r.Distributions {
		d := &r.Distributions[i]
		if d.Count == 0 {
			continue
		}
		t.Add(strings.ReplaceAll(strings.TrimSuffix(d.Name, "_95pct"), "_", " "), result.Duration(d.Min), result.Duration(d.P50), result.Duration(d.Lo)+" to "+result.Duration(d.Hi), result.Duration(d.P90), result.Duration(d.Max),
			fmt.Sprint(d.Count), fmt.Sprint(d.Never), d.Words)
	}
	return t
}
