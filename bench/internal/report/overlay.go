package report

import (
	"fmt"
	"html/template"
	"math"
	"strings"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// This file lays the histograms of a comparison's sides over each other.

// unansweredAt is the position of the bars of the unanswered operations, counted in bins.
const unansweredAt = bins + 5

// overlayPlots returns the plot of both histograms, or nil if a side has none.
func overlayPlots(r *comparison.Report) []plot {
	var sides []phase
	for i, runs := range [][]*result.Result{r.RecordsA, r.RecordsB} {
		var parts []result.Histogram
		var unanswered int64
		for _, run := range runs {
			if run.Histograms == nil {
				return nil
			}
			parts = append(parts, run.Histograms.Response)
			unanswered += run.Unanswered("response")
		}
		side := newPhase(string(rune('A'+i)), i, pool(parts), unanswered)
		if side.ranked.Count == 0 {
			return nil
		}
		sides = append(sides, side)
	}
	p := plot{Title: "Response times of A and B",
		Note: "Each histogram pools all runs of its side. The vertical scale is a square root, so that the tail shows."}
	body, height := drawOverlay(sides)
	p.SVG = template.HTML(fmt.Sprintf( //nolint:gosec // escaped by drawText
		`<svg class="chart" viewBox="0 0 %g %s" role="img" aria-label="%s">%s</svg>`,
		chartWidth, num(height), render.EscapeHTML(p.Title), body))
	for i, s := range sides {
		name := fmt.Sprintf("%s: p50 %s, p99 %s", s.name, result.Duration(s.ranked.P50), result.Duration(s.ranked.P99))
		if s.unanswered > 0 {
			name += ", " + result.Percent(s.unansweredShare()) + " unanswered"
		}
		p.Legend = append(p.Legend, legendEntry{Name: name, Line: i, Color: s.color})
	}
	return []plot{p}
}

// drawOverlay returns the SVG elements of the histograms, and their height.
func drawOverlay(sides []phase) (string, float64) {
	var g grid
	g.fitAxes([]*cell{{phases: sides}})
	c := overlayAxes(&g)
	frame, height := c.body()
	var b strings.Builder
	b.WriteString(frame)
	for i, s := range sides {
		drawSteps(&b, c, s.color, 0, g.shares(s))
		if s.unanswered > 0 {
			drawSteps(&b, c, s.color, unansweredAt-1+i, []float64{s.unansweredShare()})
		}
	}
	if g.unanswered {
		drawText(&b, "name", "end", plotRight, c.top+lineHeight, "no answer")
	}
	return b.String(), height
}

// overlayAxes returns an empty chart whose x is the number of a bin, and whose y is the square root of a share.
func overlayAxes(g *grid) *chart {
	c := &chart{xLabel: "share of the operations by response time", x: axis{max: bins}, y: axis{max: 1.15 * math.Sqrt(g.tallest)}}
	if g.unanswered {
		c.x.max = unansweredAt + 5
	}
	for _, t := range g.latency.ticks(6) {
		c.x.marks = append(c.x.marks, tick{bins * g.latency.at(t.value), t.label})
	}
	for _, percent := range []float64{0, 0.1, 1, 5, 10, 25, 50, 100} {
		if y := math.Sqrt(percent / 100); y <= c.y.max {
			c.y.marks = append(c.y.marks, tick{y, fmt.Sprintf("%g%%", percent)})
		}
	}
	return c
}

// drawSteps draws adjacent bars, beginning at a bin, as one translucent shape with an outline.
func drawSteps(b *strings.Builder, c *chart, color, first int, shares []float64) {
	d := fmt.Sprintf("M%s %g", num(c.px(float64(first))), plotBottom)
	for i, share := range shares {
		y := plotBottom
		if share > 0 {
			y = min(c.py(math.Sqrt(share)), plotBottom-2) // a single slow operation stays visible
		}
		d += fmt.Sprintf("V%sH%s", num(y), num(c.px(float64(first+i+1))))
	}
	fmt.Fprintf(b, `<g class="s%d"><path class="noise" d="%sV%g"/><path class="line thin" d="%[2]sV%[3]g"/></g>`,
		color, d, plotBottom)
}
