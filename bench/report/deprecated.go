package report

import (
	"fmt"
	"io"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// Readme returns the document with the report of [DefaultRun] between its "run" markers.
//
// Deprecated: Use [Fill].
func Readme(document string, runs []Run) (string, error) { return fillOnly("run", document, runs) }

// Family returns the document with the tables of the protocol modes between its "family" markers.
//
// Deprecated: Use [Fill].
func Family(document string, runs []Run) (string, error) { return fillOnly("family", document, runs) }

// fillOnly applies Fill to the named section and leaves the other sections unchanged.
func fillOnly(name, document string, runs []Run) (string, error) {
	begin, end := marks(name)
	head, section, _ := strings.Cut(document, begin)
	_, tail, ok := strings.Cut(section, end)
	if !ok {
		return "", fmt.Errorf("report: the document lacks the lines %q and %q", strings.TrimSpace(begin),
			strings.TrimSpace(end))
	}
	section, err := Fill(begin+end, runs, Peers{})
	if err != nil {
		return "", err
	}
	return head + section + tail, nil
}

// Scenario is the page of an experiment, with an optional run and an optional curve to plot.
//
// Deprecated: Use [Experiment].
type Scenario struct {
	Name  string
	Page  *table.Page
	Run   *result.Result
	Curve []CurvePoint
}

// CurvePoint is a point of a latency-throughput curve. Latencies are in nanoseconds.
//
// Deprecated: Use [experiment.SearchPoint].
type CurvePoint struct{ OpsPerSec, P50, P99, ServiceP99 float64 }

// ScenariosHTML writes the pages, curves and runs of the scenarios as one HTML document.
//
// Deprecated: Use [ExperimentsHTML].
func ScenariosHTML(w io.Writer, scenarios []Scenario) error {
	var all []Experiment
	for _, s := range scenarios {
		r := scenarioRecord{page: s.Page, run: s.Run}
		for _, p := range s.Curve {
			m := experiment.Measured{OpsPerSec: p.OpsPerSec}
			m.Response.P50, m.Response.P99, m.Service.P99 = int64(p.P50), int64(p.P99), int64(p.ServiceP99)
			r.curve = append(r.curve, &experiment.SearchPoint{Runs: []experiment.Measured{m}})
		}
		all = append(all, Experiment{s.Name, r})
	}
	return ExperimentsHTML(w, all)
}

// scenarioRecord adapts a Scenario to experiment.Record.
type scenarioRecord struct {
	page  *table.Page
	run   *result.Result
	curve []*experiment.SearchPoint
}

func (r scenarioRecord) Page() *table.Page       { return r.page }
func (r scenarioRecord) Outcome() (string, bool) { return "", false }
