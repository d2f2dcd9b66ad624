package experiment

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// LossesMin is the minimum number of node losses for a meaningful distribution.
const LossesMin = 20

// Failover measures how long a cluster is unavailable when it loses a node. It injects the same fault repeatedly in one
// run, and reports the distribution of the outages and of other durations.
type Failover struct {
	Fault string        // kind and target, such as kill:leader
	Kills int           // number of faults to inject
	Down  time.Duration // time from each injection to its repair
	Gap   time.Duration // time from a repair to the next injection

	RetryFor time.Duration // total time for repeating a run that the machine disturbed
}

// These are the fault-free periods before the first injection and after the last repair.
const (
	before = 2 * time.Second
	after  = 3 * time.Second
)

// jitterShare is the maximum random addition to Gap, as a fraction of Gap. Without jitter, faults could synchronize
// with heartbeats and snapshots.
const jitterShare = 0.25

// First implements Plan. A single run contains all the faults.
func (p *Failover) First(c bench.Config) (bench.Config, error) {
	var err error
	c.Faults, c.Load.Duration, err = p.schedule(c.Load.Seed)
	return c, err
}

// schedule returns the faults and the duration of the run. The schedule is determined by the seed.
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
	runs, err := runsIn(repeated(c, 1, p.RetryFor).run(ctx, l))
	if err != nil {
		return nil, err
	}
	return p.record(runs[0]), nil
}

// KindFailover is the kind of a FailoverRecord.
const KindFailover = "failover"

// FailoverRecord is the result of a Failover experiment. Durations are in nanoseconds. result.Never means that the
// cluster did not recover before the next fault or the end of the run.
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

// Distribution summarizes one duration over all faults.
type Distribution struct {
	Name   string  `json:"name"`
	Words  string  `json:"meaning"`
	Count  int     `json:"count"`
	Never  int     `json:"never"` // number of values that are result.Never; they sort last
	Min    int64   `json:"min"`
	P50    int64   `json:"p50"`
	Lo     int64   `json:"p50_lo"` // the interval of the median, which is the range if Count < 6
	Hi     int64   `json:"p50_hi"`
	P90    int64   `json:"p90"`
	Max    int64   `json:"max"`
	Values []int64 `json:"values"` // in ascending order

	// Confidence is the probability that such an interval holds the true median. It is 0 in old records.
	Confidence float64 `json:"confidence"`
}

// Interval describes the interval of the median, with the confidence that the number of values gives.
func (d *Distribution) Interval() string {
	if d.Count < 2 {
		return "-"
	}
	return fmt.Sprintf("%s to %s (%s)", result.Duration(d.Lo), result.Duration(d.Hi),
		FormatConfidence(cmp.Or(d.Confidence, min(confidence, stats.PairedConfidence(d.Count)))))
}

// unknown stands for a duration that was not measured.
const unknown = math.MinInt64

// record computes the distributions from the run's faults.
func (p *Failover) record(r *result.Result) *FailoverRecord {
	out := &FailoverRecord{
		Head: Head{schemaVersion, KindFailover}, Fault: p.Fault, Seed: r.Seed, Asked: p.Kills, Losses: len(r.Faults),
		Distributions: []Distribution{}, Run: r,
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
	of("cut", "from the fault until an operation due after it is acknowledged",
		func(f *result.Fault) int64 { return f.Unavailable })
	of("heal", "the same, measured from the repair", func(f *result.Fault) int64 { return f.UnavailableAfterHeal })
	of("longest_gap", "longest gap, even after the repair", func(f *result.Fault) int64 { return f.LongestGap })
	of("recovered_95pct", "from the fault until throughput is back to 95%",
		func(f *result.Fault) int64 { return f.Recovered })
	of("recovered_after_heal_95pct", "the same, measured from the repair; 0 if it recovered earlier",
		cost(func(c *result.FaultCost) int64 { return c.RecoveredAfterHeal }))
	of("extra_latency", "added latency, summed over all operations",
		cost(func(c *result.FaultCost) int64 { return c.ExtraLatency }))
	of("caught_up", "from the repair until the node has caught up", func(f *result.Fault) int64 {
		switch {
		case f.CaughtUp == 0:
			return unknown
		case f.CaughtUp == result.Never || f.Healed == result.Never:
			return result.Never
		}
		return f.CaughtUp - f.Healed
	})
	of("outage", "longest time without an acknowledgement that began during the fault", r.OutageLength)
	repaired := 0
	for _, f := range r.Faults {
		// Without a majority there can be no failover.
		if f.Healed != result.Never && r.NoFailover(&f) && 2*len(f.Nodes) < r.Config.Nodes {
			repaired++
		}
	}
	if repaired > 0 {
		out.Notes = append(out.Notes, fmt.Sprintf("no failover within %s in %d of %d losses: those outages lasted until "+
			"the repair, so the table does not show their failover times; try a longer --down", p.Down, repaired, len(r.Faults)))
	}
	if len(r.Faults) < LossesMin {
		out.Notes = append(out.Notes,
			fmt.Sprintf("%d losses: the p90 of fewer than %d depends on only one or two samples", len(r.Faults),
				LossesMin))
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
	median := stats.OfMedian(values, confidence)
	d.Min, d.P90, d.Max = nanos(values[0]), nanos(stats.Quantile(values, 0.9)), nanos(values[len(values)-1])
	d.P50, d.Lo, d.Hi = nanos(median.Center), nanos(median.Lo), nanos(median.Hi)
	d.Confidence = median.Confidence
	return d
}

// nanos converts v to an integer, mapping infinity and NaN to result.Never.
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
func (r *FailoverRecord) Page() *render.Page {
	c := &r.Run.Config
	p := &render.Page{Name: "paxbench failover",
		Title: fmt.Sprintf("%d of %d x %s on %d nodes, %s operations/s open loop, %s, seed %d",
			r.Losses, r.Asked, r.Fault, c.Nodes, result.Count(c.Rate), cmp.Or(c.System, "fsync "+c.Fsync), r.Seed)}
	p.Add("", "", r.table())
	p.Add("AROUND THE FAULTS", "medians over the losses", r.phases())
	r.Run.AddSystem(p)
	p.Say("OPS", "%s", r.Run.Throughput.Outcomes())
	var during result.FaultCost
	for _, f := range r.Run.Shown().Faults {
		if f.FaultCost != nil {
			during.EndedDuring, during.FailedDuring = during.EndedDuring+f.EndedDuring, during.FailedDuring+f.FailedDuring
		}
	}
	if during.EndedDuring > 0 {
		p.Say("OPS", "during the faults, %s failed or had an unknown outcome", result.Percent(during.FailedShare()))
	}
	r.Run.Say(p)
	for _, note := range r.Notes {
		p.Say("NOTE", "%s", note)
	}
	return p
}

func (r *FailoverRecord) table() render.Table {
	t := render.Table{Head: []string{"time", "min", "p50", "interval of p50 (confidence)", "p90", "max",
		"count", "never", ""}, Left: map[int]bool{8: true}}
	all := r.Distributions
	if i := slices.IndexFunc(all, func(d Distribution) bool { return d.Name == "outage" }); i > 0 {
		all = slices.Concat(all[i:], all[:i]) // it is last in the record, whose readers may rely on the positions
	}
	for _, d := range all {
		if d.Count == 0 {
			continue
		}
		t.Add(strings.ReplaceAll(strings.TrimSuffix(d.Name, "_95pct"), "_", " "), result.Duration(d.Min),
			result.Duration(d.P50), d.Interval(), result.Duration(d.P90), result.Duration(d.Max),
			fmt.Sprint(d.Count), fmt.Sprint(d.Never), d.Words)
	}
	return t
}

// phases returns the median rate and percentiles before, during and after the faults.
func (r *FailoverRecord) phases() render.Table {
	var names []string
	all := map[string][]*result.Phase{}
	for _, f := range r.Run.Shown().Faults {
		f.EachPhase(func(name string, p *result.Phase) {
			if all[name] == nil {
				names = append(names, name)
			}
			all[name] = append(all[name], p)
		})
	}
	t := render.Table{Head: []string{"", "per second", "p50", "p90", "p99", "max"}}
	for _, name := range names {
		var rates []float64
		var times [4][]float64
		for _, p := range all[name] {
			rates = append(rates, p.OpsPerSec)
			l := p.Ranked()
			for i, v := range []int64{l.P50, l.P90, l.P99, l.Max} {
				if l.Count > 0 {
					times[i] = append(times[i], float64(v))
				}
			}
		}
		row := []string{name, result.Count(NewFigure(rates).Median), "-", "-", "-", "-"}
		for i, v := range times {
			if v != nil {
				row[2+i] = result.Duration(int64(NewFigure(v).Median))
			}
		}
		t.Add(row...)
	}
	return t
}
