// Package sweep is plumbing for the benchmark: it measures every combination of several settings.
//
// Deprecated: Use [experiment.Sweep], which this package wraps.
package sweep

//lint:file-ignore SA1019 A deprecated wrapper may use other deprecated names.

import (
	"context"
	"io"
	"slices"
	"strconv"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/internal/legacy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// SchemaVersion and Kind identify the JSON form of a Report.
const (
	SchemaVersion = 1
	Kind          = experiment.KindSweep
)

// Runner has the signature of [bench.Run].
type Runner func(context.Context, bench.Config) (*result.Result, error)

// PointsMax is the largest number of points that Combine returns.
const PointsMax = 10_000

// Axis is a setting and the values that it takes.
type Axis = experiment.Axis

// Setting is a setting and its value at one point.
type Setting = experiment.Setting

// Point is one combination of settings.
type Point = experiment.Point

// ParseAxis parses "name=v1,v2". See [experiment.ParseAxis].
func ParseAxis(text string) (Axis, error) { return experiment.ParseAxis(text) }

// Combine returns all combinations of the axes. See [experiment.Combine].
func Combine(axes []Axis, repeats int) ([]Point, error) { return experiment.Combine(axes, repeats) }

// Config describes a sweep.
type Config struct {
	Points []Point
	Dir    string // directory for the records, created if necessary
	Again  bool   // If true, points that already have a record are measured again.
	Run    Runner
	Stop   <-chan struct{}                  // Closing it ends the sweep before the next point.
	Log    func(format string, args ...any) // optional receiver of progress messages
}

// Run measures the points in order. If a point fails, its row holds the error and the sweep continues.
func Run(ctx context.Context, c Config) (*Report, error) {
	// experiment.Sweep overrides some settings of each point, but c.Run must receive them unchanged. The copies
	// therefore carry their index in Name, which lets run look up the original.
	plan := &experiment.Sweep{Points: slices.Clone(c.Points), Dir: c.Dir, Again: c.Again}
	original := map[string]bench.Config{}
	for i, p := range c.Points {
		name := strconv.Itoa(i)
		plan.Points[i].Config.Name, original[name] = name, p.Config
	}
	run := func(ctx context.Context, point bench.Config) (*result.Result, error) {
		return c.Run(ctx, original[point.Name])
	}
	r, err := legacy.Run[*experiment.SweepRecord](ctx, plan, run, bench.Config{Stop: c.Stop}, c.Log)
	if err != nil {
		return nil, err
	}
	out := &Report{SchemaVersion: r.SchemaVersion, Kind: r.Kind, Partial: r.Partial, Dir: r.Dir}
	for _, row := range r.Rows {
		out.Rows = append(out.Rows, Row(row))
	}
	return out, nil
}

// Row is the outcome of one point. See [experiment.SweepRow] for the fields.
type Row experiment.SweepRow

// Violated reports whether the run violated safety.
func (r *Row) Violated() bool { return r.Safety == result.Violated }

// Report is the outcome of a sweep. See [experiment.SweepRecord] for the fields.
type Report struct {
	SchemaVersion int    `json:"schema_version"`
	Kind          string `json:"kind"`
	Partial       bool   `json:"partial"`
	Dir           string `json:"dir"`
	Rows          []Row  `json:"rows"`
}

// Page returns the report in readable form.
func (r *Report) Page() *table.Page {
	record := &experiment.SweepRecord{Partial: r.Partial, Dir: r.Dir}
	for _, row := range r.Rows {
		record.Rows = append(record.Rows, experiment.SweepRow(row))
	}
	return record.Page()
}

// JSON writes the report as JSON.
func (r *Report) JSON(w io.Writer) error {
	out := *r
	out.Rows = table.List(r.Rows)
	return table.JSON(w, &out)
}
