package compare

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// This file has the parts of the short report: what was compared, and one table.

// setup names the sides, the settings in which they differ, the cluster, the load and the machine.
func (r *Report) setup() []render.Line {
	lines := []render.Line{{Name: "A", Text: r.LabelA}, {Name: "B", Text: r.LabelB}}
	if len(r.RecordsA) > 0 && len(r.RecordsB) > 0 {
		a, b := r.RecordsA[0], r.RecordsB[0]
		var changes []string
		for _, d := range differingSettings(a, b) {
			changes = append(changes, fmt.Sprintf("%s %s → %s", strings.TrimPrefix(d[0], "extra."), d[1], d[2]))
		}
		lines = slices.Concat(lines,
			[]render.Line{{Name: "differs", Text: cmp.Or(strings.Join(changes, "; "), "no recorded setting")}},
			ofSides("cluster", a.Title(), b.Title()),
			ofSides("load", loadOf(a), loadOf(b)),
			ofSides("network", fact(a, "network"), fact(b, "network")),
			ofSides("machine", fact(a, "machine"), fact(b, "machine")))
	}
	return append(lines, render.Line{Name: "runs", Text: r.design()})
}

// ofSides returns one line for both sides, or one for each if their texts differ.
func ofSides(name, a, b string) []render.Line {
	lines := []render.Line{{Name: name, Text: a}}
	if a != b {
		lines = []render.Line{{Name: name, Text: "A: " + cmp.Or(a, "-")}, {Name: name, Text: "B: " + cmp.Or(b, "-")}}
	}
	return slices.DeleteFunc(lines, func(l render.Line) bool { return l.Text == "" })
}

func fact(r *result.Result, name string) string {
	for _, f := range r.Facts() {
		if f[0] == name {
			return f[1]
		}
	}
	return ""
}

// loadOf describes the load and the faults. It reads only the settings, because slices record nothing about the store.
func loadOf(r *result.Result) string {
	c := &r.Config
	operations := cmp.Or(c.Extra["workload"], fmt.Sprintf("values of %s bytes, %s reads", c.ValueSize, percent(c.Reads)))
	timed := *r
	timed.Timeout = int64(runner.TimeoutOf(r)) // otherwise an old record's load would look different from a new one's
	return strings.Join(append([]string{fact(&timed, "load"), operations}, c.Faults...), "; ")
}

// overview returns the table of the timings, and of the counts that changed.
func (r *Report) overview() render.Table {
	t := render.Table{Head: []string{"", "A", "B", "change", "interval", "threshold", "verdict"}, Left: map[int]bool{6: true}}
	for _, g := range r.Differences() {
		for _, d := range g.All {
			name, a, b := d.Name, show(d.Name, d.A.Center), show(d.Name, d.B.Center)
			if d.Tolerance > 0 {
				if d.Verdict == Same || d.Verdict == Info {
					continue
				}
				name += ", " + d.where()
				a, b = result.Number.Format(d.A.Center), result.Number.Format(d.B.Center)
			}
			threshold := "no gate"
			if d.Gate {
				threshold = percent(d.Limit)
			}
			t.Add(name, a, b, signed(d.Change), d.interval(), threshold, d.Verdict)
		}
	}
	return t
}

// where says in which runs a count was measured.
func (m *Metric) where() string {
	if m.Stage == Load {
		return "under load"
	}
	return "with one command in flight"
}

// briefReasons returns the reasons for the verdict. It only names the figures, because the overview has their numbers.
func (r *Report) briefReasons() []string {
	reasons := slices.Concat(r.Reasons, r.better())
	var names []string
	for _, m := range r.Metrics {
		if !m.Exact && (m.Ratio == nil || !m.isTimedGate()) {
			continue
		}
		if i := slices.Index(reasons, m.sentence(r.Threshold)); i >= 0 {
			reasons = slices.Delete(reasons, i, i+1)
			names = appendNew(names, m.Name)
		}
	}
	if names == nil {
		return reasons
	}
	direction := Worse
	if r.Verdict == OK {
		direction = Better
	}
	return append([]string{direction + " in " + strings.Join(names, ", ")}, reasons...)
}

// sayHowToAccept gives the remedy for exact counts that fail the comparison, which they do without being named.
// It includes the counts that rose but varied, because they may be exact the next time.
func (r *Report) sayHowToAccept(p *render.Page) {
	var entries []string
	failed := false
	for _, m := range r.Metrics {
		fails := m.Exact && m.Verdict == Worse
		rose := m.Verdict == Info && m.Better == lower && m.B.Lo > m.A.Hi*(1+m.limit(r.Threshold))
		if fails && m.Gate {
			failed = true
		}
		if fails || rose {
			entries = appendNew(entries, m.gateName()+"=any")
		}
	}
	if failed {
		p.Say("NOTE", "if the change of the counts is intended, accept it in --gate: %s", strings.Join(entries, ","))
	}
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}
