package report

import (
	"fmt"
	"math"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
)

// These are the dimensions of a cell, in viewBox units.
const (
	cellWidth   = 260.0
	cellFont    = 12.5
	cellLeft    = 40.0 // leaves room for the labels of the rate
	cellRight   = cellWidth - 4
	labelHeight = 17.0
	barsHeight  = 28.0
	rateHeight  = 60.0

	unansweredWidth = 48.0 // for the bar of the unanswered operations, and their share
)

var cellStyle = fmt.Sprintf("svg text.small{font-size:%gpx}\n", cellFont)

// draw returns the SVG elements of a cell, and their height.
func (g *grid) draw(c *cell) (string, float64) {
	var b strings.Builder
	if c.runs == nil {
		drawText(&b, "small", "start", 4, labelHeight, "no run to show")
		return b.String(), 2 * labelHeight
	}
	y := g.drawHistograms(&b, c) + 2*labelHeight
	g.drawRate(&b, c.runs, y)
	return b.String(), y + rateHeight + labelHeight + 4
}

// drawHistograms draws the phases of a cell above their axis, and returns the y of that axis.
func (g *grid) drawHistograms(b *strings.Builder, c *cell) float64 {
	bars := barsHeight
	if g.strips == 1 {
		bars *= 2
	}
	y := 0.0
	for _, p := range c.phases {
		g.drawHistogram(b, p, y, bars)
		y += labelHeight + bars
	}
	drawCellTicks(b, g.latency, 4, g.barsRight(), y)
	return y
}

// barsRight returns the x at which the axis of the histograms ends.
func (g *grid) barsRight() float64 {
	if g.unanswered {
		return cellRight - unansweredWidth
	}
	return cellRight
}

func (g *grid) drawHistogram(b *strings.Builder, p phase, top, height float64) {
	const left = 4
	right := g.barsRight()
	binWidth := (right - left) / bins
	tall := func(share float64) float64 {
		return max(height*math.Sqrt(share/g.tallest), 1.5) // a single slow operation stays visible
	}
	figures := "none recorded"
	if p.ranked.Count > 0 {
		figures = "p50 " + result.Duration(p.ranked.P50) + ", p99 " + result.Duration(p.ranked.P99)
	}
	drawText(b, "small name", "start", left, top+labelHeight-3, p.name)
	drawText(b, "small", "end", cellRight, top+labelHeight-3, figures)
	bottom := top + labelHeight + height
	for _, t := range g.latency.ticks(4) {
		if t.label != "" {
			fmt.Fprintf(b, `<path class="grid" d="M%s %gv-%g"/>`, num(cellX(g.latency, left, right, t.value)), bottom, height)
		}
	}
	fmt.Fprintf(b, `<path class="grid" d="M%d %gH%g"/><path class="bar s%d" d="`, left, bottom, right, p.color)
	for i, share := range g.shares(p) {
		if share > 0 {
			fmt.Fprintf(b, "M%s %gv-%sh%sV%gz", num(left+float64(i)*binWidth), bottom, num(tall(share)), num(binWidth-0.7),
				bottom)
		}
	}
	b.WriteString(`"/>`)
	if share := p.unansweredShare(); share > 0 {
		fmt.Fprintf(b, `<path class="bar band" d="M%g %gv-%sh-7V%gz"><title>no answer: %s operations</title></path>`,
			cellRight, bottom, num(tall(share)), bottom, result.Count(float64(p.unanswered)))
		short := strings.NewReplacer("under ", "<", "over ", ">").Replace(result.Percent(share))
		drawText(b, "small", "end", cellRight-9, bottom-2, short)
	}
}

func (g *grid) drawRate(b *strings.Builder, runs []*result.Result, top float64) {
	bottom := top + rateHeight
	x := func(v float64) float64 { return cellX(g.time, cellLeft, cellRight, v) }
	y := func(v float64) float64 { return bottom - rateHeight*g.rate.at(v) }
	for _, v := range []float64{0, g.rate.max / 2, g.rate.max} {
		fmt.Fprintf(b, `<path class="grid" d="M%g %sH%g"/>`, cellLeft, num(y(v)), cellRight)
		drawText(b, "small", "end", cellLeft-2, y(v)+3, perSecond.short(v))
	}
	for _, f := range runs[0].Faults {
		from, to := x(float64(f.At)), x(float64(f.Healed))
		if f.Healed == result.Never {
			to = cellRight
		}
		fmt.Fprintf(b, `<g class="band"><rect x="%s" y="%g" width="%s" height="%g"/></g>`, num(from), top,
			num(max(to-from, 1)), rateHeight)
	}
	peak := 0.0
	for _, run := range runs {
		b.WriteString(`<path class="line thin s0" d="`)
		for i, p := range rates(run) {
			peak = max(peak, p.y)
			if i == 0 {
				fmt.Fprintf(b, "M%s %s", num(x(p.x)), num(y(p.y)))
			} else {
				fmt.Fprintf(b, "V%sH%s", num(y(p.y)), num(x(p.x)))
			}
		}
		b.WriteString(`"/>`)
	}
	drawText(b, "small name", "start", cellLeft+4, top-4, "ops/s")
	if peak > g.rate.max {
		drawText(b, "small", "end", cellRight, top-4, "peaks at "+perSecond.short(peak))
	}
	drawCellTicks(b, g.time, cellLeft, cellRight, bottom)
}

func cellX(a axis, left, right, v float64) float64 { return left + a.at(v)*(right-left) }

// drawCellTicks draws a horizontal axis at y, with the labels that have room.
func drawCellTicks(b *strings.Builder, a axis, left, right, y float64) {
	fmt.Fprintf(b, `<path class="axis" d="M%g %gH%g"/>`, left, y, right)
	free := 0.0
	for _, t := range a.ticks(5) {
		x, half := cellX(a, left, right, t.value), textWidth(t.label)*cellFont/fontSize/2
		center := min(max(x, half), cellWidth-half)
		if t.label != "" && center-half >= free {
			fmt.Fprintf(b, `<path class="axis" d="M%s %gv3"/>`, num(x), y)
			drawText(b, "small", "middle", center, y+labelHeight-2, t.label)
			free = center + half + 4
		}
	}
}
