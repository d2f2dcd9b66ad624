// Package failover is plumbing for the benchmark: it measures how long a cluster is unavailable after it loses a node.
//
// Deprecated: Use [experiment.Failover], which this package wraps.
package failover

//lint:file-ignore SA1019 A deprecated wrapper may use other deprecated names.

import (
	"context"
	"io"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/internal/legacy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// SchemaVersion and Kind identify the JSON form of a Report.
const (
	SchemaVersion = 1
	Kind          = experiment.KindFailover
)

// Runner has the signature of [bench.Run].
type Runner func(context.Context, bench.Config) (*result.Result, error)

// LossesMin is the smallest number of faults that gives a meaningful distribution.
const LossesMin = experiment.LossesMin

// Distribution summarizes one duration over all faults.
type Distribution = experiment.Distribution

// Plan is a series of faults. See [experiment.Failover] for the fields.
type Plan struct {
	Fault string
	Kills int
	Down  time.Duration
	Gap   time.Duration
	Seed  uint64 // determines the times of the faults and the load
}

func (p *Plan) experiment() *experiment.Failover {
	return &experiment.Failover{Fault: p.Fault, Kills: p.Kills, Down: p.Down, Gap: p.Gap}
}

// Check returns an error if the plan is invalid.
func (p *Plan) Check() error {
	_, _, err := p.Schedule()
	return err
}

// Schedule returns the faults of the plan and the duration of a run that covers them.
func (p *Plan) Schedule() ([]cluster.Fault, time.Duration, error) {
	var c bench.Config
	c.Load.Seed = p.Seed
	c, err := p.experiment().First(c)
	return c.Faults, c.Load.Duration, err
}

// Run runs the plan under the load of c. The plan sets the faults, the duration and the seed.
func Run(ctx context.Context, run Runner, c bench.Config, p Plan) (*Report, error) {
	c.Load.Seed = p.Seed
	r, err := legacy.Run[*experiment.FailoverRecord](ctx, p.experiment(), run, c, nil)
	if err != nil {
		return nil, err
	}
	return report(r), nil
}

// Summarize returns the report for a finished run that had the faults of the plan.
func Summarize(r *result.Result, p Plan) *Report {
	// The distributions depend only on r, so any valid plan produces them, even if p is incomplete.
	valid := &experiment.Failover{Fault: "kill:leader", Kills: 1, Down: time.Second, Gap: time.Second}
	out := report(legacy.Evaluate[*experiment.FailoverRecord](valid, r))
	out.Fault, out.Asked, out.Run = p.Fault, p.Kills, r
	return out
}

// Report is the outcome of a plan. See [experiment.FailoverRecord] for the fields.
type Report struct {
	SchemaVersion int            `json:"schema_version"`
	Kind          string         `json:"kind"`
	Fault         string         `json:"fault"`
	Seed          uint64         `json:"seed"`
	Asked         int            `json:"losses_asked"`
	Losses        int            `json:"losses"`
	Distributions []Distribution `json:"distributions_ns"`
	Notes         []string       `json:"notes,omitempty"`
	Run           *result.Result `json:"run"`
}

func report(r *experiment.FailoverRecord) *Report {
	return &Report{r.SchemaVersion, r.Kind, r.Fault, r.Seed, r.Asked, r.Losses, r.Distributions, r.Notes, r.Run}
}

// Page returns the report in readable form.
func (r *Report) Page() *table.Page {
	return (&experiment.FailoverRecord{
		Fault: r.Fault, Seed: r.Seed, Asked: r.Asked, Losses: r.Losses,
		Distributions: r.Distributions, Notes: r.Notes, Run: r.Run,
	}).Page()
}

// JSON writes the report as JSON.
func (r *Report) JSON(w io.Writer) error {
	out := *r
	out.Distributions = table.List(r.Distributions)
	return table.JSON(w, &out)
}
