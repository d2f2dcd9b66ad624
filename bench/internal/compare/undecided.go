package compare

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
)

// This file says what a comparison could not decide. Passing a gate does not show that B is as good as A.

// worstCase returns the largest regression that the metric's interval allows, as a share. m must have an interval.
func (m *Metric) worstCase() float64 {
	if m.Better == higher {
		return 1 - *m.Lo
	}
	return *m.Hi - 1
}

// bestCase is like worstCase for the smallest regression.
func (m *Metric) bestCase() float64 {
	if m.Better == higher {
		return 1 - *m.Hi
	}
	return *m.Lo - 1
}

const recordAgain = "record both under the same conditions"

func (m *Metric) isTimedGate() bool { return m.Gate && m.Lo != nil && m.Hi != nil }

// noteUndecided lists the gates that neither show a regression nor rule one out.
func (r *Report) noteUndecided() {
	for _, m := range r.Metrics {
		if m.isTimedGate() && m.Verdict == Unclear && m.worstCase() > m.limit(r.Threshold) {
			r.Undecided = append(r.Undecided, fmt.Sprintf("%s may be up to %.0f%% worse", m.Name, 100*m.worstCase()))
		}
	}
}

// noteUnchecked notes what the audit of each side could not check.
func (r *Report) noteUnchecked(s Sets) {
	for i, runs := range [][]*result.Result{s.A, s.B} {
		if len(runs) > 0 && len(runs[0].Safety.NotChecked) > 0 {
			r.Notes = append(r.Notes, fmt.Sprintf("not checked for %c: %s", 'A'+i, strings.Join(runs[0].Safety.NotChecked, "; ")))
		}
	}
}

// mixesPrograms reports whether one side's program logged real commands, and the other's only placeholders.
func (s *Sets) mixesPrograms() bool {
	if len(s.A) == 0 || len(s.B) == 0 {
		return false
	}
	a, b := s.A[0].Safety.CommandsFrom, s.B[0].Safety.CommandsFrom
	return a != "" && b != "" && a != b
}

const mixedPrograms = "the sides did different work: one program is of an older release, and makes its commands inside " +
	"Apply; build both with this version of the module"

// refuse keeps the figures of sides that are not comparable from deciding anything.
func (r *Report) refuse(why string) {
	for i := range r.Metrics {
		r.Metrics[i].Gate = false
	}
	r.Verdict = Inconclusive
	r.Cause = result.BySetup
	r.Reasons = []string{why}
	r.Undecided = nil
}

// disturbed counts the pairs that the machine disturbed, or the runs if they are not paired.
func (s *Sets) disturbed() tally {
	if !s.Paired {
		return disturbedIn(slices.Concat(s.A, s.B), figures()...)
	}
	t := tally{runs: len(s.A)}
	for i := range s.A {
		if pair := disturbedIn([]*result.Result{s.A[i], s.B[i]}, figures()...); pair.bad > 0 {
			t.bad++
			t.why = pair.why
		}
	}
	return t
}

// disturbedIn counts the runs in which the machine disturbed any of the figures.
func disturbedIn(runs []*result.Result, figures ...result.Metric) tally {
	t := tally{runs: len(runs)}
	for _, r := range runs {
		if j := r.Validity.Judge(figures...); j.Disturbed {
			t.bad++
			t.why = j.Why.Text
		}
	}
	return t
}

// moreDisturbed reports whether the machine disturbed a figure significantly more often on this side than on the other. The
// machine can then explain that the side is worse. Paired runs share their conditions.
func (s *Sets) moreDisturbed(side int, m result.Metric) bool {
	runs := attempts{s.A, s.B}
	return !s.Paired && significant(disturbedIn(runs[1-side], m), disturbedIn(runs[side], m))
}

// widened stretches an interval by the share of disturbed pairs, to at most twice its width. On a quiet machine, the
// threshold absorbs most chance results. Under heavy noise it absorbs none, and six pairs that happen to agree on one of
// three gates would fail one build in twenty. The stretch is at most a factor of 2, so that a build that is far slower in
// every pair fails however much the pairs differ.
func (s *Sets) widened(e stats.Estimate) stats.Estimate {
	if t := s.disturbed(); t.bad > 0 && e.Finite() {
		margin := min((e.Hi-e.Lo)/2*float64(t.bad)/float64(t.runs), math.Ln2)
		e.Lo -= margin
		e.Hi += margin
	}
	return e
}

// weighDisturbance notes the disturbed pairs. If the verdict OK depends on them, it stands only if the first timed gate
// rules out a regression of the size detect. That is the throughput or p50 by default. CPU time would miss an added wait.
func (r *Report) weighDisturbance(s Sets, detect float64) {
	t := s.disturbed()
	if t.bad == 0 || r.Verdict == Violated {
		return
	}
	unit, quiet := "pairs", t.runs-t.bad
	if !s.Paired {
		unit = "runs"
		quiet /= 2
	}
	r.Notes = append(r.Notes, fmt.Sprintf("the machine disturbed %d of %d %s, which widen the intervals; last reason: %s",
		t.bad, t.runs, unit, t.why))
	for _, m := range r.Metrics {
		of := metricNamed(m.Name)
		mayHide := s.moreDisturbed(0, of)
		mayCause := s.moreDisturbed(1, of) && m.Verdict == Unclear
		unproved := mayHide || mayCause
		blameless := r.Verdict == OK || r.Cause == result.ByMachine
		switch {
		case !m.isTimedGate() || !unproved:
		case blameless && m.bestCase() > m.limit(r.Threshold):
			r.Verdict = Inconclusive
			r.Cause = result.BySetup // the records are at fault, and repeating the comparison cannot help
			r.reason("%s is worse, but the machine disturbed B far more often than A; %s", m.Name, recordAgain)
		case r.Verdict == OK:
			r.Verdict = Inconclusive
			r.Cause = result.ByMachine
			r.reason("the machine disturbed one side far more often, which can cause or hide a change of %s; %s",
				m.Name, recordAgain)
		}
	}
	if r.Verdict != OK || quiet >= RunsMin {
		return
	}
	first := slices.IndexFunc(r.Metrics, func(m Metric) bool { return m.isTimedGate() })
	decided := first < 0 || r.Metrics[first].worstCase() <= max(detect, r.Metrics[first].limit(r.Threshold))
	if r.Undecided != nil && !decided {
		r.Verdict = Inconclusive
		r.Cause = result.ByMachine
		r.reason("the machine was too noisy to decide: %s", strings.Join(r.Undecided, ", "))
	}
}
