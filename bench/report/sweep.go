package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// A sweepFigure is a figure that the page of a sweep plots.
type sweepFigure struct {
	key, title string
	unit       unit
}

var sweepFigures = []sweepFigure{
	{experiment.FigureOps, "Throughput", perSecond}, {experiment.FigureP50, "p50 response time", nanos},
	{experiment.FigureP99, "p99 response time", nanos}, {experiment.FigureCPU, "CPU time per operation", nanos},
	{experiment.FigureOutage, "Outage after a fault", nanos},
	{experiment.FigureUnavailable, "First new write after a fault", nanos},
}

// of returns the figure of a combination. It reports false if there is none, or if it is an unfinished time.
func (f sweepFigure) of(s *experiment.Summary) (experiment.Figure, bool) {
	v, ok := s.Figures[f.key]
	if experiment.Unfinished(v.Hi) {
		v.Hi = math.Inf(1)
	}
	return v, ok && v.Median > 0 && !experiment.Unfinished(v.Median)
}

// sayOutcomes names the combinations whose outcome is not ok, because a plot does not show that.
func sayOutcomes(p *table.Page, all []experiment.Summary) {
	for _, o := range [][2]string{{result.Violated, "SAFETY VIOLATED"}, {experiment.Failed, "failed"},
		{result.Invalid, "invalid"}, {result.Missed, "OBJECTIVE MISSED"}} {
		var names []string
		for i := range all {
			if s := &all[i]; s.Outcome == o[0] && (s.Outcome != result.Invalid || len(s.Reasons) > 0) {
				names = append(names, s.Name())
			}
		}
		if names != nil {
			p.Say("VERDICT", "%s: %s", o[1], strings.Join(names, "; "))
		}
	}
}

// sweepPlots returns a plot of each figure over the first setting that varies, with one line for each combination of
// the other settings. If such a chart would be too crowded, it has one bar for each combination instead.
func sweepPlots(all []experiment.Summary) (drawn []plot) {
	grid := sweepGridOf(all)
	for _, f := range sweepFigures {
		level, disturbed, measured := 1.0, false, false
		for i := range all {
			if v, ok := f.of(&all[i]); ok {
				level, disturbed, measured = min(level, v.Confidence), disturbed || v.Disturbed > 0, true
			}
		}
		note := "Medians over the rounds, with their intervals at " + experiment.FormatConfidence(level) + " confidence."
		if level == 0 {
			note = "A single run has no interval, so a difference may be noise."
		}
		if disturbed {
			note += " The machine disturbed some of these runs."
		}
		switch {
		case !measured:
		case grid.fits():
			drawn = append(drawn, grid.chart(all, f).plot(note))
		default:
			drawn = append(drawn, sweepRows(all, f).plot(note))
		}
	}
	return drawn
}

// A sweepGrid assigns each combination a place on the x axis and a line.
type sweepGrid struct {
	setting       string   // the setting on the x axis
	values, lines []string // its values, and the combinations of the other settings
	places        [][2]int // the indexes into values and lines, for each combination
}

func sweepGridOf(all []experiment.Summary) (g sweepGrid) {
	for _, s := range all {
		for _, setting := range s.Settings {
			earlier := g.setting == "" || settingIndex(s, setting.Name) < settingIndex(s, g.setting)
			if earlier && !slices.Contains(all[0].Settings, setting) {
				g.setting = setting.Name
			}
		}
	}
	index := func(list *[]string, s string) int {
		if !slices.Contains(*list, s) {
			*list = append(*list, s)
		}
		return slices.Index(*list, s)
	}
	for _, s := range all {
		value := ""
		if i := settingIndex(s, g.setting); i >= 0 {
			value, s.Settings = s.Settings[i].Value, slices.Delete(slices.Clone(s.Settings), i, i+1)
		}
		g.places = append(g.places, [2]int{index(&g.values, value), index(&g.lines, s.Name())})
	}
	return g
}

func settingIndex(s experiment.Summary, name string) int {
	return slices.IndexFunc(s.Settings, func(s experiment.Setting) bool { return s.Name == name })
}

// fits reports whether each line has its own color, and each value has room for its label.
func (g *sweepGrid) fits() bool {
	const width = plotRight - 90
	return len(g.values) > 1 && len(g.lines) <= colors && !slices.ContainsFunc(g.values, func(v string) bool {
		return v == "" || textWidth(v)+8 > width/float64(len(g.values))
	})
}

func (g *sweepGrid) chart(all []experiment.Summary, f sweepFigure) *chart {
	c := &chart{title: f.title + " by " + g.setting, xLabel: g.setting, x: evenAxis(g.values...)}
	for k, name := range g.lines {
		c.lines = append(c.lines, line{name: cmp.Or(name, f.title), color: k})
	}
	for i, place := range g.places {
		// The lines are shifted against each other, so that their error bars do not overlap.
		l, shift := &c.lines[place[1]], 0.05*(float64(place[1])-float64(len(g.lines)-1)/2)
		p := point{float64(place[0]) + shift, math.NaN()}
		v, ok := f.of(&all[i])
		if ok {
			p.y = v.Median
		}
		l.points, l.errors = append(l.points, p), append(l.errors, interval{v.Lo, v.Hi})
	}
	_, low, high := extent(c.lines, true)
	c.y = fit(f.unit, high > logRatio*low, low, high)
	return c
}

// logRatio is the ratio between the largest and the smallest value above which a sweep's axis is logarithmic.
const logRatio = 20

func sweepRows(all []experiment.Summary, f sweepFigure) *rows {
	r := &rows{title: f.title, unit: f.unit}
	low, high := math.Inf(1), 0.0
	for i := range all {
		w := row{label: all[i].Name(), text: all[i].Cell(f.key), faint: len(all[i].Reasons) > 0}
		if v, ok := f.of(&all[i]); ok {
			w.value, w.lo, w.hi = v.Median, v.Lo, v.Hi
			low, high = min(low, v.Median), max(high, v.Median)
		}
		r.rows = append(r.rows, w)
	}
	r.log = high > logRatio*low
	return r
}

// roundPlots overlays the rounds of a repeated run.
func roundPlots(r *experiment.RepeatRecord) []plot {
	var runs []Run
	for i, run := range r.Runs {
		if run.Violates() {
			return nil
		}
		runs = append(runs, Run{fmt.Sprint("round ", i+1), run})
	}
	var drawn []plot
	for _, c := range []*chart{throughput(runs), percentiles(runs)} {
		if c != nil {
			drawn = append(drawn, c.plot(""))
		}
	}
	return drawn
}
