package compare

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/internal/render"
)

// Difference is the relative change of one metric from A to B, for drawing. For example, 0.1 means that B is 10% higher.
type Difference struct {
	*Metric
	Label  string
	Change float64
	// From and To are the confidence interval of a timing, or the extremes of a count over all runs. They are equal
	// if there is no interval.
	From, To float64
	Limit    float64 // the threshold of a timing, or the tolerance of a count
}

// DifferenceGroup holds differences that are drawn on one axis, from -Reach to Reach.
type DifferenceGroup struct {
	Name  string
	Reach float64
	All   []Difference
}

// Differences returns the differences of the timings, of the counts with one command in flight, and of the counts under
// load. It omits empty groups.
func (r *Report) Differences() []DifferenceGroup {
	groups := []DifferenceGroup{{Name: "timings"}, {Name: "counts with one command in flight"},
		{Name: "counts under load"}}
	for i := range r.Metrics {
		m := &r.Metrics[i]
		if m.Ratio == nil {
			continue
		}
		d, g := Difference{Metric: m, Label: m.Name, Change: *m.Ratio - 1, Limit: m.limit(r.Threshold)}, &groups[2]
		d.From, d.To = d.Change, d.Change
		switch {
		case m.Tolerance == 0:
			g = &groups[0]
		case m.Stage == Lockstep:
			g = &groups[1]
		}
		if m.Lo != nil && m.Hi != nil {
			d.From, d.To = *m.Lo-1, *m.Hi-1
		} else if m.Tolerance > 0 && m.A.Lo > 0 && m.A.Hi > 0 {
			d.From, d.To = m.B.Lo/m.A.Hi-1, m.B.Hi/m.A.Lo-1
		}
		if m.Gate {
			d.Label += " (gate)"
		}
		g.All = append(g.All, d)
	}
	for i := range groups {
		groups[i].Reach = reach(groups[i].All)
	}
	return slices.DeleteFunc(groups, func(g DifferenceGroup) bool { return g.All == nil })
}

// reach returns a round extent for an axis that shows every change and threshold. One very wide interval is cut off,
// because it would make all other bars too small to read.
func reach(all []Difference) float64 {
	needed, wanted := 0.01, 0.0
	for _, d := range all {
		needed, wanted = max(needed, 1.25*d.Limit, math.Abs(d.Change)), max(wanted, -d.From, d.To)
	}
	v := max(needed, min(wanted, 4*needed))
	decade := math.Pow(10, math.Floor(math.Log10(v)))
	for _, step := range []float64{1, 1.5, 2, 3, 5} {
		if step*decade >= v {
			return step * decade
		}
	}
	return 10 * decade
}

// String returns the change with its interval, as in "+9.8% (+7.1% to +12.0%)".
func (d Difference) String() string {
	if interval := d.interval(); interval != "-" {
		return signed(d.Change) + " (" + interval + ")"
	}
	return signed(d.Change)
}

func (d Difference) interval() string {
	if signed(d.From) == signed(d.To) {
		return "-"
	}
	return stats.Estimate{Lo: d.From, Hi: d.To}.Range(signed)
}

// signed formats a relative change as a percentage with a sign.
func signed(change float64) string {
	if math.Abs(change) < 0.0005 {
		return "0.0%"
	}
	return fmt.Sprintf("%+.1f%%", 100*change)
}

// barCells is the number of characters on each side of a bar's zero.
const barCells = 15

// Bar draws the difference with characters, on an axis from -reach to reach.
func (d Difference) Bar(reach float64) string {
	cells := []rune(strings.Repeat("·", 2*barCells+1))
	at := func(v float64) int { return min(max(barCells+int(math.Round(barCells*v/reach)), 0), 2*barCells) }
	fill := func(from, to int, r rune) {
		for i := min(from, to); i <= max(from, to); i++ {
			cells[i] = r
		}
	}
	mark := func(i int, alone, crossed rune) {
		if cells[i] == '━' {
			alone = crossed
		}
		cells[i] = alone
	}
	fill(barCells, at(d.Change), '░')
	fill(at(d.From), at(d.To), '━')
	if limit := max(at(d.Limit)-barCells, 1); d.Limit > 0 {
		mark(barCells-limit, '┊', '┿')
		mark(barCells+limit, '┊', '┿')
	}
	mark(barCells, '┃', '╋')
	if d.From < -reach {
		cells[0] = '◄'
	}
	if d.To > reach {
		cells[2*barCells] = '►'
	}
	cells[at(d.Change)] = '●'
	return string(cells)
}

// DifferencesPart is the name of the sections of a Report's Details that draw the differences with characters.
const DifferencesPart = "B AGAINST A"

// bars adds a table of bars to p for each group of differences.
func (r *Report) bars(p *render.Page) {
	for i, g := range r.Differences() {
		t := render.Table{Head: []string{"", "change", "interval", "threshold", "", "verdict"},
			Left: map[int]bool{4: true, 5: true}, Drawn: map[int]bool{4: true}}
		end := strings.TrimSuffix(fmt.Sprintf("%.1f", 100*g.Reach), ".0") + "%"
		t.Head[4] = fmt.Sprintf("%-*s0%*s", barCells, "-"+end, barCells, "+"+end)
		t.Head[4] = strings.ReplaceAll(t.Head[4], " ", "·") // Markdown would collapse the spaces
		for _, d := range g.All {
			t.Add(d.Label, signed(d.Change), d.interval(), percent(d.Limit), d.Bar(g.Reach), d.Verdict)
		}
		if i == 0 {
			g.Name += "; ● change, ━ interval, ┊ threshold"
		}
		p.Add(DifferencesPart, g.Name, t)
	}
}
