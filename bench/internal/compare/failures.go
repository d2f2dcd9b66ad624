package compare

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
)

// This file judges what the timings cannot show: runs that failed the load, failed operations, and objectives. Leaving
// such runs out as noise would let the worst regressions pass.

// significance is the one-sided error rate that corresponds to the two-sided confidence.
const significance = (1 - confidence) / 2

// crashError means that a side's process did not start, or ended without a result.
type crashError struct{ error }

func (e crashError) Unwrap() error { return e.error }

// attempts holds all complete runs of each side, including the invalid ones.
type attempts [2][]*result.Result

// A tally counts the runs of one side in which something went wrong.
type tally struct {
	runs, bad int
	certain   int    // bad runs that a disturbed machine cannot explain
	why       string // describes the last bad run
}

// significant reports whether B goes wrong more often than A, beyond what chance explains.
func significant(a, b tally) bool {
	return stats.MoreOften(a.bad, a.runs, b.bad, b.runs) <= significance
}

// failedLoad counts the runs in which each side failed the load. A failure on a busy machine counts only if the other
// side faced the same conditions.
func (all attempts) failedLoad(paired bool) (t [2]tally) {
	s := Sets{A: all[0], B: all[1], Paired: paired}
	for side, runs := range all {
		moreDisturbed := s.moreDisturbed(side, rate)
		for _, r := range runs {
			j := r.Judge(rate)
			if j.Cause == result.BySystem && j.Disturbed && moreDisturbed {
				continue
			}
			t[side].runs++
			if j.Cause == result.BySystem {
				t[side].bad++
				t[side].why = j.Why.Text
				if !j.Disturbed {
					t[side].certain++
				}
			}
		}
	}
	return t
}

// failedOps describes how B has more failed or unknown operations than A. It returns "" if it does not.
func (all attempts) failedOps(threshold float64) string {
	var t [2]tally
	var shares [2][]float64
	var bad, total [2]uint64
	for side, runs := range all {
		for _, r := range runs {
			n := uint64(r.Unanswered("response"))
			bad[side], total[side] = bad[side]+n, total[side]+n+r.Throughput.Ops
			shares[side] = append(shares[side], float64(n)/float64(max(n+r.Throughput.Ops, 1)))
			t[side].runs++
			if n > 0 {
				t[side].bad++
			}
		}
	}
	share := func(side int) float64 { return float64(bad[side]) / float64(max(total[side], 1)) }
	more := stats.Unpaired(shares[0], shares[1], confidence).Lo > threshold*share(0)
	if share(1) <= share(0) || !more && !significant(t[0], t[1]) {
		return ""
	}
	return fmt.Sprintf("operations that failed, have an unknown outcome or were not sent: %.3g%% of B's, in %d of %d runs; "+
		"%.3g%% of A's, in %d of %d runs", 100*share(1), t[1].bad, t[1].runs, 100*share(0), t[0].bad, t[0].runs)
}

// conclude completes the verdict that Evaluate reached from the usable runs in s.
func (r *Report) conclude(s Sets, all attempts, o Options) {
	if r.Verdict == Violated {
		return
	}
	if why := runner.TimeoutConflict(slices.Concat(all[0], all[1])); why != "" {
		r.refuse(why)
		r.checkObjectives(s, o.SLOs) // they judge B alone
		return
	}
	gates := o.gates(all[0])
	t := all.failedLoad(s.Paired)
	counts := fmt.Sprintf("B failed the load in %d of %d runs, and A in %d of %d", t[1].bad, t[1].runs, t[0].bad,
		t[0].runs)
	if significant(t[0], t[1]) {
		r.fail(Regression, counts+": "+t[1].why)
	} else if t[1].certain > t[0].bad {
		r.Undecided = append(r.Undecided, counts+", which may be chance")
	}
	if why := all.failedOps(o.Threshold); why != "" {
		r.fail(Regression, why)
	}
	r.checkObjectives(s, o.SLOs)
	for _, m := range figures(gates...) {
		r.Notes = slices.Concat(r.Notes, unansweredNote(m, s.A, "A's"), unansweredNote(m, s.B, "B's"))
	}
	for _, gate := range gates {
		compared := slices.ContainsFunc(r.Metrics, func(m Metric) bool { return m.Name == gate && m.Tolerance == 0 })
		short := cutShort(metricNamed(gate), s.B)
		switch {
		case r.Verdict != OK:
		case 2*short > len(s.B): // a lower bound can prove a regression, but cannot rule one out
			r.Verdict = Inconclusive
			r.Cause = result.BySetup
			r.reason("%s is only a lower bound in %d of B's %d runs, because operations got no answer, or the fault or "+
				"the run ended first; use a longer --fault and --duration, or another --gate", gate, short, len(s.B))
		case compared:
		case gate == "cpu": // another system may report no CPU time
			r.Notes = append(r.Notes, fmt.Sprintf("%s is not compared, because some runs did not measure it", gate))
		default:
			r.Verdict = Inconclusive
			r.Cause = result.BySetup
			r.reason("some runs did not measure the gate %s, or had too few operations for it", gate)
		}
	}
	if r.Verdict == OK && !slices.ContainsFunc(r.Metrics, func(m Metric) bool { return m.Gate && m.Tolerance == 0 }) &&
		len(gates) > 0 {
		r.Verdict = Inconclusive
		r.reason("the runs measured none of the gates (%s); choose others with --gate", strings.Join(gates, ", "))
	}
	if r.Verdict == Inconclusive && r.Cause == "" {
		r.explain(all, t, counts)
	}
}

// fail adds a reason for the verdict Regression or Missed. Regression takes precedence.
func (r *Report) fail(verdict, why string) {
	if r.Verdict == Inconclusive {
		r.Reasons = nil // more runs are no longer the remedy
		r.Cause = ""
	}
	if r.Verdict != Regression {
		r.Verdict = verdict
	}
	r.Reasons = append(r.Reasons, why)
}

// explain sets the cause of an inconclusive comparison. If runs were invalid, it says why.
func (r *Report) explain(all attempts, t [2]tally, counts string) {
	var disturbed, unfit []string
	for _, run := range slices.Concat(all[0], all[1]) {
		switch v, j := &run.Validity, run.Judge(); {
		case j.Cause == "":
		case j.Disturbed:
			disturbed = append(disturbed, strings.Join(v.Reasons, "; "))
		default:
			unfit = append(unfit, strings.Join(v.Reasons, "; "))
		}
	}
	var why string
	switch {
	case t[0].certain+t[1].certain > 0:
		r.Cause, why = result.BySystem, counts+": "+cmp.Or(t[1].why, t[0].why)
	case t[1].runs < len(all[1]):
		r.Cause = result.BySetup
		why = "B failed the load, but the machine disturbed it far more often than A; " + recordAgain
	case len(unfit) > len(disturbed):
		r.Cause, why = result.BySetup, fmt.Sprintf("%d runs were invalid: %s", len(unfit), unfit[0])
	case len(disturbed) > 0 && min(len(all[0]), len(all[1])) >= RunsMin: // fewer runs decide nothing on any machine
		r.Cause, why = result.ByMachine, fmt.Sprintf("the machine disturbed %d runs: %s", len(disturbed), disturbed[0])
	default:
		r.Cause = result.BySetup
		return
	}
	if min(r.RunsA, r.RunsB) == 0 {
		r.Reasons = nil // more rounds would not help
		r.reason("%d and %d usable runs, so no timings can be compared", r.RunsA, r.RunsB)
	}
	r.Reasons = append(r.Reasons, why)
}

// Objective says how many usable runs of each side met an objective.
type Objective struct {
	Text string `json:"slo"`
	MetA int    `json:"runs_met_a"`
	MetB int    `json:"runs_met_b"`
	// Met is true if more than half of B's runs met the objective. A is only shown for comparison, so that a change
	// that repairs a missed objective passes.
	Met bool `json:"met"`
	// Undecided is true if B missed the objective only on a disturbed machine, and not significantly more often than A.
	Undecided bool `json:"undecided,omitempty"`
}

// misses counts the runs that missed an objective. A miss is certain unless the machine disturbed that figure.
func misses(runs []*result.Result, slo result.SLO) tally {
	t := tally{runs: len(runs)}
	for _, run := range runs {
		checked := *run // Check overwrites the run's own objectives
		if checked.Check([]result.SLO{slo}) {
			continue
		}
		t.bad++
		t.why = checked.SLOs[0].Shown()
		if !run.Excuses(checked.SLOs[0]) {
			t.certain++
		}
	}
	return t
}

func (r *Report) checkObjectives(s Sets, slos []result.SLO) {
	for _, slo := range slos {
		a, b := misses(s.A, slo), misses(s.B, slo)
		o := Objective{Text: slo.Text, MetA: a.runs - a.bad, MetB: b.runs - b.bad, Met: 2*b.bad < b.runs}
		why := fmt.Sprintf("B missed %s in %d of %d runs; the last of them measured %s", slo.Text, b.bad, b.runs, b.why)
		switch {
		case o.Met || b.runs == 0:
		case b.certain >= max(o.MetB, 1) || significant(a, b):
			r.fail(result.Missed, why)
		default:
			o.Undecided = true
			if r.Verdict == OK {
				r.Verdict = Inconclusive
				r.reason("%s", why)
			}
		}
		r.Objectives = append(r.Objectives, o)
	}
}
