// Package compare decides whether side B of a comparison is slower or costlier than
// side A. The sides can be two configurations, two builds or two sets of recorded runs.
package compare

import (
	"fmt"
	"math"
	"slices"

	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
	"golang.org/x/perf/benchmath"
)

// Limits of the statistical tests. With fewer samples, even the most lopsided outcome is not significant.
const (
	confidence = 0.95
	// RunsMin is the minimum number of pairs, or runs per side, for a finite 95% confidence interval of the median.
	RunsMin = 6
	// exactMin is the minimum number of runs per side needed to tell whether a count is repeatable.
	exactMin = 2
)

// Options controls how the sides are compared. The zero value is not usable; start from DefaultOptions.
type Options struct {
	// Threshold is the smallest relative change that counts as a difference. For example, 0.03 is 3%.
	Threshold float64
	// Gates names the metrics that can fail a comparison; see result.ParseMetric. If it is nil, DefaultGates is used.
	Gates []string
	// Thresholds gives figures their own threshold, by the Name of their result.Metric, or Occupancy. Such a figure is
	// a gate in addition to Gates, and the threshold also applies to its exact count. +Inf accepts any change.
	Thresholds map[string]float64
	// SLOs are the objectives that side B must meet. Run and Recorded check them. They need full runs, not slices.
	SLOs []result.SLO
}

// Occupancy is the name of the commands per batch in Options.Thresholds.
const Occupancy = "occupancy"

// DefaultOptions returns options with a threshold of 3%.
func DefaultOptions() Options { return Options{Threshold: 0.03} }

// DefaultGates returns the timing metrics that are informative for an open or a closed loop. In a closed loop, median
// latency merely mirrors throughput. In an open loop, throughput merely equals the requested rate.
func DefaultGates(open bool) []string {
	if open {
		return []string{"p50", "p99", "cpu"}
	}
	return []string{"throughput", "p99", "cpu"}
}

// Sets holds the runs of both sides. If Paired is true, A[i] and B[i] ran back to back.
type Sets struct {
	A, B   []*result.Result
	Paired bool
	// LockA and LockB are the lockstep runs. They keep one command in flight, so their counts barely depend on timing.
	LockA, LockB []*result.Result
}

// Evaluate compares the sides. It is a pure function. If any run violated safety, the verdict is Violated. The caller
// must first remove the runs that have no usable timings.
func Evaluate(s Sets, o Options) *Report {
	r := &Report{
		SchemaVersion: SchemaVersion, Kind: Kind, Threshold: o.Threshold, Paired: s.Paired, RunsA: len(s.A),
		RunsB: len(s.B), Verdict: OK,
		Reasons: []string{}, Metrics: []Metric{},
	}
	if len(s.A) > 0 && len(s.B) > 0 {
		if a, b := s.A[0], s.B[0]; a.Config.System+b.Config.System != "" && a.System != nil && b.System != nil {
			r.Systems = []result.System{*a.System, *b.System}
		}
	}
	for i, all := range [][]*result.Result{s.A, s.LockA, s.B, s.LockB} {
		for _, run := range all {
			if run.Violates() {
				r.Verdict = Violated
				r.reason("side %s violated safety; seed %d", string("AB"[i/2]), run.Seed)
			}
		}
	}
	if r.Verdict == Violated {
		return r
	}
	for i, runs := range [][]*result.Result{s.A, s.B} {
		var links []*result.Link
		for _, run := range runs {
			links = append(links, run.Link)
		}
		if l := result.MedianLink(links); l != nil {
			r.Notes = append(r.Notes, fmt.Sprintf("the busiest link in the median run of %c: %s", 'A'+i, l))
		}
	}
	r.Metrics = append(r.Metrics, o.counts(Lockstep, s.LockA, s.LockB)...)
	r.Metrics = append(r.Metrics, o.counts(Load, s.A, s.B)...)
	gates := o.gates(s.A)
	level := s.level(len(gates))
	for _, figure := range figures(gates...) {
		a, b := measured(figure, s.A), measured(figure, s.B)
		m, ok := s.timed(figure, a, b, level, o.Threshold)
		if !ok {
			continue
		}
		m.Gate = slices.Contains(gates, m.Name)
		r.Metrics = append(r.Metrics, o.applyThreshold(m, func(threshold float64) Metric {
			own, _ := s.timed(figure, a, b, level, threshold)
			own.Gate = true
			return own
		}))
		if both := slices.Concat(a, b); slices.Min(both) <= 0 && slices.Max(both) > 0 {
			r.Notes = append(r.Notes, fmt.Sprintf("%s was 0 in some runs, which its ratio counts as %.3g", m.Name,
				zeroAs(both)))
		}
	}
	r.RecordsA = s.A
	r.RecordsB = s.B
	r.Stages = s.stages(o.Threshold)
	r.noteUnchecked(s)
	if s.mixesPrograms() {
		r.refuse(mixedPrograms)
		return r
	}
	r.noteUndecided()
	r.decide()
	return r
}

// level returns the confidence level for each interval. It applies the Bonferroni correction so that all intervals hold
// together at 95%, but is capped at the level that the number of runs can support.
func (s *Sets) level(gates int) float64 {
	want, can := 1-(1-confidence)/float64(max(gates, 1)), stats.UnpairedConfidence(len(s.A), len(s.B))
	if s.Paired {
		can = stats.PairedConfidence(len(s.A))
	}
	return max(confidence, min(want, can))
}

// decide sets the overall verdict.
func (r *Report) decide() {
	for _, m := range r.Metrics {
		if m.Gate && m.Verdict == Worse {
			r.Verdict = Regression
			r.reason("%s", m.sentence(r.Threshold))
		}
	}
	if n := min(r.RunsA, r.RunsB); n < RunsMin && r.Verdict == OK {
		r.Verdict = Inconclusive
		r.reason("%d and %d usable runs: 6 per side are needed for a finite interval at 95%%, 4 for any p below 0.05; use more --rounds", r.RunsA, r.RunsB)
	}
}

// counts compares every count that both sides measured.
func (o *Options) counts(stage string, a, b []*result.Result) (all []Metric) {
	for _, c := range counts {
		if m, ok := exact(&c, stage, a, b, c.tolerance); ok {
			all = append(all, o.applyThreshold(m, func(threshold float64) Metric {
				own, _ := exact(&c, stage, a, b, threshold)
				return own
			}))
		}
	}
	return all
}

// exact compares a count without statistics. A count is exact if the runs of each side agree within its tolerance. It
// is worse if the best run of B is worse than the worst run of A by more than the threshold. A count that is not exact
// depends on timing, so it is reported but cannot fail the comparison.
func exact(c *count, stage string, a, b []*result.Result, threshold float64) (Metric, bool) {
	va, vb := values(a, c.value), values(b, c.value)
	if len(va) == 0 || len(vb) == 0 {
		return Metric{}, false
	}
	m := Metric{Name: c.name, Stage: stage, Better: lower, Tolerance: c.tolerance, Verdict: Info}
	if c.higher {
		m.Better = higher
	}
	m.A, m.B = summary(va), summary(vb)
	m.A.Lo, m.A.Hi, m.B.Lo, m.B.Hi = slices.Min(va), slices.Max(va), slices.Min(vb), slices.Max(vb)
	m.Ratio = number(m.B.Center / m.A.Center)
	m.Exact = len(va) >= exactMin && len(vb) >= exactMin && spread(va) <= c.tolerance && spread(vb) <= c.tolerance
	rises, falls := m.B.Lo/m.A.Hi-1 > threshold, 1-m.B.Hi/m.A.Lo > threshold
	if (rises || falls) && stage == Lockstep && math.Abs(m.B.Center-m.A.Center) < c.background {
		m.Exact = false // the runs of each side have agreed by chance
	}
	if !m.Exact {
		return m, true
	}
	m.Gate = true
	m.Verdict = verdictOf(rises, falls, !rises && !falls, c.higher)
	return m, true
}

// timed compares a timing metric. Ratios are B/A, per pair if the runs are paired. Intervals are computed on a log
// scale.
func (s *Sets) timed(t result.Metric, va, vb []float64, level, threshold float64) (Metric, bool) {
	n := min(len(va), len(vb))
	inEveryRun := n > 0 && len(va) >= len(s.A) && len(vb) >= len(s.B)
	inEnoughRecords := !s.Paired && t.IsPercentile() && n >= RunsMin // one short record must not hide the others' tails
	if !inEveryRun && !inEnoughRecords {
		return Metric{}, false
	}
	m := Metric{Name: t.Name, Stage: Load, Better: direction(t)}
	zero := zeroAs(slices.Concat(va, vb))
	la, lb := logs(va, zero), logs(vb, zero)
	var e stats.Estimate
	if s.Paired {
		for i := range lb {
			lb[i] -= la[i]
		}
		e = stats.Paired(lb, level)
	} else {
		e = stats.Unpaired(la, lb, level)
	}
	farWorse := s.farWorse(t, va, vb)
	if !farWorse {
		e = s.widened(e)
	}
	m.A, m.B = summary(va), summary(vb)
	m.P = number(benchmath.AssumeNothing.Compare(sample(va), sample(vb)).P)
	m.Ratio, m.Verdict = number(math.Exp(e.Center)), Few
	if !e.Finite() {
		return m, true
	}
	m.Lo, m.Hi, m.Confidence = number(math.Exp(e.Lo)), number(math.Exp(e.Hi)), e.Confidence
	up, down := math.Log1p(threshold), math.Log1p(-min(threshold, 1))
	m.Verdict = verdictOf(e.Lo > up, e.Hi < down, e.Lo >= down && e.Hi <= up, t.Higher)
	farBeyond := e.Center > up+math.Log(farFactor) || e.Center < down-math.Log(farFactor)
	if farWorse && farBeyond { // one close pair of runs must not save B
		m.Verdict = Worse
	}
	worseByNoise := m.Verdict == Worse && s.moreDisturbed(1, t) && !farWorse
	betterByNoise := m.Verdict == Better && s.moreDisturbed(0, t)
	if worseByNoise || betterByNoise {
		m.Verdict = Unclear
	}
	if m.Verdict == Same && 2*cutShort(t, s.B) > len(s.B) {
		m.Verdict = Unclear // equal lower bounds say nothing about the times
	}
	if t.Higher { // a decrease is a regression
		m.Detectable = number(1 - math.Exp(-e.Detectable(-down)))
	} else {
		m.Detectable = number(math.Exp(e.Detectable(up)) - 1)
	}
	return m, true
}

func verdictOf(rises, falls, same, higher bool) string {
	switch {
	case rises != falls && rises == higher:
		return Better
	case rises != falls:
		return Worse
	case same:
		return Same
	}
	return Unclear
}

// values returns the metric of each run, skipping values that are not positive and finite.
func values[R any](runs []R, of func(R) float64) []float64 {
	var out []float64
	for _, r := range runs {
		if v := of(r); v > 0 && !math.IsInf(v, 0) {
			out = append(out, v)
		}
	}
	return out
}

// spread returns the range of the values relative to the smallest.
func spread(v []float64) float64 { return slices.Max(v)/slices.Min(v) - 1 }

// sample returns a benchmath sample of v. It copies v because benchmath sorts in place.
func sample(v []float64) *benchmath.Sample {
	return benchmath.NewSample(slices.Clone(v), &benchmath.DefaultThresholds)
}

func summary(v []float64) Summary {
	e := stats.OfMedian(v, confidence)
	return Summary{Center: e.Center, Lo: e.Lo, Hi: e.Hi, N: e.N}
}

// number returns a pointer to v, or nil if JSON cannot represent v.
func number(v float64) *float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return nil
	}
	return &v
}

// count is a per-command cost that does not depend on the machine's speed. Its tolerance covers the variation observed
// in lockstep runs: timer-driven heartbeats add messages and bytes, a follower may coalesce fsyncs, and the runtime
// allocates in the background.
type count struct {
	name      string
	gate      string // its name in Options.Thresholds
	higher    bool
	tolerance float64
	// background is how much the work that depends on time can add per command in lockstep. A change on the path of a
	// command adds at least 1.
	background float64
	value      func(*result.Result) float64
}

var counts = []count{
	{"fsyncs", "fsyncs", false, 0.10, 0, func(r *result.Result) float64 { return perCommand(r, r.Cost.Fsyncs) }},
	{"messages", "messages", false, 0.03, 0, func(r *result.Result) float64 { return perOperation(r, r.Cost.Messages) }},
	{"log bytes", "wal_bytes", false, 0.01, 0, func(r *result.Result) float64 { return perCommand(r, r.Cost.WALBytes) }},
	{"network bytes", "net_bytes", false, 0.03, 0, func(r *result.Result) float64 { return perOperation(r, r.Cost.NetBytes) }},
	{"allocations", "allocs", false, 0.10, 0.75, func(r *result.Result) float64 { return perOperation(r, r.Cost.Allocs) }},
	{"batch occupancy", Occupancy, true, 0.02, 0, occupancy},
}

// perCommand converts a cost per acknowledged operation into a cost per executed command. The generator counts
// operations from the end of warm-up, but on a busy machine the nodes' counters are read tens of milliseconds later,
// which skews a short lockstep run by several percent. Commands and costs come from the same reading, so their ratio
// has no such skew. Nor does it depend on how many of a short run's operations happened to be reads.
func perCommand(r *result.Result, cost float64) float64 {
	executed, counted := 0.0, 0.0
	replicas := slices.DeleteFunc(slices.Clone(r.Nodes), func(n result.Node) bool { return n.Auxiliary })
	for _, n := range replicas {
		executed += float64(n.Commands) / float64(len(replicas))
	}
	for _, i := range r.Intervals {
		if i.Start >= 0 {
			counted += float64(i.Ops)
		}
	}
	if r.Config.Reads == 1 || executed == 0 || counted == 0 {
		return cost
	}
	return cost * counted / executed
}

// perOperation is like perCommand for a cost that reads have too. With reads, it returns the cost unchanged.
func perOperation(r *result.Result, cost float64) float64 {
	if r.Config.Reads > 0 || r.Latency.Reads != nil {
		return cost
	}
	return perCommand(r, cost)
}

// occupancy returns the commands per batch: the highest command count of any node, divided by the number of batches.
func occupancy(r *result.Result) float64 {
	var most result.Node
	for _, n := range r.Nodes {
		if n.Commands > most.Commands {
			most = n
		}
	}
	batches := float64(r.Stages.Batch.Count)
	if r.Config.Groups > 1 { // the stages cover one group, or the groups that one node leads
		batches = float64(most.Slots)
	}
	if batches == 0 {
		return 0
	}
	return float64(most.Commands) / batches
}

func (r *Report) reason(format string, args ...any) {
	r.Reasons = append(r.Reasons, fmt.Sprintf(format, args...))
}
