// Package search is plumbing for the benchmark: it finds the highest rate at which a cluster meets its SLOs.
//
// Deprecated: Use [experiment.Search], which this package wraps.
package search

//lint:file-ignore SA1019 A deprecated wrapper may use other deprecated names.

import (
	"context"
	"io"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/internal/legacy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// SchemaVersion and Kind identify the JSON form of a Report.
const (
	SchemaVersion = 1
	Kind          = experiment.KindSearch
)

// Runner has the signature of [bench.Run].
type Runner func(context.Context, bench.Config) (*result.Result, error)

// The verdicts of a Report. A search that other processes disturbed has the verdict [experiment.Busy].
const (
	Found     = experiment.Found
	None      = experiment.None
	Generator = experiment.Generator
	Violated  = result.Violated
)

// Point holds the runs at one rate.
type Point = experiment.SearchPoint

// Measured summarizes one run.
type Measured = experiment.Measured

// Plan describes a search. See [experiment.Search] for the fields.
type Plan struct {
	From      float64
	To        float64
	Repeats   int
	Precision float64
	Seed      uint64       // seed of the first run
	SLOs      []result.SLO // objectives that a rate must meet
}

func (p *Plan) experiment() *experiment.Search {
	return &experiment.Search{From: p.From, To: p.To, Repeats: p.Repeats, Precision: p.Precision}
}

// Check returns an error if the plan is invalid.
func (p *Plan) Check() error {
	_, err := p.experiment().First(bench.Config{SLOs: p.SLOs})
	return err
}

// Run runs the search on the cluster of c. log receives progress messages and may be nil.
func Run(ctx context.Context, run Runner, c bench.Config, p Plan, log func(string, ...any)) (*Report, error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	c.SLOs, c.Load.Seed = p.SLOs, p.Seed
	r, err := legacy.Run[*experiment.SearchRecord](ctx, p.experiment(), run, c, log)
	if err != nil {
		return nil, err
	}
	return &Report{
		r.SchemaVersion, r.Kind, r.Partial, r.Verdict, r.SLOs, r.Best, r.Missed, r.Seed, r.Notes, r.Curve, r.Violation,
	}, nil
}

// Report is the outcome of a search. See [experiment.SearchRecord] for the fields.
type Report struct {
	SchemaVersion int            `json:"schema_version"`
	Kind          string         `json:"kind"`
	Partial       bool           `json:"partial"`
	Verdict       string         `json:"verdict"`
	SLOs          []string       `json:"slos"`
	Best          float64        `json:"best_ops_per_s"`
	Missed        float64        `json:"missed_ops_per_s"`
	Seed          uint64         `json:"seed"`
	Notes         []string       `json:"notes,omitempty"`
	Curve         []*Point       `json:"curve"`
	Violation     *result.Safety `json:"violation,omitempty"`
}

// Page returns the report in readable form.
func (r *Report) Page() *table.Page {
	return (&experiment.SearchRecord{
		Partial: r.Partial, Verdict: r.Verdict, SLOs: r.SLOs, Best: r.Best, Missed: r.Missed, Seed: r.Seed,
		Notes: r.Notes, Curve: r.Curve, Violation: r.Violation,
	}).Page()
}

// JSON writes the report as JSON.
func (r *Report) JSON(w io.Writer) error {
	out := *r
	out.Curve = table.List(r.Curve)
	return table.JSON(w, &out)
}
