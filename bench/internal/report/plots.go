package report

import (
	"fmt"
	"math"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// curveTicks is the resolution of percentile curves: the number of points each time the distance to 100% halves.
const curveTicks = 10

// detailedRuns is the largest number of runs that a chart shows in full detail.
const detailedRuns = 3

// curve returns the percentile curve of h, with x = 1/(1-q) for quantile q. The last point is the maximum, and its x is
// the number of samples.
func curve(h *hdrhistogram.Histogram) []point {
	n := float64(h.TotalCount())
	var out []point
	for _, b := range h.CumulativeDistributionWithTicks(curveTicks) {
		x := 1 / (1 - b.Quantile/100)
		if x > n { // too few samples to resolve this percentile; also excludes 100%
			break
		}
		out = append(out, point{x, float64(b.ValueAt)})
	}
	return append(out, point{max(n, 1), float64(h.Max())})
}

// curveOf returns the percentile curve of a series. It ends with the unanswered operations.
func curveOf(r *result.Result, series string) []point {
	points := answeredCurve(r, series)
	unanswered := float64(r.Unanswered(series))
	if unanswered <= 0 {
		return points
	}
	answered := float64(r.LatencyOf(series).Count)
	all := answered + unanswered
	for i, p := range points {
		points[i].x = all / (answered/p.x + unanswered)
	}
	return append(points, point{all / unanswered, noAnswer}, point{all, noAnswer})
}

// noAnswer is the y of an unanswered operation. A chart draws it at its top edge.
const noAnswer = float64(result.NoAnswer)

// hasUnanswered reports whether a line reaches noAnswer.
func hasUnanswered(l line) bool {
	return slices.ContainsFunc(l.points, func(p point) bool { return experiment.Unfinished(p.y) })
}

// answeredCurve returns the percentile curve of the acknowledged operations. For an old record without histograms, it
// uses the few percentiles in the summary.
func answeredCurve(r *result.Result, series string) []point {
	if h, err := r.Distribution(series); err == nil && h != nil {
		return curve(h)
	}
	l := r.LatencyOf(series)
	if l.Count == 0 {
		return nil
	}
	known := []point{{2, float64(l.P50)}, {10, float64(l.P90)}, {100, float64(l.P99)}, {1000, float64(l.P999)},
		{float64(l.Count), float64(l.Max)}}
	return slices.DeleteFunc(known, func(p point) bool { return p.x > float64(l.Count) })
}

// extent returns the largest x and the range of y over all lines. If positive is set, it ignores y values of 0 or less.
func extent(lines []line, positive bool) (xMax, low, high float64) {
	low = math.Inf(1)
	for _, l := range lines {
		for _, p := range l.points {
			xMax = max(xMax, p.x)
			if math.IsNaN(p.y) || experiment.Unfinished(p.y) || positive && p.y <= 0 {
				continue
			}
			low, high = min(low, p.y), max(high, p.y)
		}
		for _, e := range l.errors {
			if e.lo < e.hi && !experiment.Unfinished(e.hi) && e.lo > 0 {
				low, high = min(low, e.lo), max(high, e.hi)
			}
		}
	}
	if slices.ContainsFunc(lines, hasUnanswered) {
		high *= 2 // keeps the other points off the top edge
	}
	return xMax, low, high
}

// percentiles returns the chart of latency by percentile. It shows every series for a single run, and only the response
// times for several runs.
func percentiles(runs []Run) *chart {
	c := &chart{title: "Latency by percentile", xLabel: "percentile of operations"}
	for i, run := range runs {
		if len(runs) > 1 {
			c.addLine(line{name: run.Name, color: i, points: curveOf(run.Result, "response")})
			continue
		}
		for k, series := range result.Series {
			if series == "service" && run.Result.Config.Rate == 0 {
				continue // in a closed loop, service time equals response time
			}
			c.addLine(line{name: series, color: k, dash: series != "response", points: curveOf(run.Result, series)})
		}
	}
	xMax, low, high := extent(c.lines, true)
	c.x, c.y = fit(percentile, true, 1, xMax), fit(nanos, true, low, high)
	return c.orNil()
}

func (c *chart) addLine(l line) {
	if len(l.points) > 0 {
		c.lines = append(c.lines, l)
	}
}

// orNil returns c, or nil if c has no lines to draw.
func (c *chart) orNil() *chart {
	if len(c.lines) == 0 {
		return nil
	}
	return c
}

// throughput returns the chart of acknowledged operations per second over time.
func throughput(runs []Run) *chart {
	c := &chart{title: "Throughput over time", xLabel: "time since the end of warm-up"}
	for i, run := range runs {
		c.addLine(line{name: nameOf(runs, i, "acknowledged"), color: i, step: true, points: rates(run.Result)})
	}
	return c.overTime(runs, perSecond, false)
}

// rates returns the throughput of each interval. It drops the last interval if that is less than half as long as the
// shortest earlier one, because its rate would be mostly noise. The shortest is used because an interval that was
// closed late is longer than usual.
func rates(r *result.Result) (points []point) {
	usual := int64(math.MaxInt64)
	for k, v := range r.Intervals {
		if last := k == len(r.Intervals)-1; v.Length <= 0 || last && k > 0 && v.Length < usual/2 {
			continue
		}
		usual = min(usual, v.Length)
		rate := float64(v.Ops) * 1e9 / float64(v.Length)
		if len(points) == 0 {
			points = append(points, point{float64(v.Start), rate})
		}
		points = append(points, point{float64(v.Start + v.Length), rate})
	}
	return points
}

// nameOf returns the legend label for a line. The label includes the run's name only if the chart shows several runs.
func nameOf(runs []Run, i int, what string) string {
	switch {
	case len(runs) == 1:
		return what
	case what == "acknowledged":
		return runs[i].Name
	}
	return runs[i].Name + " " + what
}

// latencies returns the chart of response times over time.
func latencies(runs []Run) *chart {
	c := &chart{title: "Response time over time", xLabel: "time since the end of warm-up"}
	for i, run := range runs {
		for k, q := range []struct {
			name string
			of   func(result.Latency) int64
		}{
			{"p50", func(v result.Latency) int64 { return v.P50 }},
			{"p99", func(v result.Latency) int64 { return v.P99 }},
			{"max", func(v result.Latency) int64 { return v.Max }},
		} {
			if len(runs) > 1 && q.name == "max" || len(runs) > detailedRuns && q.name == "p50" {
				continue
			}
			l := line{name: nameOf(runs, i, q.name), color: i, dash: q.name == "p50", thin: q.name == "p50"}
			if len(runs) == 1 {
				l.color, l.dash, l.thin = k, false, q.name == "max"
			}
			for j := range run.Result.Intervals {
				v := &run.Result.Intervals[j]
				p := point{float64(v.Start) + float64(v.Length)/2, math.NaN()}
				if all := v.Ranked(); all.Count > 0 {
					p.y = float64(max(q.of(all), 1))
				}
				l.points = append(l.points, p)
			}
			c.addLine(l)
		}
	}
	return c.overTime(runs, nanos, true)
}

// overTime completes a chart whose x axis is time, by fitting the axes and adding a band for each fault.
func (c *chart) overTime(runs []Run, u unit, log bool) *chart {
	xMax, low, high := extent(c.lines, log)
	for _, run := range runs {
		if n := len(run.Result.Intervals); n > 0 && len(c.lines) > 0 {
			last := run.Result.Intervals[n-1]
			xMax = max(xMax, float64(last.Start+last.Length))
		}
	}
	c.x, c.y = fit(clock, false, 0, xMax), fit(u, log, low, high)
	for i, run := range runs {
		for _, f := range run.Result.Faults {
			b := band{from: float64(f.At), to: float64(f.Healed), label: f.Kind + " " + f.Target, color: bandColor}
			if f.Healed == result.Never {
				b.to, b.open = xMax, true
			}
			if len(runs) > 1 {
				b.color = i
				b.label = ""
			}
			c.bands = append(c.bands, b)
		}
	}
	return c.orNil()
}

// backlog returns the chart of operations that were in flight, or due but not yet sent, at the end of each interval. It
// returns nil unless runs is a single open-loop run.
func backlog(runs []Run) *chart {
	if len(runs) != 1 || runs[0].Result.Config.Rate == 0 {
		return nil
	}
	c := &chart{title: "Operations in flight and waiting", xLabel: "time since the end of warm-up"}
	inflight, waiting := line{name: "in flight"}, line{name: "due, not sent", color: 1}
	for _, v := range runs[0].Result.Intervals {
		at := float64(v.Start + v.Length)
		inflight.points = append(inflight.points, point{at, float64(v.Outstanding)})
		waiting.points = append(waiting.points, point{at, float64(v.Waiting)})
	}
	c.addLine(inflight)
	c.addLine(waiting)
	return c.overTime(runs, count, false)
}

// memory returns the chart of each node's heap size over time. It returns nil unless runs is a single run.
func memory(runs []Run) *chart {
	if len(runs) != 1 || runs[0].Result.Config.System != "" {
		return nil
	}
	c := &chart{title: "Heap size per node", xLabel: "time since the end of warm-up"}
	for i, n := range runs[0].Result.Nodes {
		l := line{name: fmt.Sprintf("node %d", n.Node), color: i}
		for _, s := range n.Samples {
			p := point{float64(s.At), float64(s.HeapBytes)}
			if s.HeapBytes == 0 {
				p.y = math.NaN() // the node was down or paused
			}
			l.points = append(l.points, p)
		}
		c.addLine(l)
	}
	if slices.ContainsFunc(c.lines, func(l line) bool { return len(l.points) < 3 }) {
		return nil
	}
	return c.overTime(runs, byteSize, false)
}

// breakdown draws one bar for each run that has a breakdown of its writes' mean latency.
func breakdown(runs []Run) *rows {
	out := &rows{title: "Where a write's time goes", label: "mean response time of a write", unit: nanos}
	for _, run := range runs {
		if b := &run.Result.Breakdown; b.Mean > 0 {
			out.rows = append(out.rows, row{label: run.Name, value: float64(b.Mean), stack: b.Each()})
		}
	}
	return out
}

// overRate sets the axes of a chart of latencies over the rates from low to high. It returns nil if there are no lines.
func (c *chart) overRate(log bool, low, high float64) *chart {
	_, least, most := extent(c.lines, true)
	c.x, c.y = fit(perSecond, log, low, high), fit(nanos, true, least, most)
	return c.orNil()
}
