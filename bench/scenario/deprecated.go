// Package scenario is plumbing for the benchmark: it demonstrates split brain, holes and duelling proposers.
//
// Deprecated: Use [experiment.Scenario], which this package wraps.
package scenario

//lint:file-ignore SA1019 A deprecated wrapper may use other deprecated names.

import (
	"context"
	"io"
	"slices"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/internal/legacy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// SchemaVersion and Kind identify the JSON form of a Report.
const (
	SchemaVersion = 1
	Kind          = experiment.KindScenario
)

// Runner has the signature of [bench.Run].
type Runner func(context.Context, bench.Config) (*result.Result, error)

// The names of the scenarios.
const (
	SplitBrain = experiment.SplitBrain
	Holes      = experiment.Holes
	Duel       = experiment.Duel
)

// The verdicts of a Report.
const (
	Shown    = experiment.Shown
	NotShown = experiment.NotShown
	Violated = result.Violated
)

// Names lists all scenarios.
var Names = experiment.Scenarios

// Words maps the name of each scenario to its description.
var Words = experiment.ScenarioWords

// Row holds the counts of one run.
type Row = experiment.ScenarioRow

// RoundsDefault returns the default number of rounds for the named scenario.
func RoundsDefault(name string) int { return experiment.DefaultRounds(name) }

// Plan selects a scenario. See [experiment.Scenario] for the fields.
type Plan struct {
	Name   string
	Modes  []string
	Rounds int
}

func (p *Plan) experiment() *experiment.Scenario {
	return &experiment.Scenario{Name: p.Name, Modes: p.Modes, Rounds: p.Rounds}
}

// Check returns an error if the plan is invalid for a cluster of the given size.
func (p *Plan) Check(nodes int) error {
	_, err := p.experiment().First(bench.Config{Nodes: nodes})
	return err
}

// Run runs the plan on the cluster of c. given reports whether the caller has chosen the setting with that flag name;
// the scenario may override all other settings. log receives progress messages and may be nil.
func Run(ctx context.Context, run Runner, c bench.Config, p Plan, given func(flag string) bool,
	log func(string, ...any)) (*Report, error) {
	if err := p.Check(c.Nodes); err != nil {
		return nil, err
	}
	c.Faults = nil // The scenario brings its own.
	plan := p.experiment()
	plan.Chosen = func(to *bench.Config) {
		for flag, keep := range map[string]func(){
			"api":         func() { to.Load.API = c.Load.API },
			"backoff":     func() { to.Engine.Backoff = c.Engine.Backoff },
			"batch-bytes": func() { to.Engine.BatchBytes = c.Engine.BatchBytes },
			"clients":     func() { to.Load.Clients = c.Load.Clients },
			"duration":    func() { to.Load.Duration = c.Load.Duration },
			"fsync":       func() { to.Engine.Fsync = c.Engine.Fsync },
			"inflight":    func() { to.Load.Inflight = c.Load.Inflight },
			"keys":        func() { to.Load.Keys = c.Load.Keys },
			"one-node":    func() { to.Load.OneNode = c.Load.OneNode },
			"rate":        func() { to.Load.Rate = c.Load.Rate },
			"warmup":      func() { to.Load.Warmup = c.Load.Warmup },
			"window":      func() { to.Engine.Window = c.Engine.Window },
		} {
			if given(flag) {
				keep()
			}
		}
	}
	r, err := legacy.Run[*experiment.ScenarioRecord](ctx, plan, run, c, log)
	if err != nil {
		return nil, err
	}
	// Callers expect the rows in the order of p.Modes.
	slices.SortStableFunc(r.Rows,
		func(a, b Row) int { return slices.Index(p.Modes, a.Mode) - slices.Index(p.Modes, b.Mode) })
	return &Report{r.SchemaVersion, r.Kind, r.Scenario, r.Partial, r.Seed, r.Rounds, r.Verdict, r.Reasons, r.Rows}, nil
}

// Report is the outcome of a plan. See [experiment.ScenarioRecord] for the fields.
type Report struct {
	SchemaVersion int      `json:"schema_version"`
	Kind          string   `json:"kind"`
	Scenario      string   `json:"scenario"`
	Partial       bool     `json:"partial"`
	Seed          uint64   `json:"seed"`
	Rounds        int      `json:"rounds"`
	Verdict       string   `json:"verdict"`
	Reasons       []string `json:"reasons,omitempty"`
	Rows          []Row    `json:"rows"`
}

// Page returns the report in readable form.
func (r *Report) Page() *table.Page {
	return (&experiment.ScenarioRecord{
		Scenario: r.Scenario, Partial: r.Partial, Seed: r.Seed, Rounds: r.Rounds,
		Verdict: r.Verdict, Reasons: r.Reasons, Rows: r.Rows,
	}).Page()
}

// JSON writes the report as JSON.
func (r *Report) JSON(w io.Writer) error {
	out := *r
	out.Rows = table.List(r.Rows)
	return table.JSON(w, &out)
}
