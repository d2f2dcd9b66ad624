package report

import (
	"errors"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Experiment is an experiment's record together with the name that identifies it in a report.
type Experiment struct {
	Name   string
	Record experiment.Record
}

// ExperimentsHTML is like HTML, but for experiments. It shows each experiment's verdicts, then its plots, and then its
// tables and notes. It also shows the underlying run if the record holds exactly one.
func ExperimentsHTML(w io.Writer, all []Experiment) error {
	p := page{Title: fmt.Sprintf("%d reports", len(all))}
	var names []string
	var runs []Run
	for _, e := range all {
		own := e.Record.Page()
		verdicts, rest := divide(own)
		drawn := experimentPlots(e.Record)
		var cells *grid
		var curves []plot
		switch r := e.Record.(type) {
		case *comparison.Report:
			verdicts.Setup, rest.Setup = rest.Setup, nil // the plots mean nothing without knowing the sides
			for _, part := range own.Parts {
				verdicts.Add("", "", part.Table)
			}
			rest.Parts = slices.DeleteFunc(r.Details().Parts,
				func(p render.Part) bool { return p.Name == comparison.DifferencesPart })
		case *experiment.SweepRecord:
			leadWithResults(r, verdicts, rest)
			cells = gridOf(r)
			curves = curvePlots(r.Summarize())
		case *experiment.FailoverRecord:
			if len(all) == 1 {
				p.Figures = outageFigures(r)
			}
		}
		if len(all) == 1 {
			p.Title, verdicts.Name, verdicts.Title = strings.TrimSuffix(own.Name+": "+own.Title, ": "), "", ""
		} else {
			rest.Name, rest.Title = e.Name, own.Title
			for i := range drawn {
				drawn[i].Title = e.Name + ": " + drawn[i].Title
			}
		}
		if curves != nil {
			if err := p.leadWith(takeVerdicts(verdicts), curves); err != nil {
				return err
			}
		}
		if err := p.addReport(verdicts, drawn, rest); err != nil {
			return err
		}
		if cells != nil {
			p.Sections = append(p.Sections, cells.html())
		}
		if _, r := curveAndRun(e.Record); r != nil {
			runs = append(runs, Run{e.Name, r})
		}
		names = append(names, e.Name)
	}
	p.Subtitle = strings.Join(names, " · ")
	if err := p.add(runs); err != nil {
		return err
	}
	return p.write(w)
}

// takeVerdicts moves the heading and the verdicts of a page to a new one.
func takeVerdicts(from *render.Page) *render.Page {
	top := &render.Page{Name: from.Name, Title: from.Title, Lines: from.Lines}
	*from = render.Page{Setup: from.Setup, Parts: from.Parts}
	return top
}

// leadWith adds verdicts and plots above all further sections.
func (p *page) leadWith(verdicts *render.Page, drawn []plot) error {
	err := section(&p.Sections, verdicts)
	for _, one := range drawn {
		var b strings.Builder
		err = errors.Join(err, pageTemplate.ExecuteTemplate(&b, "plot", one))
		p.Sections = append(p.Sections, template.HTML(b.String())) //nolint:gosec // escaped by the template
	}
	return err
}

// addReport adds verdicts, plots and tables to their places on the page.
func (p *page) addReport(verdicts *render.Page, drawn []plot, rest *render.Page) error {
	var d details
	err := errors.Join(section(&p.Sections, verdicts), section(&d.Tables, rest))
	p.Plots, p.Details = append(p.Plots, drawn...), append(p.Details, d)
	p.said = append(p.said, verdicts.Lines...)
	return err
}

// experimentPlots returns the plots that answer an experiment's question.
func experimentPlots(r experiment.Record) []plot {
	switch r := r.(type) {
	case *comparison.Report:
		return append(overlayPlots(r), differencePlots(r)...)
	case *experiment.FailoverRecord:
		return outagePlots(r)
	case *experiment.SweepRecord:
		return sweepPlots(r.Summarize())
	case *experiment.RepeatRecord:
		return roundPlots(r)
	case *systems.Record:
		return systemsPlots(r)
	}
	curve, _ := curveAndRun(r)
	if c := curveChart(curve); c != nil {
		return []plot{c.plot("Each point is the run with the median p99 at that rate. " +
			"Response time starts when an operation was due, and service time when it was sent.")}
	}
	return nil
}

// curveChart returns a chart of latency against throughput, or nil if there is nothing to draw.
func curveChart(points []*experiment.SearchPoint) *chart {
	c := &chart{title: "Latency at a rate", xLabel: "acknowledged operations per second"}
	low, high := 0.0, 0.0
	lines := []line{{name: "p50"}, {name: "p99", color: 1}, {name: "service p99", color: 2, dash: true}}
	for _, p := range points {
		m := p.Middle()
		if m.OpsPerSec <= 0 {
			continue
		}
		if low == 0 || m.OpsPerSec < low {
			low = m.OpsPerSec
		}
		high = max(high, m.OpsPerSec)
		for i, y := range []int64{m.Response.P50, m.Response.P99, m.Service.P99} {
			if y > 0 {
				lines[i].points = append(lines[i].points, point{m.OpsPerSec, float64(y)})
			}
		}
	}
	for _, l := range lines {
		c.addLine(l)
	}
	return c.overRate(true, low, high)
}

// curveAndRun returns the latency curve and the single run of a record. Each is nil if the record has none.
func curveAndRun(r experiment.Record) ([]*experiment.SearchPoint, *result.Result) {
	if search, ok := r.(*experiment.SearchRecord); ok {
		return search.Curve, nil
	}
	return nil, experiment.RunOf(r)
}
