package report

import (
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// This file shortens the report of a run to one screen of a terminal.

// height is the number of lines on a screen.
const height = 32

// WidthMin is the fewest columns to which a report is fitted. The histogram needs them.
const WidthMin = 80

// optional lists the lines that give way if the screen is full, in that order. Verdicts and outages never do.
var optional = []string{"TAIL", "data", "LIMIT", "PAUSES"}

// Screen returns the load, the histogram and the headlines of a run, for a terminal with that many columns, or 0 if they are
// unknown. The headlines follow the histogram, so that a short terminal still shows them. The last line is more.
func Screen(r *result.Result, columns int, more string) *render.Page {
	brief := *r
	if !r.Violates() {
		brief.Safety.History = nil // its counts take two lines
	}
	p := brief.Page()
	p.VerdictFirst = false
	if columns > 0 {
		p.Width = min(p.Width, max(columns, WidthMin))
	}
	setup := []string{"load", "data"}
	if r.Partial {
		setup = append(setup, "measured")
	}
	p.Setup = slices.DeleteFunc(p.Setup, func(l render.Line) bool { return !slices.Contains(setup, l.Name) })
	p.Parts = slices.DeleteFunc(p.Parts, func(part render.Part) bool { return part.Name != "HISTOGRAM" })
	p.Lines, _ = p.Split()
	p.Say("MORE", "%s", more)
	for _, name := range optional {
		if lines(p) <= height {
			break
		}
		named := func(l render.Line) bool { return l.Name == name }
		p.Setup = slices.DeleteFunc(p.Setup, named)
		p.Lines = slices.DeleteFunc(p.Lines, named)
	}
	return p
}

func lines(p *render.Page) int {
	var text strings.Builder
	_ = p.Text(&text) // a Builder never fails
	return strings.Count(text.String(), "\n")
}
