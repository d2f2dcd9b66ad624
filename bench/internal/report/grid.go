package report

import (
	"cmp"
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// A grid arranges the combinations of a sweep, with one setting across and the others down. All cells share their axes.
type grid struct {
	rows [][]*cell // a place without a combination is nil

	latency, time, rate axis
	tallest             float64 // the largest share of operations in any bin of any histogram
	strips              int     // the most histograms that a cell has
	unanswered          bool    // some phase has unanswered operations, so every histogram leaves room for their bar
}

// A cell shows all rounds of one combination.
type cell struct {
	summary experiment.Summary
	runs    []*result.Result
	phases  []phase
}

// A phase holds the response times of one period, of all rounds together.
type phase struct {
	name       string
	color      int
	latency    result.Latency // of the answered operations
	ranked     result.Latency // of all operations
	unanswered int64
	bars       []hdrhistogram.Bar // without the empty ones
}

const (
	columnsMax = 5   // more are too narrow to read, so further columns continue below
	cellsMax   = 400 // a larger sweep gets no grid
	bins       = 48  // of a histogram
)

// gridNote explains the cells.
const gridNote = "Each cell has the histograms of the response times, and below them the acknowledged operations per " +
	"second with the fault shaded. All cells share their axes. " + barsNote +
	" A histogram pools all rounds, and each round has its own line."

const barsNote = "A bar's height is the square root of its share of the operations, so that the tail shows. " +
	"Unanswered operations rank last, in a red bar on the right."

// gridOf returns the grid of a sweep, or nil if the record lacks its runs.
func gridOf(r *experiment.SweepRecord) *grid {
	all := r.Summarize()
	if len(all) > cellsMax {
		return nil
	}
	var cells []*cell
	for _, s := range all {
		c := &cell{summary: s}
		for _, row := range r.Rows {
			shown := row.Run != nil && !row.Partial && s.Figures != nil
			if shown && slices.Equal(row.Settings, s.Settings) {
				c.runs = append(c.runs, row.Run.Shown())
			}
		}
		c.phases = newPhases(poolPhases(c.runs))
		cells = append(cells, c)
	}
	if !slices.ContainsFunc(cells, func(c *cell) bool { return c.runs != nil }) {
		return nil
	}
	g := &grid{}
	g.arrange(cells, layoutOf(all))
	g.fitAxes(cells)
	return g
}

func (g *grid) arrange(cells []*cell, l sweepLayout) {
	blocks := (len(l.values) + columnsMax - 1) / columnsMax
	columns := (len(l.values) + blocks - 1) / blocks
	for range blocks * len(l.lines) {
		g.rows = append(g.rows, make([]*cell, columns))
	}
	for i, place := range l.places {
		across, down := place[0], place[1]
		g.rows[across/columns*len(l.lines)+down][across%columns] = cells[i]
	}
}

func (g *grid) fitAxes(cells []*cell) {
	fastest := math.Inf(1)
	var slowest, end, usual, peak float64
	for _, c := range cells {
		g.strips = max(g.strips, len(c.phases))
		for _, p := range c.phases {
			if p.bars != nil {
				fastest = min(fastest, float64(max(p.bars[0].From, 1)))
				slowest = max(slowest, float64(p.latency.Max))
			}
		}
		for _, run := range c.runs {
			usual = max(usual, run.Throughput.OpsPerSec)
			for _, f := range run.Faults {
				usual = max(usual, f.RateBefore)
			}
			for _, p := range rates(run) {
				end = max(end, p.x)
				peak = max(peak, p.y)
			}
		}
	}
	g.latency = fit(nanos, true, fastest, slowest)
	g.time = fit(clock, false, 0, end)
	g.rate = fit(perSecond, false, 0, min(peak, 1.9*usual)) // the burst after one outage would flatten all other lines
	for _, c := range cells {
		for _, p := range c.phases {
			g.tallest = max(g.tallest, slices.Max(g.shares(p)), p.unansweredShare())
			g.unanswered = g.unanswered || p.unanswered > 0
		}
	}
}

// shares returns the share of a phase's operations in each bin of the latency axis.
func (g *grid) shares(p phase) []float64 {
	all := make([]float64, bins)
	for _, bar := range p.bars {
		all[min(int(bins*g.latency.at(float64(bar.From))), bins-1)] += float64(bar.Count) / float64(p.ranked.Count)
	}
	return all
}

func (p *phase) unansweredShare() float64 {
	return float64(p.unanswered) / float64(max(p.ranked.Count, 1))
}

var phaseNames = []string{"before", "during", "after"}

// poolPhases returns the response times and the unanswered operations before the first fault, during the faults, and
// after each of them. Runs without a fault have a single phase, and so have old records.
func poolPhases(runs []*result.Result) (answered []result.Histogram, unanswered []int64) {
	const before, during, after, whole = 0, 1, 2, 3
	var parts [whole + 1][]result.Histogram
	var counts [whole + 1]int64
	add := func(to int, p *result.Phase) {
		parts[to] = append(parts[to], p.Histogram)
		counts[to] += int64(p.Failed + p.Unsent)
	}
	for _, run := range runs {
		if run.Histograms != nil {
			parts[whole] = append(parts[whole], run.Histograms.Response)
		}
		if run.Histograms != nil || run.Latency.Response.Count == 0 {
			counts[whole] += run.Unanswered("response")
		}
		for i, f := range run.Faults {
			for _, p := range []*result.Phases{f.Writes, f.Reads} {
				if p == nil {
					continue
				}
				if i == 0 { // the time before a later fault is the time after the previous one
					add(before, &p.Before)
				}
				add(during, &p.During)
				add(after, &p.After)
			}
		}
	}
	if cmp.Or(slices.Concat(parts[:whole]...)...) == "" {
		return []result.Histogram{pool(parts[whole])}, counts[whole:]
	}
	return []result.Histogram{pool(parts[before]), pool(parts[during]), pool(parts[after])}, counts[:whole]
}

// pool returns the sum of the histograms.
func pool(parts []result.Histogram) result.Histogram { return result.NewHistogram(merged(parts...)) }

func merged(parts ...result.Histogram) *hdrhistogram.Histogram {
	sum := load.NewHistogram()
	for _, part := range parts {
		if h, _ := part.Decode(); h != nil { // decoding the record has checked it
			sum.Merge(h)
		}
	}
	return sum
}

// newPhases returns the phases for a result of poolPhases.
func newPhases(pooled []result.Histogram, unanswered []int64) (all []phase) {
	if len(unanswered) != len(pooled) { // an old published record
		unanswered = make([]int64, len(pooled))
	}
	if len(pooled) == 1 {
		return []phase{newPhase("all", 0, pooled[0], unanswered[0])}
	}
	for i, h := range pooled {
		all = append(all, newPhase(phaseNames[i], i, h, unanswered[i]))
	}
	return all
}

func newPhase(name string, color int, h result.Histogram, unanswered int64) phase {
	sum := merged(h)
	p := phase{name: name, color: color, latency: result.FromHistogram(sum), unanswered: unanswered}
	p.ranked = p.latency.Rank(h, unanswered)
	for _, bar := range sum.Distribution() {
		if bar.Count > 0 {
			p.bars = append(p.bars, bar)
		}
	}
	return p
}

// caption returns the cell's headline figures, and its verdict unless that is ok.
func (c *cell) caption() string {
	var parts []string
	for _, m := range result.Metrics() {
		f, ok := c.summary.Figures[m.Key]
		if ok && (m.Key == experiment.FigureOps || m.Key == experiment.FigureOutage) {
			f.Lo, f.Hi = f.Median, f.Median // the table has the interval
			parts = append(parts, m.Label+" "+f.Format(m.Key))
		}
	}
	if verdict := problemOf(&c.summary); verdict != "" {
		parts = append(parts, verdict)
	}
	return strings.Join(parts, ", ")
}

// html returns the grid as a section of a page.
func (g *grid) html() template.HTML {
	var b strings.Builder
	fmt.Fprintf(&b, `<section><h2>Latency histograms and rate over time</h2><p class="soft">%s</p>`, render.EscapeHTML(gridNote))
	for _, row := range g.rows {
		fmt.Fprintf(&b, "\n"+`<div class="cells" style="--columns:%d">`, len(row))
		for _, c := range row {
			if c == nil {
				b.WriteString("<div></div>")
				continue
			}
			name := render.EscapeHTML(c.summary.Name())
			body, height := g.draw(c)
			fmt.Fprintf(&b, `<div class="cell"><h3>%s</h3><p class="soft">%s</p>`, name, render.EscapeHTML(c.caption()))
			fmt.Fprintf(&b, `<div><svg viewBox="0 0 %g %g" role="img" aria-label="%s">%s</svg></div></div>`+"\n",
				cellWidth, height, name, body)
		}
		b.WriteString("</div>")
	}
	return template.HTML(b.String() + "</section>\n") //nolint:gosec // escaped above
}
