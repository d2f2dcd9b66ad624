package report

import (
	"fmt"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
)

// verdictColor returns red for a change for the worse, green for one for the better, and gray otherwise.
func verdictColor(verdict string) int {
	switch verdict {
	case comparison.Worse:
		return 6
	case comparison.Better:
		return 2
	}
	return 7
}

// differencePlots returns a chart of bars for each group of a comparison's metrics.
func differencePlots(r *comparison.Report) (all []plot) {
	for _, g := range r.Differences() {
		c := &rows{title: "B against A: " + g.Name, label: "change from A to B", unit: change, reach: g.Reach}
		for _, d := range g.All {
			c.rows = append(c.rows, row{label: d.Label, color: verdictColor(d.Verdict), value: d.Change, lo: d.From,
				hi: d.To, limit: d.Limit, text: d.String() + " " + d.Verdict})
		}
		note := "The line is the range over all runs, and the shaded area is the tolerance."
		if g.All[0].Tolerance == 0 {
			note = "The line is the confidence interval, and the shaded area is the threshold. " +
				"A gate fails if its whole interval lies beyond the threshold, on the worse side."
		}
		all = append(all, c.plot(note))
	}
	return all
}

// addComparison adds a test case for each metric and objective to s.
func addComparison(s *junitSuite, r *comparison.Report) {
	s.Properties = []junitValue{{"A", r.LabelA}, {"B", r.LabelB}}
	for _, g := range r.Differences() {
		for _, d := range g.All {
			words := fmt.Sprintf("%s: %s, threshold %.6g%%", d.Verdict, d, 100*d.Limit)
			c := junitCase{Name: g.Name + ": " + d.Name, Output: d.Bar(g.Reach) + " " + words}
			switch {
			case !d.Gate:
				c.Skipped = &junitMessage{Message: "not a gate; " + words}
			case d.Verdict == comparison.Worse:
				c.Failure = &junitMessage{words, c.Output}
			case d.Verdict == comparison.Few:
				c.Skipped = &junitMessage{Message: words}
			}
			s.Cases = append(s.Cases, c)
		}
	}
	for _, o := range r.Objectives {
		c := junitCase{Name: o.Text}
		if r.RunsB == 0 {
			c.Skipped = &junitMessage{Message: "not measured"}
		} else if !o.Met {
			c.Failure = &junitMessage{Message: fmt.Sprintf("missed: it holds in %d of %d runs of B", o.MetB, r.RunsB)}
		}
		s.Cases = append(s.Cases, c)
	}
	for i := range s.Cases {
		s.Cases[i].Class, s.Cases[i].Time = s.Name, "0"
	}
}
