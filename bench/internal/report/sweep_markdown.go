package report

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/render"
)

// SweepMarkdown writes the page of a sweep as Markdown, and returns its SVG files by name. The page expects them in dir,
// which is the name of a directory beside it.
func SweepMarkdown(w io.Writer, r *experiment.SweepRecord, dir string) (files map[string]string, err error) {
	files = map[string]string{}
	image := func(name, title, svg string) string {
		files[name] = svg
		return fmt.Sprintf("![%s](./%s/%s)", render.EscapeMarkdown(title), url.PathEscape(dir), name)
	}
	head, rest := divide(r.Page())
	leadWithResults(r, head, rest)
	var b strings.Builder
	figures := sweepPlots(r.Summarize())
	if curves := curvePlots(r.Summarize()); curves != nil {
		if err := takeVerdicts(head).Markdown(&b); err != nil {
			return nil, err
		}
		for i, p := range curves {
			b.WriteString("\n" + image(fmt.Sprintf("figure-%d.svg", len(figures)+i+1), p.Title, p.file()) + "\n")
		}
		b.WriteString("\n")
		head.Name = "Results"
	}
	if err := head.Markdown(&b); err != nil {
		return nil, err
	}
	if g := gridOf(r); g != nil {
		fmt.Fprintf(&b, "\n## Latency histograms and rate over time\n\n%s\n\n", gridNote)
		fmt.Fprintf(&b, "|%s\n|%s\n", strings.Repeat(" |", len(g.rows[0])), strings.Repeat(" --- |", len(g.rows[0])))
		for down, row := range g.rows {
			for across, c := range row {
				b.WriteString("| ")
				if c != nil {
					name := cmp.Or(c.summary.Name(), "all runs")
					body, height := g.draw(c)
					svg := svgStart(name, cellWidth, height) + "<style>" + cellStyle + "</style>" + body + "</svg>\n"
					fmt.Fprintf(&b, "**%s**<br>%s<br>%s ", render.EscapeMarkdown(name), render.EscapeMarkdown(c.caption()),
						image(fmt.Sprintf("cell-%d-%d.svg", down+1, across+1), name, svg))
				}
			}
			b.WriteString("|\n")
		}
	}
	for i, p := range figures {
		b.WriteString("\n" + image(fmt.Sprintf("figure-%d.svg", i+1), p.Title, p.file()) + "\n")
	}
	b.WriteString("\n")
	rest.Name = "Details"
	if err := rest.Markdown(&b); err != nil {
		return nil, err
	}
	return files, write(w, b.String())
}
