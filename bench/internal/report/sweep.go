package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// plotted returns the figure of a combination. It reports false if there is none, or if it is an unfinished time.
func plotted(f result.Metric, s *experiment.Summary) (experiment.Figure, bool) {
	v, ok := s.Figures[f.Key]
	if experiment.Unfinished(v.Hi) {
		v.Hi = math.Inf(1)
	}
	return v, ok && v.Median > 0 && !experiment.Unfinished(v.Median)
}

var problems = [][2]string{{result.Violated, "SAFETY VIOLATED"}, {experiment.Failed, "failed"},
	{result.Invalid, "invalid"}, {result.Missed, "OBJECTIVE MISSED"}}

// problemOf returns a combination's verdict, or "" if it is ok or merely disturbed.
func problemOf(s *experiment.Summary) string {
	for _, p := range problems {
		if s.Outcome == p[0] && (s.Outcome != result.Invalid || len(s.Reasons) > 0) {
			return p[1]
		}
	}
	return ""
}

// leadWithResults moves a sweep's setup and main table above its plots. It also names the combinations that have a
// problem, because a plot does not show that.
func leadWithResults(r *experiment.SweepRecord, head, rest *render.Page) {
	n := min(len(rest.Parts), 1)
	head.Setup = rest.Setup
	rest.Setup = nil
	head.Parts = rest.Parts[:n]
	rest.Parts = rest.Parts[n:]
	names := map[string][]string{}
	for _, s := range r.Summarize() {
		names[problemOf(&s)] = append(names[problemOf(&s)], s.Name())
	}
	for _, p := range problems {
		if names[p[1]] != nil {
			head.Say("VERDICT", "%s: %s", p[1], strings.Join(names[p[1]], "; "))
		}
	}
}

// sweepPlots returns a plot of each figure over one setting, with one line for each combination of
// the other settings. If such a chart would be too crowded, it has one bar for each combination instead.
func sweepPlots(all []experiment.Summary) (drawn []plot) {
	layout := layoutOf(all)
	for _, f := range result.Metrics() {
		level, disturbed, measured := 1.0, false, false
		for i := range all {
			if v, ok := plotted(f, &all[i]); ok {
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
		case !measured || f.Title == "":
		case layout.fits():
			drawn = append(drawn, layout.chart(all, f).plot(note))
		default:
			drawn = append(drawn, sweepRows(all, f).plot(note))
		}
	}
	return drawn
}

// A sweepLayout assigns each combination a place on the x axis and a line.
type sweepLayout struct {
	setting       string   // the setting on the x axis
	values, lines []string // its values, and the combinations of the other settings
	places        [][2]int // the indexes into values and lines, for each combination
}

func layoutOf(all []experiment.Summary) sweepLayout { return layoutAlong(all, settingAcross(all)) }

func layoutAlong(all []experiment.Summary, setting string) (g sweepLayout) {
	g.setting = setting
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

// settingAcross returns the setting for the x axis: the cluster size if it varies, or else the first setting that does.
// The fault comes last.
func settingAcross(all []experiment.Summary) (name string) {
	if len(all) == 0 {
		return ""
	}
	for _, first := range all[0].Settings {
		preferred := name == "" || name == "fault" || first.Name == "nodes"
		if preferred && varies(all, first.Name) {
			name = first.Name
		}
	}
	return name
}

// varies reports whether the combinations differ in a setting.
func varies(all []experiment.Summary, setting string) bool {
	return len(layoutAlong(all, setting).values) > 1
}

func settingIndex(s experiment.Summary, name string) int {
	return slices.IndexFunc(s.Settings, func(s experiment.Setting) bool { return s.Name == name })
}

// fits reports whether each line has its own color, and each value has room for its label.
func (g *sweepLayout) fits() bool {
	const width = plotRight - 90
	return len(g.values) > 1 && len(g.lines) <= colors && !slices.ContainsFunc(g.values, func(v string) bool {
		return v == "" || textWidth(v)+8 > width/float64(len(g.values))
	})
}

func (g *sweepLayout) chart(all []experiment.Summary, f result.Metric) *chart {
	c := &chart{title: f.Title + " by " + g.setting, xLabel: g.setting, x: evenAxis(g.values...)}
	for k, name := range g.lines {
		c.lines = append(c.lines, line{name: cmp.Or(name, f.Title), color: k})
	}
	for i, place := range g.places {
		// The lines are shifted against each other, so that their error bars do not overlap.
		l, shift := &c.lines[place[1]], 0.05*(float64(place[1])-float64(len(g.lines)-1)/2)
		p := point{float64(place[0]) + shift, math.NaN()}
		v, ok := plotted(f, &all[i])
		unanswered := f.IsPercentile() && experiment.Unfinished(v.Median)
		if ok || unanswered {
			p.y = v.Median
		}
		l.points, l.errors = append(l.points, p), append(l.errors, interval{v.Lo, v.Hi})
	}
	_, low, high := extent(c.lines, true)
	c.y = fit(axisUnits[f.Unit], high > logRatio*low, low, high)
	return c
}

// logRatio is the ratio between the largest and the smallest value above which a sweep's axis is logarithmic.
const logRatio = 20

func sweepRows(all []experiment.Summary, f result.Metric) *rows {
	r := &rows{title: f.Title, unit: axisUnits[f.Unit]}
	low, high := math.Inf(1), 0.0
	for i := range all {
		w := row{label: all[i].Name(), text: all[i].Cell(f.Key), faint: len(all[i].Reasons) > 0}
		if v, ok := plotted(f, &all[i]); ok {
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
