package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/result"
)

// These are the file names of the plots of a comparison of systems.
const (
	systemsLatencyPlot  = "systems-latency.svg"
	systemsOutagePlot   = "systems-outage.svg"
	systemsHeadlinePlot = "systems.svg"
)

// SystemsPlots returns the SVG files for a record of 'paxbench systems', by file name. It is empty for other records.
func SystemsPlots(record experiment.Record) map[string]string {
	files := map[string]string{}
	if r, ok := record.(*systems.Record); ok {
		if c := systemsHeadlines(r); c != nil {
			files[systemsHeadlinePlot] = c.file()
		}
		if c := systemsLatency(r); c != nil {
			files[systemsLatencyPlot] = c.file()
		}
		if c := systemsOutages(r); c != nil {
			files[systemsOutagePlot] = c.file()
		}
	}
	return files
}

// systemsPlots returns the same plots for an HTML page.
func systemsPlots(r *systems.Record) (all []plot) {
	if c := systemsLatency(r); c != nil {
		all = append(all, c.plot("Each point is one number of outstanding calls. Lower and further right is better."))
	}
	if c := systemsOutages(r); c != nil {
		all = append(all, c.plot("An arrow means that the outage lasted until the fault was repaired."))
	}
	return all
}

// systemsHeadlines returns the chart of each system's throughput at the headline load, or nil if it was not measured.
func systemsHeadlines(r *systems.Record) *rows {
	c := &rows{title: "Writes per second with " + r.LoadWords(systems.Load{Outstanding: systems.Callers}), unit: perSecond,
		label: fmt.Sprintf("%d nodes; longer is better; median and interval of %d rounds", r.Config.Nodes, r.Plan.Rounds)}
	if r.LikeForLike() {
		c.label = "a connection for each caller, paxbench's state on disk, " + c.label
	} else if r.Systems[systems.Own] != nil {
		c.label = "not like for like (see the report), " + c.label
	}
	for color, name := range r.Plan.Systems {
		rate, _, _ := r.Latency(name, systems.Load{Outstanding: systems.Callers})
		w := row{label: name, color: color, value: rate.Median, lo: rate.Lo, hi: rate.Hi}
		rate.Lo, rate.Hi = w.value, w.value // the error bar shows the interval
		w.text = rate.Format(experiment.FigureOps)
		c.rows = append(c.rows, w)
	}
	if !slices.ContainsFunc(c.rows, func(w row) bool { return w.value > 0 }) {
		return nil
	}
	return c
}

// systemsLatency returns the chart of latency over throughput, or nil if there is nothing to draw.
func systemsLatency(r *systems.Record) *chart {
	loads := slices.Sorted(slices.Values(r.Plan.Outstanding))
	c := &chart{title: "Latency over throughput: median and interval",
		xLabel: "operations/s with " + strings.Trim(strings.ReplaceAll(fmt.Sprint(loads), " ", ", "), "[]") + " in flight"}
	low, high := math.Inf(1), 0.0
	for color, name := range r.Plan.Systems {
		lines := [2]line{{name: name + " p50", color: color}, {name: name + " p99", color: color, dash: true, thin: true}}
		for _, n := range loads {
			rate, p50, p99 := r.Latency(name, systems.Load{Outstanding: n})
			if len(rate.Values) == 0 || len(p50.Values) == 0 {
				continue
			}
			for i, latency := range []systems.Cell{p50, p99} {
				lines[i].points = append(lines[i].points, point{rate.Median, latency.Median})
				lines[i].errors = append(lines[i].errors, interval{latency.Lo, latency.Hi})
			}
			lines[0].xErrors = append(lines[0].xErrors, interval{rate.Lo, rate.Hi})
			low, high = min(low, rate.Lo), max(high, rate.Hi)
		}
		c.addLine(lines[0])
		c.addLine(lines[1])
	}
	return c.overRate(true, low, high)
}

// systemsOutages returns the chart of the outages, or nil if none was measured.
func systemsOutages(r *systems.Record) *rows {
	c := &rows{title: "Outage after each fault: median and interval (* disturbed)", unit: nanos, log: true}
	down := float64(r.Plan.Down)
	c.label = "time without writes; an arrow means over " + nanos.short(down)
	for _, fault := range r.Plan.AllFaults() {
		heading := r.FaultWords(fault)
		for color, name := range r.Plan.Systems {
			f := r.Outage(name, fault)
			if f.Runs == 0 {
				continue
			}
			w := row{label: name, heading: heading, group: heading != "", color: color, value: f.Median, lo: f.Lo,
				hi: f.Hi, text: r.FormatOutage(name, fault)}
			if f.Unrecovered > 0 && len(f.Values) > 0 {
				w.lo = min(w.lo, down)
				if experiment.Unfinished(w.hi) {
					w.hi = math.Inf(1)
					c.upTo = 2 * down // room for the arrow
				}
			}
			// The table has the full texts, which would leave no room here.
			if w.open = experiment.Unfinished(f.Median); w.open {
				w.value = down
				w.text, _, _ = strings.Cut(w.text, " within ")
			} else if len(f.Values) > 0 {
				w.text = result.Duration(int64(f.Median))
			}
			if w.text, _, _ = strings.Cut(w.text, " in "); f.Disturbed > 0 && !strings.Contains(w.text, "*") {
				w.text += "*"
			}
			if !w.open && slices.ContainsFunc(r.Outages, func(o systems.Outage) bool {
				return o.System == name && o.Fault == fault && o.StillFailing
			}) {
				w.text += ", then failures"
			}
			c.rows, heading = append(c.rows, w), ""
		}
	}
	if len(c.rows) == 0 {
		return nil
	}
	return c
}
