package report

import (
	"cmp"
	"fmt"
	"io"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/result"
)

// TrendHTML is like HTML, but for a trend. It plots each timing over the commits, with its noise band and its moves.
func TrendHTML(w io.Writer, t *comparison.Trend) error {
	own := t.Page()
	verdicts, rest := divide(own)
	p := page{Title: own.Name + ": " + own.Title}
	verdicts.Name, verdicts.Title = "", ""
	var drawn []plot
	for _, s := range t.Series {
		for i := range s.Tracks {
			drawn = append(drawn, trackChart(t.Commits, &s.Tracks[i]).plot(s.Name))
		}
	}
	p.Subtitle = "A dot is the median of a commit's runs. The shaded band is the noise, and a vertical line is a move."
	if err := p.addReport(verdicts, drawn, rest); err != nil {
		return err
	}
	return p.write(w)
}

func trackChart(commits []string, track *comparison.Track) *chart {
	c := &chart{title: track.Name + " (" + track.Better + " is better)", xLabel: "commit", x: evenAxis(commits...)}
	l := line{name: track.Name, thin: true}
	for _, p := range track.Points {
		l.points, l.errors = append(l.points, point{float64(p.Commit), p.Center}), append(l.errors, interval{p.Lo, p.Hi})
	}
	_, low, high := extent([]line{l}, false)
	for i, v := range track.Levels {
		from := float64(v.First) - 0.5
		l.levels = append(l.levels, level{from, float64(v.Last) + 0.5, v.Value, interval{v.Lo, v.Hi}})
		low, high = min(low, v.Lo), max(high, v.Hi)
		if i > 0 {
			c.bands = append(c.bands, band{from: from, to: from, open: true, color: verdictColor(v.Verdict),
				label: fmt.Sprintf("%s %+.1f%%", commits[v.First], 100*v.Change)})
		}
	}
	c.addLine(l)
	// The axis does not start at 0, because moves of a few percent would be invisible.
	room := cmp.Or(max(high-low, 0.1*high), 1)
	c.y = axis{unit: nanos, min: max(low-room/8, 0), max: high + room/8}
	if m, err := result.ParseMetric(track.Name); err == nil {
		c.y.unit = axisUnits[m.Unit]
	}
	return c
}
