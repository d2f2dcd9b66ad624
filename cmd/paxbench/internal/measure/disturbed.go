package measure

import (
	"slices"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// runVerdict returns the verdict that decides a run's exit code. With --allow-disturbed, a run that is invalid only
// because the machine disturbed it is judged as if it were valid. The saved record still marks it as invalid.
func (a *app) runVerdict(r *result.Result, o *outputConfig) string {
	if !o.allowDisturbed || r.Outcome() != result.Invalid || !r.Validity.Disturbed() {
		return r.Outcome()
	}
	a.Warnf("warning: the machine disturbed the run; %s", r.Validity.Affected())
	if !r.Met() {
		return result.Missed
	}
	return result.OK
}

// repeatVerdict is like runVerdict for the rounds of 'run --rounds'.
func (a *app) repeatVerdict(r *experiment.RepeatRecord, o *outputConfig) string {
	s := &r.Summary
	if !o.allowDisturbed || s.Outcome != result.Invalid || len(s.Reasons) > 0 {
		return s.Outcome
	}
	a.Warnf("warning: the machine disturbed %d of %d rounds; %s", s.Disturbed, s.Rounds, s.Affected)
	if slices.ContainsFunc(r.Runs, func(run *result.Result) bool { return !run.Met() }) {
		return result.Missed
	}
	return result.OK
}

// sweepVerdict is like runVerdict for the runs of a sweep.
func (a *app) sweepVerdict(r *experiment.SweepRecord, o *outputConfig) string {
	allowed := experiment.SweepRecord{Rows: slices.Clone(r.Rows)}
	for i, row := range r.Rows {
		if v := row.Why(); o.allowDisturbed && v.Disturbed() {
			a.Warnf("warning: the machine disturbed the run in %s; %s", row.File, v.Affected())
			allowed.Rows[i].Validity = result.Valid
		}
	}
	verdict, _ := allowed.Outcome()
	return verdict
}
