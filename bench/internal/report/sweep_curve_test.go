package report

import (
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/experiment"
)

// TestLoadCurves checks that each system's line has its own points, at the throughput that it reached and not at the
// rate that it was offered, and that an overload without answers stays visible.
func TestLoadCurves(t *testing.T) {
	at := func(rate, system string, reached, p99 float64) experiment.Summary {
		return experiment.Summary{
			Settings: []experiment.Setting{{Name: "rate", Value: rate}, {Name: "system", Value: system}},
			Figures: map[string]experiment.Figure{
				opsColumn.key: experiment.NewFigure([]float64{reached}),
				p99Column.key: experiment.NewFigure([]float64{p99}),
			},
		}
	}
	violated := at("90000", "a", 0, 0)
	violated.Figures = nil
	c := loadCurves([]experiment.Summary{at("100", "a", 100, 1e6), at("100", "b", 100, 2e6),
		at("9000", "a", 9000, 3e6), at("9000", "b", 4000, noAnswer), violated}, "rate", p99Column)
	for i, want := range [][]point{{{100, 1e6}, {9000, 3e6}}, {{100, 2e6}, {4000, noAnswer}}} {
		if l := c.lines[i]; !slices.Equal(l.points, want) {
			t.Errorf("%s has the points %v, want %v", l.name, l.points, want)
		}
	}
	if !c.x.log || !c.y.log {
		t.Error("both axes must be logarithmic")
	}
	wantInOrder(t, c.file(), "no answer")
}

// TestOnlySweepsOfLoadHaveCurves checks that no line connects runs that had the same load.
func TestOnlySweepsOfLoadHaveCurves(t *testing.T) {
	for axis, want := range map[string]bool{"clients=1,8": true, "rate=100,200": true, "rate=100": false,
		"window=1,8": false} {
		page := experimentPage(t, sampleSweep(t, "nodes=3,5", axis))
		if got := strings.Contains(page, "against throughput"); got != want {
			t.Errorf("%s: the page has a curve: %v, want %v", axis, got, want)
		}
	}
}

// TestCurvesComeFirst checks that the curves precede the table in both formats, and that only an invalid point is crossed.
func TestCurvesComeFirst(t *testing.T) {
	sweep := sampleSweep(t, "nodes=3,5", "rate=100,200")
	wantInOrder(t, experimentPage(t, sweep), "<b>safety</b>", "p99 response time against throughput", "<b>results</b>")
	var page strings.Builder
	if _, err := SweepMarkdown(&page, sweep, "plots"); err != nil {
		t.Fatal(err)
	}
	wantInOrder(t, page.String(), "**safety**", "p99 response time against throughput", "**results**")

	all := sweep.Summarize()[:3] // the last one is invalid
	for want := range 2 {
		svg := loadCurves(all, "rate", p99Column).file()
		if strings.Count(svg, `class="error ink"`) != want || strings.Count(svg, "×") != want {
			t.Errorf("want %d crosses and their legend in %s", want, svg)
		}
		all[1].Reasons = []string{"the rate was not sustained"}
	}
}
