package report

import (
	"fmt"
	"io"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// Experiment is an experiment's record together with the name that identifies it in a report.
type Experiment struct {
	Name   string
	Record experiment.Record
}

// ExperimentsHTML is like HTML, but for experiments. It shows each experiment's report and latency curve, and the
// underlying run if the record holds exactly one.
func ExperimentsHTML(w io.Writer, all []Experiment) error {
	var p page
	var names []string
	var runs []Run
	for i, e := range all {
		own := e.Record.Page()
		if i == 0 {
			p.Title = own.Name
		}
		names = append(names, e.Name)
		if err := section(&p.Sections, own); err != nil {
			return err
		}
		curve, r := curveAndRun(e.Record)
		if len(curve) > 0 {
			if c := curveChart(curve); c != nil {
				p.Plots = append(p.Plots, c.plot("Each point is the run with the median p99 at that rate. "+
					"Response time starts when an operation was due, and service time when it was sent."))
			}
		}
		if r != nil {
			runs = append(runs, Run{e.Name, r})
		}
	}
	p.Subtitle = strings.Join(names, " · ")
	if len(runs) == 0 && len(p.Plots) == 1 {
		p.Plots[0].Wide = true
	}
	if len(all) > 1 {
		p.Title = fmt.Sprintf("%d reports", len(all))
	}
	if err := p.add(runs); err != nil {
		return err
	}
	return p.write(w)
}

// curveChart returns a chart of latency against throughput, or nil if there is nothing to draw.
func curveChart(points []*experiment.SearchPoint) *chart {
	c := &chart{title: "Latency at a rate", xLabel: "acknowledged operations per second"}
	low, high := 0.0, 0.0
	lines := []line{{name: "p50"}, {name: "p99", color: 1}, {name: "service p99", color: 2, dash: true}}
	for _, p := range points {
		m := p.Middle()
		if m.OpsPerSec <= 0 {
			continue
		}
		if low == 0 || m.OpsPerSec < low {
			low = m.OpsPerSec
		}
		high = max(high, m.OpsPerSec)
		for i, y := range []int64{m.Response.P50, m.Response.P99, m.Service.P99} {
			if y > 0 {
				lines[i].points = append(lines[i].points, point{m.OpsPerSec, float64(y)})
			}
		}
	}
	for _, l := range lines {
		c.addLine(l)
	}
	_, least, most := extent(c.lines, true)
	c.x, c.y = fit(perSecond, true, low, high), fit(nanos, true, least, most)
	return c.orNil()
}

// curveAndRun returns the latency curve and the single run of a record. Each is nil if the record has none.
func curveAndRun(r experiment.Record) ([]*experiment.SearchPoint, *result.Result) {
	switch r := r.(type) {
	case *experiment.SearchRecord:
		return r.Curve, nil
	case scenarioRecord:
		return r.curve, r.run
	}
	return nil, experiment.RunOf(r)
}
