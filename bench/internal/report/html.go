package report

import (
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

//go:embed page.tmpl
var pageText string

//go:embed page.css
var pageStyle string

//go:embed page.js
var pageScript string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// page is the data for the HTML template.
type page struct {
	Title, Subtitle string
	Style           template.CSS
	Script          template.JS
	Sections        []template.HTML // verdicts and differing settings, shown above the plots
	Figures         []figure        // set only if the report shows a single run
	Plots           []plot
	Details         []details

	said []render.Line // the verdicts of the experiments
}

// details holds the tables and notes of a run or an experiment, and a run's collapsible list of settings.
type details struct {
	Tables   []template.HTML
	Settings template.HTML
}

// figure is a headline number, shown in large print.
type figure struct{ Name, Value, Unit, Note string }

type plot struct {
	Title, Note string
	Wide        bool // the plot takes up a full row
	SVG         template.HTML
	Legend      []legendEntry

	file func() string // returns the plot as a standalone SVG file
}

type legendEntry struct {
	Name  string
	Line  int
	Color int
	Dash  bool
}

// HTML writes a self-contained page that shows the runs, overlaid if there are several. The styles, script and plots
// are inline, and the page's content security policy forbids all network access.
func HTML(w io.Writer, runs []Run) error {
	if len(runs) == 0 {
		return fmt.Errorf("report: no results")
	}
	var p page
	if err := p.add(runs); err != nil {
		return err
	}
	return p.write(w)
}

// add adds runs to the page: their verdicts, the settings that differ, the plots and each run's tables.
func (p *page) add(runs []Run) error {
	if len(runs) == 0 {
		return nil
	}
	shown := make([]Run, len(runs))
	names := make([]string, len(runs))
	results := make([]*result.Result, len(runs))
	for i, run := range runs {
		shown[i], names[i], results[i] = Run{run.Name, run.Result.Shown()}, run.Name, run.Result
		verdict, tables := divide(run.Result.Page())
		verdict.Lines = slices.DeleteFunc(verdict.Lines, func(l render.Line) bool { // the page has its own headline figures
			return l.Name == "RATE" || l.Name == "LATENCY" || l.Name == "OUTAGE"
		})
		verdict.Name, verdict.Title = run.Name, ""
		if len(runs) > 1 {
			tables.Name, tables.Title = run.Name, run.Result.Title()
			if run.Result.Outcome() == result.OK { // the summary table says so, and the figures come sooner
				tables.Lines, verdict = slices.Concat(verdict.Lines, tables.Lines), &render.Page{}
			}
		}
		settings := render.Table{Left: map[int]bool{1: true}}
		for _, f := range result.Fields(run.Result.Circumstances()) {
			settings.Add(f.Name, f.String())
		}
		d := details{Settings: template.HTML(settings.HTML())} //nolint:gosec // escaped by table
		if len(runs) == 1 && !slices.ContainsFunc(verdict.Lines, p.lacks) {
			verdict = &render.Page{} // the run's experiment has already shown these verdicts
		}
		if err := errors.Join(section(&p.Sections, verdict), section(&d.Tables, tables)); err != nil {
			return err
		}
		p.Details = append(p.Details, d)
	}
	first := shown[0].Result
	title, subtitle := strconv.Itoa(len(runs))+" results", strings.Join(names, " · ")
	if len(runs) == 1 {
		title = first.Title()
		subtitle = strings.Join([]string{runs[0].Name, first.Started.UTC().Format("2006-01-02 15:04 UTC"),
			first.Facts()[0][1]}, " · ")
		if p.Figures == nil {
			p.Figures = keyFigures(first)
		}
	} else {
		both := &render.Page{Name: "Results"}
		both.Add("", "", compare(shown))
		if why := runner.TimeoutConflict(results); why != "" {
			both.Say("TIMEOUT", "%s", why)
		}
		differ := render.Table{Head: append([]string{"setting"}, names...), Rows: result.Differences(results...)}
		both.Add("DIFFERENCES", "", differ)
		if err := section(&p.Sections, both); err != nil {
			return err
		}
	}
	if p.Title == "" {
		p.Title, p.Subtitle = title, subtitle
	}
	p.Plots = append(p.Plots, plots(shown)...)
	return nil
}

func (p *page) lacks(l render.Line) bool { return !slices.Contains(p.said, l) }

// divide splits a report into the verdicts, which go above the figures and plots, and the rest, which goes below.
func divide(p *render.Page) (verdicts, rest *render.Page) {
	lines, notes := p.Split()
	return &render.Page{Name: p.Name, Title: p.Title, Lines: lines}, &render.Page{Setup: p.Setup, Parts: p.Parts,
		Lines: notes}
}

// section renders p as HTML and appends it to *to, unless p is empty.
func section(to *[]template.HTML, p *render.Page) error {
	if p.Name == "" && len(p.Lines)+len(p.Setup)+len(p.Parts) == 0 {
		return nil
	}
	var b strings.Builder
	err := p.HTML(&b)
	*to = append(*to, template.HTML(b.String())) //nolint:gosec // escaped by HTML
	return err
}

func (p *page) write(w io.Writer) error {
	alone := true // whether the plot would be the first in its row
	for i := range p.Plots {
		if alone && (i+1 == len(p.Plots) || p.Plots[i+1].Wide) {
			p.Plots[i].Wide = true
		}
		alone = !alone || p.Plots[i].Wide
	}
	p.Style = template.CSS(styles()) //nolint:gosec // our own constants
	p.Script = template.JS(pageScript)
	var b strings.Builder
	if err := pageTemplate.Execute(&b, p); err != nil {
		return fmt.Errorf("report: html: %w", err)
	}
	return write(w, b.String())
}

// styles returns the page's style sheet. The theme follows the reader's system unless the theme button overrides it.
// Printed pages always use the light theme.
func styles() string {
	return palette(":root", false) + "@media screen and (prefers-color-scheme:dark){" + palette(":root", true) + "}\n" +
		`@media screen{` + palette(`:root[data-theme="dark"]`, true) + palette(`:root[data-theme="light"]`,
		false) + "}\n" + chartStyle() + narrowStyle("@container") + cellStyle + pageStyle
}

// keyFigures returns the headline numbers of a run, or nil if the run violated safety.
func keyFigures(r *result.Result) []figure {
	if r.Voided {
		return nil
	}
	p, l := &r.Throughput, r.Ranked("response")
	all := []figure{
		{"throughput", result.Count(p.OpsPerSec), "ops/s",
			fmt.Sprintf("%s failed, %s unknown", result.Count(float64(p.Failed)), result.Count(float64(p.Unknown)))},
		duration("p50", l.P50), duration("p99", l.P99), duration("p99.9", l.P999), duration("max", l.Max),
	}
	if l.Count == 0 {
		all = all[:1] // without samples, the percentiles would read 0
	}
	if p.LongestGap > 0 {
		gap := duration("longest gap", p.LongestGap)
		gap.Note = "without an acknowledgement"
		all = append(all, gap)
	}
	return all
}

func duration(name string, d int64) figure {
	if d == result.NoAnswer {
		return figure{name, result.Duration(d), "", "response"}
	}
	value, unit, _ := strings.Cut(result.Duration(d), " ")
	return figure{name, value, unit, "response"}
}

// plot returns the chart with its legend, for use in the template.
func (c *chart) plot(note string) plot {
	p := plot{Title: c.title, Note: note, SVG: template.HTML(c.svg()), file: c.file} //nolint:gosec // escaped by svg
	for i, l := range c.lines {
		p.Legend = append(p.Legend, legendEntry{l.name, i, l.color % colors, l.dash})
	}
	return p
}

// plot returns the chart for use in the template.
func (r *rows) plot(note string) plot {
	return plot{Title: r.title, Note: note, SVG: template.HTML(r.svg()), file: r.file} //nolint:gosec // escaped by svg
}

// plots returns every chart for which the runs have data.
func plots(runs []Run) (all []plot) {
	for _, c := range []struct {
		*chart
		note string
	}{
		{percentiles(runs), "response times; the axis stretches towards 100%"},
		{throughput(runs), "acknowledged operations per second"},
		{latencies(runs), "operations are grouped by when they ended, not by when they were due"},
		{backlog(runs), "a growing queue means that the cluster is not keeping up"},
		{memory(runs), "includes garbage; a gap means that the node did not answer"},
	} {
		if c.chart == nil {
			continue
		}
		all = append(all, c.plot(c.note))
	}
	if s := breakdown(runs); s.rows != nil {
		p := s.plot("the stages add up, in the order in which a write goes through them")
		for i, stage := range s.rows[0].stack {
			p.Legend = append(p.Legend, legendEntry{stage.Name, i, i, false})
		}
		all = slices.Insert(all, min(len(all), 3), p)
	}
	return all
}

// compare returns a summary table with one row per run.
func compare(runs []Run) render.Table {
	columns := slices.DeleteFunc(result.Metrics(), func(m result.Metric) bool {
		return !slices.ContainsFunc(runs, func(run Run) bool { return isOverview(m, run.Result) })
	})
	t := render.Table{Head: []string{"run"}, Left: map[int]bool{}}
	for _, m := range columns {
		t.Head = append(t.Head, m.Label)
	}
	for _, verdict := range verdictColumns {
		t.Left[len(t.Head)] = true
		t.Head = append(t.Head, verdict)
	}
	for _, run := range runs {
		r, met, objectives := run.Result.Shown(), 0, "-"
		for _, o := range r.SLOs {
			if o.Met {
				met++
			}
			objectives = fmt.Sprintf("%d of %d met", met, len(r.SLOs))
		}
		t.Add(slices.Concat([]string{run.Name}, cellsOf(r, columns),
			[]string{r.Safety.Short(), r.Validity.Verdict, objectives})...)
	}
	return t
}

var verdictColumns = []string{"safety", "measurement", "objectives"}

// isOverview reports whether the run r needs a column for m in the table that compares runs.
func isOverview(m result.Metric, r *result.Result) bool {
	always := []string{"throughput", "p50", "p90", "p99", "p99.9", "max", "cpu", "fsyncs", "messages"}
	v, _ := m.Of(r)
	return slices.Contains(always, m.Name) || v > 0 && m.Table == result.Metrics()[0].Table
}

func cellsOf(r *result.Result, columns []result.Metric) (cells []string) {
	for _, m := range columns {
		if v, ok := m.Of(r); ok {
			cells = append(cells, experiment.NewFigure([]float64{v}).Format(m.Key))
		} else {
			cells = append(cells, "-")
		}
	}
	return cells
}
