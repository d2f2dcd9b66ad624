package report

import (
	"cmp"
	"math"
	"slices"

	"github.com/paxbench/paxbench/bench/internal/experiment"
)

// This file draws latency against throughput for a sweep that varies the load.

// loadSettings are the settings that set how much load a run offers. A curve follows the first one that varies.
var loadSettings = []string{"rate", "clients", "inflight"}

// curveColumns are the latencies that get a chart.
var curveColumns = []column{p50Column, p99Column}

// curvePlots returns nil unless the sweep varies the load.
func curvePlots(all []experiment.Summary) (drawn []plot) {
	i := slices.IndexFunc(loadSettings, func(name string) bool { return varies(all, name) })
	if i < 0 {
		return nil
	}
	for _, latency := range curveColumns {
		if c := loadCurves(all, loadSettings[i], latency); c != nil {
			drawn = append(drawn, c.plot("A line connects the values of --"+loadSettings[i]+" in the table's order. "+
				"Each point has the table's figures and intervals."))
		}
	}
	return drawn
}

// loadCurves draws a latency against the throughput on logarithmic axes. A line connects the combinations that differ
// only in the given setting. It returns nil if there is no point, or if the lines would have to share colors.
func loadCurves(all []experiment.Summary, setting string, latency column) *chart {
	const rateLabel = "acknowledged operations per second"
	layout := layoutAlong(all, setting)
	c := &chart{title: latency.head + " response time against throughput", xLabel: rateLabel}
	for color, name := range layout.lines {
		c.lines = append(c.lines, line{name: cmp.Or(name, latency.head), color: color})
	}
	low, high := math.Inf(1), 0.0
	for i, s := range all {
		x := s.Figures[opsColumn.key]
		y := s.Figures[latency.key]
		if x.Median <= 0 || y.Median <= 0 {
			continue
		}
		l := &c.lines[layout.places[i][1]]
		l.points = append(l.points, point{x.Median, y.Median})
		l.xErrors = append(l.xErrors, interval{x.Lo, x.Hi})
		l.errors = append(l.errors, interval{y.Lo, y.Hi})
		invalid := len(s.Reasons) > 0 || x.Disturbed+y.Disturbed > 0
		l.crossed = append(l.crossed, invalid)
		if invalid {
			c.xLabel = rateLabel + "; × marks an invalid or disturbed point"
		}
		low = min(low, cmp.Or(x.Lo, x.Median)) // a logarithmic axis has no 0
		high = max(high, x.Hi)
	}
	if high == 0 || len(c.lines) > colors {
		return nil
	}
	return c.overRate(true, low, high)
}
