package compare

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// SchemaVersion is the version of the JSON format. Kind distinguishes a comparison from other records.
const (
	SchemaVersion = 1
	Kind          = "compare"
)

// Verdicts of a comparison. The verdict can also be result.Missed.
const (
	OK           = "ok"           // no regression was shown; one smaller than Metric.Detectable may be missed
	Regression   = "regression"   // a metric got worse by more than the threshold, or B failed or crashed
	Inconclusive = "inconclusive" // too few usable runs, or too much noise
	Violated     = "violated"     // a run violated safety, which overrides all other verdicts
)

// Verdicts of a metric.
const (
	Worse   = "worse"  // the whole interval is worse than the threshold
	Better  = "better" // the whole interval is better than the threshold
	Same    = "same"   // the whole interval is within the threshold
	Unclear = "unclear"
	Few     = "too few runs"
	Info    = "varies" // the count is not repeatable, so it cannot fail the comparison

	Accepted = "accepted" // worse, but within what Options.Thresholds allows
)

// Stages of measurement.
const (
	Lockstep = "lockstep"
	Load     = "load"
)

const (
	lower  = "lower"
	higher = "higher"
)

// Report is the outcome of a comparison.
type Report struct {
	SchemaVersion int      `json:"schema_version"`
	Kind          string   `json:"kind"`
	Partial       bool     `json:"partial"` // the comparison was interrupted
	Verdict       string   `json:"verdict"`
	Reasons       []string `json:"reasons"`
	Notes         []string `json:"notes,omitempty"`
	LabelA        string   `json:"label_a"`
	LabelB        string   `json:"label_b"`
	RunsA         int      `json:"runs_a"` // number of usable runs
	RunsB         int      `json:"runs_b"`
	Paired        bool     `json:"paired"`
	Threshold     float64  `json:"threshold"`
	Seed          uint64   `json:"seed,omitempty"`
	Metrics       []Metric `json:"metrics"`
	// Stages compares the stages of a result.Breakdown. It is nil unless all runs measured it alike.
	// No stage is a gate.
	Stages []Metric `json:"write_latency_ns,omitempty"`

	// Cause says why the verdict is Inconclusive. It is empty for other verdicts.
	Cause      result.Cause `json:"cause,omitempty"`
	Objectives []Objective  `json:"slos,omitempty"`

	// Undecided has a sentence for each gate whose interval neither shows a regression nor rules one out.
	Undecided []string `json:"undecided,omitempty"`

	// Systems describes the systems of A and B. It is nil if both are this project's engine.
	Systems []result.System `json:"systems,omitempty"`

	// RecordsA and RecordsB are the usable runs. The slices of one cluster are pooled into one run. Old and very large
	// records have none.
	RecordsA []*result.Result `json:"records_a,omitempty"`
	RecordsB []*result.Result `json:"records_b,omitempty"`
}

// Metric compares one measurement between the sides. Ratios are B/A, and durations are in nanoseconds.
type Metric struct {
	Name   string `json:"name"`
	Stage  string `json:"stage"`
	Better string `json:"better"` // which direction is better: "lower" or "higher"
	// Exact is true if the runs agree within Tolerance and are therefore compared without statistics.
	Exact      bool     `json:"exact"`
	Gate       bool     `json:"gate"` // whether the metric can fail the comparison
	Tolerance  float64  `json:"tolerance,omitempty"`
	A          Summary  `json:"a"`
	B          Summary  `json:"b"`
	Ratio      *float64 `json:"ratio"`
	Lo         *float64 `json:"ratio_lo,omitempty"`
	Hi         *float64 `json:"ratio_hi,omitempty"`
	Confidence float64  `json:"confidence,omitempty"`                // confidence level of [Lo, Hi]
	P          *float64 `json:"mann_whitney_p,omitempty"`            // unpaired test, informational only
	Detectable *float64 `json:"minimum_detectable_effect,omitempty"` // smallest detectable relative regression
	Verdict    string   `json:"verdict"`

	// Threshold is the figure's own threshold. It is nil if Report.Threshold or Tolerance applies.
	Threshold *float64 `json:"threshold,omitempty"`
}

// Summary describes one side by its median and the median's 95% confidence interval. For counts, and for fewer than six
// runs, Lo and Hi are the range instead.
type Summary struct {
	Center float64 `json:"center"`
	Lo     float64 `json:"lo"`
	Hi     float64 `json:"hi"`
	N      int     `json:"n"`
}

func (s Summary) spread() string { return stats.Estimate{Lo: s.Lo, Hi: s.Hi}.Range(stats.Verb("%.4g")) }

// Outcome returns the verdict and reports whether the comparison was interrupted.
func (r *Report) Outcome() (verdict string, partial bool) { return r.Verdict, r.Partial }

// Page returns the short report: the verdict, what was compared, and one table.
func (r *Report) Page() *render.Page {
	p := r.frame(r.briefReasons())
	p.Width = 120
	p.Add("FIGURES", "medians, and the exact counts per command that changed; -v shows the rest", r.overview())
	return p
}

// Details returns the full report.
func (r *Report) Details() *render.Page {
	p := r.frame(slices.Concat(r.Reasons, r.better()))
	r.bars(p)
	r.tables(p)
	for i, s := range r.Systems {
		part := s.Part()
		part.Name += " " + string(rune('A'+i))
		p.Parts = append(p.Parts, part)
	}
	r.addStages(p)
	return p
}

// frame returns a report without its tables.
func (r *Report) frame(reasons []string) *render.Page {
	p := &render.Page{Name: "paxbench compare", Title: r.title(), VerdictFirst: true, Setup: r.setup()}
	p.Say("VERDICT", "%s", r.sentence())
	for _, reason := range reasons {
		p.Say("", "%s", reason)
	}
	if r.Verdict == OK && len(r.Undecided) > 0 {
		p.Say("UNDECIDED", "%s; more --rounds or a quieter machine would tell", strings.Join(r.Undecided, ", "))
	}
	r.sayStages(p)
	for _, o := range r.Objectives {
		word := "MISSED"
		if o.Met {
			word = "met"
		} else if r.RunsB == 0 {
			word = "not measured"
		} else if o.Undecided {
			word = "undecided"
		}
		p.Say("SLO", "%s: %s holds in %d of %d runs of B, and in %d of %d runs of A", word, o.Text, o.MetB, r.RunsB,
			o.MetA, r.RunsA)
	}
	r.sayHowToAccept(p)
	for _, note := range r.Notes {
		p.Say("NOTE", "%s", note)
	}
	return p
}

// design describes how the runs were arranged.
func (r *Report) design() string {
	if !r.Paired {
		return fmt.Sprintf("recorded sets of %d and %d runs, threshold %.3g%%", r.RunsA, r.RunsB, 100*r.Threshold)
	}
	noun := "pairs"
	if r.RunsA == 1 {
		noun = "pair"
	}
	return fmt.Sprintf("%d %s, interleaved A B, B A, ..., the same seed within a pair, threshold %.3g%%", r.RunsA, noun,
		100*r.Threshold)
}

// title returns a short summary of the outcome.
func (r *Report) title() string {
	switch {
	case r.Verdict == OK && r.accepted() != nil:
		return "B has accepted costs"
	case r.Verdict == OK && r.better() != nil:
		return "B is better"
	case r.Verdict == OK:
		return "no regression is shown"
	case r.Verdict == Regression:
		return "B is worse"
	case r.Verdict == result.Missed:
		return "B misses an objective"
	}
	return r.Verdict
}

// better describes the gated metrics on which B is better. It returns nil unless the verdict is OK, without accepted
// costs.
func (r *Report) better() (all []string) {
	if r.Verdict != OK || r.accepted() != nil {
		return nil
	}
	for i := range r.Metrics {
		if m := &r.Metrics[i]; m.Gate && m.Verdict == Better {
			all = append(all, m.sentence(r.Threshold))
		}
	}
	return all
}

// accepted names the figures that are worse without failing the comparison.
func (r *Report) accepted() (names []string) {
	for _, m := range r.Metrics {
		if m.Verdict == Accepted {
			names = appendNew(names, m.Name)
		}
	}
	return names
}

func (r *Report) sentence() string {
	switch r.Verdict {
	case OK:
		if accepted := r.accepted(); accepted != nil {
			return "ok: no regression is shown, except what --gate accepts: " + strings.Join(accepted, ", ")
		}
		if r.better() != nil {
			return "B is better, and nothing is worse:"
		}
		return "ok: no regression is shown"
	case Regression:
		return "REGRESSION:"
	case result.Missed:
		return "OBJECTIVE MISSED:"
	case Inconclusive:
		return "INCONCLUSIVE:"
	}
	return "SAFETY VIOLATED: performance is not compared:"
}

// tables adds three tables to p: timings, exact counts, and counts under load.
func (r *Report) tables(p *render.Page) {
	locked, loaded := countTable(), countTable()
	times := render.Table{Head: []string{"", "A", "B", "B/A", "interval", "confidence", "p", "detects", "verdict"},
		Left: map[int]bool{8: true}}
	for i := range r.Metrics {
		m := &r.Metrics[i]
		switch {
		case m.Tolerance == 0:
			times.Add(m.timeRow()...)
		case m.Stage == Lockstep:
			locked.Add(m.countRow()...)
		default:
			loaded.Add(m.countRow()...)
		}
	}
	p.Add("TIMES", "'detects' is the smallest regression that would be detected, with 80% power", times)
	p.Add("EXACT COUNTS", "per command, one command in flight, over all nodes", locked)
	p.Add("COUNTS UNDER LOAD", "per command; those that vary depend on timing here and do not gate", loaded)
}

func (m *Metric) timeRow() []string {
	name := m.Name
	if m.Gate {
		name += " (gate)"
	}
	interval, confidence, detects := "-", "-", "-"
	if m.Lo != nil {
		interval, confidence = stats.Estimate{Lo: *m.Lo, Hi: *m.Hi}.Range(stats.Verb("%.3f")),
			fmt.Sprintf("%.1f%%", 100*m.Confidence)
	}
	if m.Detectable != nil {
		detects = fmt.Sprintf("%.1f%%", 100**m.Detectable)
	}
	return []string{name, show(m.Name, m.A.Center), show(m.Name, m.B.Center), decimals(m.Ratio, 3), interval,
		confidence, decimals(m.P, 3), detects, m.Verdict}
}

func countTable() render.Table {
	return render.Table{Head: []string{"", "A", "range", "B", "range", "B/A", "tolerance", "verdict"},
		Left: map[int]bool{7: true}}
}

func (m *Metric) countRow() []string {
	return []string{
		m.Name, fmt.Sprintf("%.4g", m.A.Center), m.A.spread(), fmt.Sprintf("%.4g", m.B.Center), m.B.spread(),
		decimals(m.Ratio, 3), fmt.Sprintf("%.3g%%", 100*m.Tolerance), m.Verdict,
	}
}

func decimals(v *float64, digits int) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf("%.*f", digits, *v)
}

// sentence describes how much worse or better the metric is.
func (m *Metric) sentence(threshold float64) string {
	limit := m.limit(threshold)
	if m.Verdict == Better { // a wide threshold of its own only applies to a change for the worse
		limit = min(limit, cmp.Or(m.Tolerance, threshold))
	}
	if m.Exact {
		return fmt.Sprintf("%s per command %s: %s became %s, beyond the tolerance of %s",
			m.Name, m.where(), m.A.spread(), m.B.spread(), percent(limit))
	}
	why := "entirely beyond "
	if m.Verdict == Worse && m.bestCase() <= limit {
		why = "worse in every run, and typically far beyond "
	}
	return fmt.Sprintf("%s: B/A is %.3f, with %.1f%% confidence between %.3f and %.3f: %s",
		m.Name, *m.Ratio, 100*m.Confidence, *m.Lo, *m.Hi, why+percent(limit))
}
