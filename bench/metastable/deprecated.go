// Package metastable is plumbing for the benchmark: it tests whether a cluster recovers from an overload.
//
// Deprecated: Use [experiment.Metastability], which this package wraps.
package metastable

//lint:file-ignore SA1019 A deprecated wrapper may use other deprecated names.

import (
	"cmp"
	"context"
	"io"
	"math"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/internal/legacy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// SchemaVersion and Kind identify the JSON form of a Report.
const (
	SchemaVersion = 1
	Kind          = experiment.KindMetastability
)

// Runner has the signature of [bench.Run].
type Runner func(context.Context, bench.Config) (*result.Result, error)

// The verdicts of a Report.
const (
	Recovered    = experiment.Recovered
	NotRecovered = experiment.NotRecovered
	Invalid      = result.Invalid
	Violated     = result.Violated
)

// Phase summarizes one phase of the load.
type Phase = experiment.Phase

// Plan is a load in three phases: normal, overload, and normal again. See [experiment.Metastability] for the fields.
type Plan struct {
	Peak     float64
	Usual    float64
	Overload float64
	Before   time.Duration
	For      time.Duration
	After    time.Duration
	Patience time.Duration
}

// DefaultPlan returns the plan of [experiment.DefaultMetastability].
func DefaultPlan() Plan { return Plan(experiment.DefaultMetastability()) }

// Check returns an error if the plan is invalid.
func (p *Plan) Check() error {
	_, err := (*experiment.Metastability)(p).First(bench.Config{})
	return err
}

// Run runs the plan on the cluster of c. log receives progress messages and may be nil.
func Run(ctx context.Context, run Runner, c bench.Config, p Plan, log func(string, ...any)) (*Report, error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	r, err := legacy.Run[*experiment.MetastabilityRecord](ctx, (*experiment.Metastability)(&p), run, c, log)
	if err != nil {
		return nil, err
	}
	return report(r), nil
}

// Judge returns the report for a finished run that had the phases of the plan.
func Judge(r *result.Result, p Plan) *Report {
	plan := experiment.Metastability(p)
	plan.Peak = cmp.Or(p.Peak, math.SmallestNonzeroFloat64) // Zero would make the plan measure the peak.
	out := report(legacy.Evaluate[*experiment.MetastabilityRecord](&plan, r))
	out.Peak, out.Run = p.Peak, r
	if p.Peak == 0 && out.Verdict != Violated {
		out.Verdict, out.Reasons = Invalid, []string{"the plan has no peak rate to compare the phases with"}
	}
	return out
}

// Report is the outcome of a plan. See [experiment.MetastabilityRecord] for the fields.
type Report struct {
	SchemaVersion int            `json:"schema_version"`
	Kind          string         `json:"kind"`
	Partial       bool           `json:"partial"`
	Verdict       string         `json:"verdict"`
	Reasons       []string       `json:"reasons,omitempty"`
	Seed          uint64         `json:"seed"`
	Peak          float64        `json:"peak_ops_per_s"`
	Usual         float64        `json:"usual"`
	Overload      float64        `json:"overload"`
	Recovered     int64          `json:"recovered_ns"`
	Bound         int64          `json:"p99_bound_ns"`
	Phases        []Phase        `json:"phases"`
	Run           *result.Result `json:"run"`
}

func report(r *experiment.MetastabilityRecord) *Report {
	return &Report{
		r.SchemaVersion, r.Kind, r.Partial, r.Verdict, r.Reasons, r.Seed,
		r.Peak, r.Usual, r.Overload, r.Recovered, r.Bound, r.Phases, r.Run,
	}
}

// Page returns the report in readable form.
func (r *Report) Page() *table.Page {
	return (&experiment.MetastabilityRecord{
		Partial: r.Partial, Verdict: r.Verdict, Reasons: r.Reasons, Seed: r.Seed, Peak: r.Peak, Usual: r.Usual,
		Overload: r.Overload, Recovered: r.Recovered, Bound: r.Bound, Phases: r.Phases, Run: r.Run,
	}).Page()
}

// JSON writes the report as JSON.
func (r *Report) JSON(w io.Writer) error {
	out := *r
	out.Phases = table.List(r.Phases)
	return table.JSON(w, &out)
}
