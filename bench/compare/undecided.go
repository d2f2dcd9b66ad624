package compare

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/stats"
)

// This file says what a comparison could not decide. Passing a gate does not show that B is as good as A.

// worstCase returns the largest regression that the metric's interval allows, as a share. m must have an interval.
func (m *Metric) worstCase() float64 {
	if m.Better == higher {
		return 1 - *m.Lo
	}
	return *m.Hi - 1
}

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

// refuseMix keeps the figures of such sides from deciding anything.
func (r *Report) refuseMix() {
	for i := range r.Metrics {
		r.Metrics[i].Gate = false
	}
	r.Verdict, r.Cause = Inconclusive, result.BySetup
	r.reason("the sides did different work: one program is of an older release, and makes its commands inside Apply; " +
		"build both with this version of the module")
}

// disturbed returns the number of pairs that the machine disturbed, and the last reason.
func (s *Sets) disturbed() (n int, why string) {
	for i := range s.A {
		if reasons := slices.Concat(s.A[i].Validity.Reasons, s.B[i].Validity.Reasons); len(reasons) > 0 {
			n++
			why = reasons[0]
		}
	}
	return n, why
}

// widened stretches an interval by the share of disturbed pairs, to at most twice its width. On a quiet machine, the
// threshold absorbs most chance results. Under heavy noise it absorbs none, and six pairs that happen to agree on one of
// three gates would fail one build in twenty. The stretch is at most a factor of 2, so that a build that is far slower in
// every pair fails however much the pairs differ.
func (s *Sets) widened(e stats.Estimate) stats.Estimate {
	if n, _ := s.disturbed(); n > 0 && e.Finite() {
		margin := min((e.Hi-e.Lo)/2*float64(n)/float64(len(s.A)), math.Ln2)
		e.Lo -= margin
		e.Hi += margin
	}
	return e
}

// weighDisturbance notes the disturbed pairs. If the verdict OK depends on them, it stands only if the first timed gate
// rules out a regression of the size detect. That is the throughput or p50 by default. CPU time would miss an added wait.
func (r *Report) weighDisturbance(s Sets, detect float64) {
	disturbed, why := s.disturbed()
	if disturbed == 0 {
		return
	}
	r.Notes = append(r.Notes, fmt.Sprintf("the machine disturbed %d of %d pairs, which widen the intervals; last reason: %s",
		disturbed, len(s.A), why))
	first := slices.IndexFunc(r.Metrics, func(m Metric) bool { return m.isTimedGate() })
	decided := first < 0 || r.Metrics[first].worstCase() <= max(detect, r.Metrics[first].limit(r.Threshold))
	if r.Verdict == OK && len(s.A)-disturbed < RunsMin && r.Undecided != nil && !decided {
		r.Verdict, r.Cause = Inconclusive, result.ByMachine
		r.reason("the machine was too noisy to decide: %s", strings.Join(r.Undecided, ", "))
	}
}
