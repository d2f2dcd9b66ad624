package commands

import (
	"slices"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/render"
)

// A reportable is a run, a replay or an experiment.
type reportable interface{ Page() *render.Page }

// conclude writes the report, and returns an error that carries the exit code. With --allow-disturbed, a run that is
// invalid only because the machine disturbed it is judged as if it were valid. That holds for JUnit too, which must
// agree with the exit code. The saved record and the other formats still mark the run as invalid.
func (a *app) conclude(r reportable, o *outputConfig, stopped bool) error {
	judged := r
	if o.allowDisturbed {
		judged = a.tolerate(r)
	}
	if o.format == "junit" {
		r = judged
	}
	if run, ok := r.(*result.Result); ok && a.wantsOneScreen(o) {
		r = judgedPage{report.Screen(run, cli.Columns(a.Out), howToSeeAll(o)), run.Outcome()}
	}
	if err := writePage(a.Out, withDetails(r, o.format, o.verbose), o.format, o.noColor); err != nil {
		return err
	}
	switch r := judged.(type) {
	case *result.Result:
		return verdictCode(r.Outcome(), stopped)
	case *compare.Replay:
		return verdictCode(r.Again.Outcome(), stopped)
	}
	verdict, partial := judged.(experiment.Record).Outcome()
	return verdictCode(verdict, partial || stopped)
}

// tolerate returns a copy of r in which the disturbed runs are valid but keep their reasons, and warns of them.
func (a *app) tolerate(r reportable) reportable {
	switch r := r.(type) {
	case *result.Result:
		return a.tolerateRun(r)
	case *compare.Replay:
		c := *r
		c.Again = a.tolerateRun(r.Again)
		return &c
	case *experiment.FailoverRecord:
		c := *r
		c.Run = a.tolerateRun(r.Run)
		return &c
	case *experiment.RepeatRecord:
		c := *r
		if s := &c.Summary; s.Outcome == result.Invalid && len(s.Reasons) == 0 {
			a.Warnf("warning: the machine disturbed %d of %d rounds; %s", s.Disturbed, s.Rounds, s.Affected)
			s.Outcome, c.Runs = result.OK, nil
			for _, run := range r.Runs {
				if c.Runs = append(c.Runs, asValid(run)); !run.Met() {
					s.Outcome = result.Missed
				}
			}
		}
		return &c
	case *experiment.SweepRecord:
		c := *r
		c.Rows, c.Summaries = slices.Clone(r.Rows), nil // the summaries then follow from the rows
		for i, row := range r.Rows {
			if v := row.Why(); v.Disturbed() {
				a.Warnf("warning: the machine disturbed the run in %s; %s", row.File, v.Affected())
				c.Rows[i].Validity = result.Valid
			}
		}
		return &c
	}
	return r
}

func (a *app) tolerateRun(r *result.Result) *result.Result {
	if r.Outcome() != result.Invalid || !r.Validity.Disturbed() {
		return r
	}
	a.Warnf("warning: the machine disturbed the run; %s", r.Validity.Affected())
	return asValid(r)
}

func asValid(r *result.Result) *result.Result {
	c := *r
	c.Validity.Verdict = result.Valid
	return &c
}
