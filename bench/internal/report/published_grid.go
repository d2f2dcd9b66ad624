package report

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// This file publishes the cluster sizes against the faults, as a grid of histograms.

const (
	gridTable = "grid" // the labels of its rows have the form "3 nodes, leader killed"
	gridTitle = "What does a failed leader cost?"
	gridWords = "The load is 500 writes per second. Each fault lasts 6 s, and a slow leader has 20 ms added to its links. " +
		"The histograms pool the response times of all rounds. " + barsNote + " The " +
		"[outage](docs/benchmark/faults.md#what-a-fault-costs) is the median of the rounds. A `*` marks a figure with " +
		"a disturbed round."
)

// gridPicture draws the rows of the table gridTable, adds the files to plots, and returns the Markdown that shows them.
// Each cluster size has its own file, so that the columns wrap on a narrow screen. It returns "" if no row has a histogram.
func gridPicture(r *PublishedRecord, where string, plots map[string]string) string {
	var cells []*cell
	var places []experiment.Summary
	for i, s := range r.Summaries {
		if s.Settings[0].Name != gridTable {
			continue
		}
		size, fault, _ := strings.Cut(labelOf(&s), ", ")
		places = append(places, experiment.Summary{
			Settings: []experiment.Setting{{Name: "nodes", Value: size}, {Name: "fault", Value: fault}}})
		var unanswered []int64
		if i < len(r.Unanswered) {
			unanswered = r.Unanswered[i]
		}
		cells = append(cells, &cell{summary: s, phases: newPhases(r.histogramsOf(i), unanswered)})
	}
	if !slices.ContainsFunc(cells, func(c *cell) bool { return c.phases[0].bars != nil }) {
		return ""
	}
	g := &grid{}
	g.arrange(cells, layoutOf(places))
	g.fitAxes(cells)
	var images strings.Builder
	for column := range g.rows[0] {
		file := fmt.Sprintf("%s-%d.svg", gridTable, column+1)
		title := fmt.Sprintf("Latency histograms by cluster size and fault, column %d", column+1)
		plots[file] = g.histogramsFile(column, title)
		images.WriteString(strings.TrimSpace(image(title, where, file)))
	}
	return images.String() + "\n"
}

// histogramsOf returns the response times of a summary, in the form of poolPhases.
func (r *PublishedRecord) histogramsOf(summary int) []result.Histogram {
	switch {
	case summary < len(r.Phases) && len(r.Phases[summary]) == len(phaseNames):
		return r.Phases[summary]
	case summary < len(r.Histograms):
		return r.Histograms[summary : summary+1]
	}
	return []result.Histogram{""}
}

// histogramsFile returns the histograms of one column as a standalone SVG file.
func (g *grid) histogramsFile(column int, title string) string {
	const margin, gap, head = 6.0, 18.0, 2*labelHeight + 2
	var b strings.Builder
	top := gap / 2
	for _, row := range g.rows {
		c := row[column]
		if c == nil {
			continue
		}
		fmt.Fprintf(&b, "\n"+`<g transform="translate(%g %g)">`, margin, top+head)
		drawText(&b, "title", "start", 4, labelHeight-head-2, labelOf(&c.summary))
		drawText(&b, "small", "start", 4, -3, c.caption())
		top += head + g.drawHistograms(&b, c) + labelHeight + gap
		b.WriteString("</g>")
	}
	return svgStart(title, cellWidth+2*margin, top-gap/2) +
		"<style>" + cellStyle + "svg text.title{font-size:15px}</style>" + b.String() + "</svg>\n"
}

// sweepCommand returns a code block with the sweep that runs the grid for the given number of rounds. The rows' flags
// must differ only in --nodes and --fault.
func sweepCommand(rows []string, rounds int) string {
	varied := map[string][]string{}
	var shared []string
	for _, row := range rows {
		shared = strings.Fields(strings.ReplaceAll(row, "`", "")) // a record must not close the code block
		for _, name := range []string{"--nodes", "--fault"} {
			i := slices.Index(shared, name)
			if i < 0 || i+1 == len(shared) {
				continue
			}
			if !slices.Contains(varied[name], shared[i+1]) {
				varied[name] = append(varied[name], shared[i+1])
			}
			shared = slices.Delete(shared, i, i+2)
		}
	}
	if rounds > 1 {
		shared = append(shared, "--rounds", strconv.Itoa(rounds))
	}
	return fmt.Sprintf("```sh\npaxbench sweep %s -o grid --vary nodes=%s \\\n  --vary fault=%s\n```\n\n",
		strings.Join(shared, " "), strings.Join(varied["--nodes"], ","), strings.Join(varied["--fault"], ","))
}

// writeGrid writes the section with the grid, its command and its table.
func (p *Published) writeGrid(b *strings.Builder, where string, plots map[string]string) {
	e, _ := p.rowsOf(gridTable)
	if e == nil {
		return
	}
	b.WriteString("## " + gridTitle + "\n\n")
	if picture := gridPicture(e.Record, where, plots); picture != "" {
		b.WriteString(picture + "\n" + gridWords + "\n\n")
	}
	b.WriteString(sweepCommand(e.Record.Flags, e.Record.Summaries[0].Rounds))
	gridFigures.write(b, p, where, plots)
}

// gridBlock returns the README's grid, with the command for one round.
func (p *Published) gridBlock() string {
	e, _ := p.rowsOf(gridTable)
	if e == nil {
		return "\n" + notRecorded
	}
	picture := gridPicture(e.Record, "results", map[string]string{})
	return fmt.Sprintf("\n%s%s\n[BENCHMARKS.md](BENCHMARKS.md#%s) explains the histograms, and has the intervals, the "+
		"machine and the commit.\n\n",
		sweepCommand(e.Record.Flags, 1), picture, anchorOf(gridTitle))
}

// anchorOf returns the fragment that links to a Markdown heading.
func anchorOf(title string) string {
	return strings.NewReplacer(" ", "-", ",", "", "?", "").Replace(strings.ToLower(title))
}
