package report

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// Charts are laid out with these sizes, in viewBox units. The font is large so that it stays readable when a chart is
// scaled down to fit a phone. On a wide screen, the style sheet uses a smaller font at the same positions.
const (
	fontSize   = 17.0
	lineHeight = 21.0
	margin     = 12.0 // space between text and the edge of a chart
)

// textWidth estimates the width of s in DejaVu Sans, which is the widest of the common system fonts.
func textWidth(s string) (width float64) {
	for _, r := range render.EscapeLine(s) {
		switch {
		case strings.ContainsRune(" .,:;'|/ijlI", r):
			width += 0.34
		case strings.ContainsRune("()[]-frt", r):
			width += 0.42
		case strings.ContainsRune("mwMW%@", r) || r > 0x24f:
			width += 1
		case r >= 'A' && r <= 'Z' || strings.ContainsRune("+=<>#&~±×", r):
			width += 0.82
		default:
			width += 0.64
		}
	}
	return width * fontSize
}

// wrap breaks s into lines that are no wider than width. It breaks at spaces where it can.
func wrap(s string, width float64) (lines []string) {
	rest := []rune(render.EscapeLine(s))
	for len(rest) > 0 {
		n, space, used := 0, 0, 0.0
		for ; n < len(rest); n++ {
			if rest[n] == ' ' {
				space = n
			}
			if used += textWidth(string(rest[n])); used > width+1e-6 && n > 0 {
				break
			}
		}
		if n < len(rest) && space > 0 {
			n = space
		}
		lines = append(lines, string(rest[:n]))
		rest = []rune(strings.TrimLeft(string(rest[n:]), " "))
	}
	return lines
}

// drawText writes one line of text whose baseline is at y. anchor is "start", "middle" or "end".
func drawText(b *strings.Builder, class, anchor string, x, y float64, s string) {
	b.WriteString("<text")
	if class != "" {
		fmt.Fprintf(b, ` class="%s"`, class)
	}
	if anchor != "start" {
		fmt.Fprintf(b, ` text-anchor="%s"`, anchor)
	}
	fmt.Fprintf(b, ` x="%s" y="%s">%s</text>`, num(x), num(y), render.EscapeHTML(s))
}

// drawCaption writes centered text below top, and returns the y at which it ends.
func drawCaption(b *strings.Builder, top float64, s string) float64 {
	for _, l := range wrap(s, chartWidth-2*margin) {
		top += lineHeight
		drawText(b, "label", "middle", chartWidth/2, top, l)
	}
	return top + 8
}

// drawTicks draws the grid lines of a horizontal axis from top to bottom, and their labels below. If the labels would
// collide, it shows only every second one, or every third, and so on.
func drawTicks(b *strings.Builder, ticks []tick, x func(float64) float64, top, bottom float64) {
	grid := func(t tick) {
		at := num(x(t.value))
		fmt.Fprintf(b, `<line class="grid%s" x1="%s" y1="%s" x2="%s" y2="%s"/>`, minor(t), at, num(top), at, num(bottom))
	}
	crowded := len(ticks) > 24 // then only the ticks that keep their label get a grid line
	var labeled []tick
	for _, t := range ticks {
		if !crowded {
			grid(t)
		}
		if t.label != "" {
			labeled = append(labeled, tick{t.value, wrap(t.label, chartWidth/2)[0]})
		}
	}
	center := func(t tick) float64 { // keeps the label inside the chart
		half := textWidth(t.label)/2 + 2
		return min(max(x(t.value), half), chartWidth-half)
	}
	stride := 1
	for i := 0; i+stride < len(labeled); i += stride {
		if p, q := labeled[i], labeled[i+stride]; center(q)-center(p) < (textWidth(p.label)+textWidth(q.label))/2+8 {
			stride++
			i = -stride // start again
		}
	}
	for i := 0; i < len(labeled); i += stride {
		if crowded {
			grid(labeled[i])
		}
		drawText(b, "", "middle", center(labeled[i]), bottom+tickHeight, labeled[i].label)
	}
}

// tickHeight is the distance from a horizontal axis to the baseline of its labels.
const tickHeight = 24.0

func minor(t tick) string {
	if t.label == "" {
		return " minor"
	}
	return ""
}
