package report

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/peerstable"
	"github.com/paxbench/paxbench/internal/plaintext"
)

const curvePrefix = "curve" // file name prefix of curve records

// curvesInOrder sorts closed loops before open loops, and then by increasing delay. If two curves compare equal,
// readCurves keeps only the newer one.
func curvesInOrder(a, b CurveFile) int {
	if a.Open() != b.Open() {
		if a.Open() {
			return 1
		}
		return -1
	}
	return cmp.Compare(a.Config.Delay, b.Config.Delay)
}

func (p *Peers) readCurves(dir fs.FS) error {
	return records(dir, curvePrefix, func(name string, text []byte) error {
		c, err := peerstable.DecodeCurve(text, name)
		if err != nil {
			return err
		}
		found := CurveFile{c, name}
		at, old := slices.BinarySearchFunc(p.Curves, found, curvesInOrder)
		switch {
		case !old:
			p.Curves = slices.Insert(p.Curves, at, found)
		case c.Started.After(p.Curves[at].Started):
			p.Curves[at] = found
		}
		return nil
	})
}

// curveSection writes the page that compares the adaptive window with fixed windows.
func (p Peers) curveSection(b *strings.Builder, where string, plots map[string]string) {
	b.WriteString("# Adaptive and fixed windows\n\n")
	b.WriteString("The leader adapts the number of slots in flight to the round-trip time and the disk's speed " +
		"(`batching.Window`). These tables compare this adaptive window with fixed windows.\n")
	for _, c := range p.Curves {
		title := "Closed loops"
		if c.Open() {
			title = "Open loops"
		}
		if d := c.Config.Delay; d > 0 {
			title += fmt.Sprintf(", round trips of %s", 2*d)
		}
		fmt.Fprintf(b, "\n## %s\n\nRecord: %s.\n\n", title, plaintext.Link(c.File, where+"/"+c.File))
		c.plot(b, where, plots)
		b.WriteString(c.Markdown())
	}
}

// plot adds the curve's plots to plots and embeds them in b. The plots are named after the curve's file.
func (c CurveFile) plot(b *strings.Builder, where string, plots map[string]string) {
	for _, of := range []struct {
		name, title string
		unit        unit
		what        func(peerstable.CurveSample) float64
	}{
		{"throughput", "Throughput by load, in commands per second", perSecond,
			func(s peerstable.CurveSample) float64 { return s.PerSecond }},
		{"p50", "p50 latency by load", nanos, func(s peerstable.CurveSample) float64 { return float64(s.Latency.P50) }},
		{"p99", "p99 latency by load", nanos, func(s peerstable.CurveSample) float64 { return float64(s.Latency.P99) }},
	} {
		drawn := &chart{title: of.title, xLabel: "commands in flight"}
		if c.Open() {
			if drawn.xLabel = "commands per second"; of.name == "throughput" {
				continue // in an open loop, throughput equals the offered load
			}
		}
		for i, w := range c.Windows {
			l := line{name: "adaptive", color: i}
			if w > 0 {
				l.name, l.dash = "window "+strconv.Itoa(w), true
			}
			for at, cell := range c.Cells {
				if v := c.Of(at, w, of.what); v > 0 {
					l.points = append(l.points, point{max(float64(cell.Outstanding), cell.PerSecond), v})
				}
			}
			drawn.addLine(l)
		}
		if drawn.orNil() == nil {
			continue
		}
		xMax, low, high := extent(drawn.lines, true)
		drawn.x, drawn.y = fit(count, true, max(1, c.Cells[0].PerSecond), xMax), fit(of.unit, true, low, high)
		file := strings.TrimSuffix(c.File, ".json") + "-" + of.name + ".svg"
		plots[file] = drawn.file()
		b.WriteString(image(drawn.title, where, file))
	}
}
