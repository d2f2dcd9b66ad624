package report

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// row is one row of a rows chart. It is drawn as a bar up to value.
type row struct {
	label   string
	heading string // written above the row
	color   int
	open    bool // the value is only a lower bound, so it has no dot
	group   bool // the row starts a group and has a gap above it
	faint   bool // the row is dimmed because its run is invalid
	value   float64
	lo, hi  float64             // the error bar, which is drawn if lo < hi
	limit   float64             // if positive, a threshold is marked at this distance on both sides of 0
	stack   []result.WriteStage // if set, the bar is divided into these parts
	text    string              // shown at the right; if empty, the row's values are shown
}

// rows is a chart of horizontal rows.
type rows struct {
	title string
	label string // axis label
	unit  unit
	log   bool
	rows  []row
	upTo  float64 // if positive, the axis goes at least this far, and covers the start of error bars without an end
	reach float64 // if positive, the axis goes from -reach to reach
}

const (
	rowGap  = 10.0 // space above a group of rows
	rowsTop = 8.0
	barsMin = 270.0 // if less than this width remains beside the texts, they go above the bars
)

func (r *rows) axis() axis {
	if r.reach > 0 {
		return axis{unit: r.unit, min: -r.reach, max: r.reach}
	}
	low, high := math.Inf(1), r.upTo
	for _, x := range r.rows {
		if x.value > 0 {
			low, high = min(low, x.value), max(high, x.value)
			if x.lo < x.hi && x.lo > 0 && !math.IsInf(x.hi, 0) {
				low, high = min(low, x.lo), max(high, x.hi)
			}
			if x.lo > 0 && r.upTo > 0 {
				low = min(low, x.lo)
			}
		}
	}
	return fit(r.unit, r.log, low, high)
}

// svg returns the chart for embedding in the HTML page.
func (r *rows) svg() string {
	body, height := r.body()
	return fmt.Sprintf(`<svg class="chart" viewBox="0 0 %g %s" role="img" aria-label="%s">%s</svg>`,
		chartWidth, num(height), render.EscapeHTML(r.title), body)
}

// body returns the chart's SVG elements and their height.
func (r *rows) body() (string, float64) {
	var labels, texts float64
	for i := range r.rows {
		labels, texts = max(labels, textWidth(r.rows[i].label)), max(texts, textWidth(r.valueText(&r.rows[i])))
	}
	left, right := margin+labels+8, chartWidth-margin-texts-8
	stacked := right-left < barsMin
	if stacked {
		left, right = margin, chartWidth-2*margin
	}
	a := r.axis()
	x := func(v float64) float64 { return left + a.at(v)*(right-left) }
	var drawn strings.Builder
	y := rowsTop
	for i := range r.rows {
		w := &r.rows[i]
		if w.group && i > 0 {
			y += rowGap
		}
		if w.heading != "" {
			y += lineHeight
			drawText(&drawn, "name", "start", margin, y-2, w.heading)
		}
		class := "s" + strconv.Itoa(w.color%colors)
		if w.faint {
			class += " faint"
		}
		fmt.Fprintf(&drawn, `<g class="%s">`, class)
		height := min(max(200/float64(len(r.rows)), 24), 38)
		if stacked {
			y, height = drawHeading(&drawn, y, w.label, r.valueText(w)), 26
		} else {
			drawText(&drawn, "name", "end", left-8, y+height/2+5, w.label)
			drawText(&drawn, "value", "start", right+8, y+height/2+5, r.valueText(w))
		}
		if w.stack == nil {
			drawBar(&drawn, w, a, x, y+height/2)
		}
		drawStack(&drawn, w.stack, x, y+height/2)
		drawn.WriteString("</g>")
		y += height
	}
	var b strings.Builder
	drawTicks(&b, a.ticks(5), x, rowsTop, y)
	b.WriteString(drawn.String())
	height := drawCaption(&b, y+tickHeight, r.label)
	return b.String(), height
}

// drawHeading writes a row's label at the left and its value at the right, on separate lines if one is too short. It
// returns the y at which they end.
func drawHeading(b *strings.Builder, y float64, label, value string) float64 {
	const width = chartWidth - 2*margin
	room := 0.0
	for _, l := range wrap(label, width) {
		y, room = y+lineHeight, width-textWidth(l)-8
		drawText(b, "name", "start", margin, y-2, l)
	}
	for i, l := range wrap(value, width) {
		if i > 0 || textWidth(l) > room {
			y += lineHeight
		}
		drawText(b, "value", "end", chartWidth-margin, y-2, l)
	}
	return y
}

// drawBar draws a row's value, error bar and threshold. The value is a dot on a log axis, where a bar's length would
// mean nothing.
func drawBar(b *strings.Builder, w *row, a axis, x func(float64) float64, mid float64) {
	if w.limit > 0 {
		from, to := x(-w.limit), x(w.limit)
		fmt.Fprintf(b, `<rect class="within" x="%s" y="%s" width="%s" height="22"/>`+
			`<path class="limit" d="M%s %sv22M%s %sv22"/>`, num(from), num(mid-11), num(to-from), num(from), num(mid-11),
			num(to), num(mid-11))
	}
	zero, at := x(0), x(w.value)
	if !a.log {
		fmt.Fprintf(b, `<rect class="bar" x="%s" y="%s" width="%s" height="16" rx="2"/>`, num(min(zero, at)),
			num(mid-8), num(max(math.Abs(at-zero), 1)))
	}
	if w.lo < w.hi {
		// An arrowhead replaces the cap at an end that lies beyond the axis.
		from, to := "m0 -5v10m0 -5", "m0 -5v10"
		if w.lo < a.min*(1-1e-9) && !a.log {
			from = "m6 -5l-6 5l6 5m-6 -5"
		}
		if w.hi > a.max*(1+1e-9) {
			to = "m-6 -5l6 5l-6 5"
		}
		fmt.Fprintf(b, `<path class="error ink" d="M%s %s%sH%s%s"/>`, num(x(w.lo)), num(mid), from, num(x(w.hi)), to)
	}
	if a.log && w.value > 0 && !w.open {
		fmt.Fprintf(b, `<circle class="dot" cx="%s" cy="%s" r="4.5"/>`, num(at), num(mid))
	}
}

// valueText returns the text shown at the right of a row.
func (r *rows) valueText(w *row) string {
	return cmp.Or(w.text, r.unit.short(w.value))
}

// drawStack draws the stages side by side.
func drawStack(b *strings.Builder, stages []result.WriteStage, x func(float64) float64, mid float64) {
	sum := 0.0
	for i, s := range stages {
		from := x(sum)
		sum += float64(*s.Nanos)
		fmt.Fprintf(b, `<rect class="bar s%d" x="%s" y="%s" width="%s" height="22"><title>%s: %s</title></rect>`, i,
			num(from), num(mid-11), num(x(sum)-from), s.Name, result.Duration(*s.Nanos))
	}
}
