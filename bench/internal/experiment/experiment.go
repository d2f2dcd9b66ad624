// Package experiment implements the measurements that need several runs or many
// faults (repeat, sweep, search, failover, groups, metastability and scenario). Each experiment is a Plan whose fields are the
// flags of its subcommand. Running a Plan produces a Record with a verdict, which can be saved as JSON or rendered as a
// page.
package experiment

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"runtime/debug"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/userfile"
)

// Plan describes an experiment.
type Plan interface {
	// First derives the settings of the first run from the user's settings. If the plan is invalid, it returns an error
	// that names the offending flags.
	First(chosen bench.Config) (bench.Config, error)
	// Run performs the runs. If it returns an error, there is nothing to report.
	Run(ctx context.Context, l *Lab) (Record, error)
}

// Record is the outcome of an experiment.
type Record interface {
	Page() *render.Page
	// Outcome returns the verdict, which determines the exit code, and reports whether the experiment was interrupted.
	// The verdict is either one that result.Result uses or one specific to the experiment.
	Outcome() (verdict string, partial bool)
}

// GeneralVerdict returns the verdict of a run or a comparison that an experiment's verdict amounts to: result.OK,
// Missed, Invalid or Violated, compare.Regression, or Failed. Exit codes and test results depend on it.
func GeneralVerdict(verdict string) string {
	switch verdict {
	case None, NotRecovered:
		return result.Missed
	case compare.Inconclusive, Generator, Busy, NotShown:
		return result.Invalid
	case result.Missed, result.Invalid, result.Violated, compare.Regression, Failed:
		return verdict
	}
	return result.OK
}

// Head is embedded in every experiment record and identifies its kind. The record of a plain run has no kind.
type Head struct {
	SchemaVersion int    `json:"schema_version"`
	Kind          string `json:"kind"`
}

// schemaVersion is the current schema version of all record kinds. Fields may be added but never removed.
const schemaVersion = 1

// kinds maps each kind to a constructor of an empty record, for Decode.
var kinds = map[string]func() Record{
	compare.Kind:      func() Record { return &compare.Report{} },
	KindFailover:      func() Record { return &FailoverRecord{} },
	KindGroups:        func() Record { return &GroupsRecord{} },
	KindMetastability: func() Record { return &MetastabilityRecord{} },
	KindRepeat:        func() Record { return &RepeatRecord{} },
	KindScenario:      func() Record { return &ScenarioRecord{} },
	KindSearch:        func() Record { return &SearchRecord{} },
	KindSweep:         func() Record { return &SweepRecord{} },
}

// Decode decodes the record of an experiment. It returns nil, nil if text is the record of a plain run.
func Decode(text []byte) (Record, error) {
	var head Head
	objects, err := userfile.SplitJSON(text)
	if err == nil && len(objects) > 1 {
		return nil, fmt.Errorf("the file holds %d records; give each a file of its own", len(objects))
	}
	if err == nil {
		err = json.Unmarshal(text, &head)
	}
	if err != nil {
		return nil, fmt.Errorf("not a recorded run or experiment: %w; 'paxbench run --output FILE' records one", err)
	}
	empty, known := kinds[head.Kind]
	switch {
	case head.Kind == "":
		return nil, nil
	case !known:
		return nil, fmt.Errorf("this build does not know records of kind %q: use the build that recorded it", head.Kind)
	case head.SchemaVersion > schemaVersion: // check first: a newer schema may change field types
		return nil, fmt.Errorf("schema_version %d, and this build reads %d: use the build that recorded it",
			head.SchemaVersion, schemaVersion)
	}
	r := empty()
	if err := json.Unmarshal(text, r); err != nil {
		return nil, err
	}
	if err := checkComplete(r); err != nil {
		return nil, err
	}
	switch r.(type) {
	case *FailoverRecord, *MetastabilityRecord:
		if RunOf(r) == nil {
			return nil, fmt.Errorf("the record does not contain its run")
		}
		return r, RunOf(r).Validate()
	}
	return r, nil
}

// RunOf returns the single run in a record, or nil if the experiment has several runs.
func RunOf(r Record) *result.Result {
	switch r := r.(type) {
	case *FailoverRecord:
		return r.Run
	case *MetastabilityRecord:
		return r.Run
	}
	return nil
}

// Lab performs the runs of an experiment.
type Lab struct {
	Config bench.Config // the user's settings
	Bench  func(context.Context, bench.Config) (*result.Result, error)
	Log    func(format string, args ...any)

	runs int
}

// NewLab returns a Lab that uses the settings c and sends progress messages to log.
func NewLab(c bench.Config, log func(format string, args ...any)) *Lab {
	return &Lab{Config: c, Bench: bench.Run, Log: log}
}

// run performs one run. Every run after the first writes its profiles to its own subdirectory, so that it does not
// overwrite earlier ones.
func (l *Lab) run(ctx context.Context, c bench.Config) (*result.Result, error) {
	if l.runs++; l.runs > 1 && c.ProfileDir != "" && c.ProfileDir == l.Config.ProfileDir {
		c.ProfileDir = filepath.Join(c.ProfileDir, fmt.Sprintf("run-%d", l.runs))
	}
	return l.Bench(ctx, c)
}

// measure performs a run of a round, and checks its objectives. Only the experiment's first run probes the machine. A
// repetition that is cut short counts as ErrInterrupted, so that the earlier, complete run stays.
func (l *Lab) measure(ctx context.Context, c bench.Config, retry bool) (*result.Result, error) {
	debug.FreeOSMemory() // release the previous run's memory
	c.NoProbe = c.NoProbe || l.runs > 0
	r, err := l.run(ctx, c)
	if err != nil {
		return nil, err
	}
	if retry && r.Partial && !r.Violates() {
		return nil, bench.ErrInterrupted
	}
	r.Check(c.SLOs)
	return r, nil
}

// retry calls measure until it no longer returns rounds.ErrDisturbed, at most three times. It is for an experiment whose
// next run depends on this one, so that a repetition cannot wait for the end of a round.
func (l *Lab) retry(ctx context.Context, measure func(retry bool) error) error {
	return rounds.Plan[int]{Cases: []int{0}, Rounds: 1, Stop: l.Config.Stop, RetryFor: math.MaxInt64,
		Measure: func(t rounds.Turn[int]) error { return measure(t.Retry) }}.Run(ctx)
}

// afterRun returns what rounds.Plan.Measure must return once it has recorded r.
func afterRun(r *result.Result) error {
	switch {
	case r.Partial:
		return bench.ErrInterrupted
	case r.Judge().Retry:
		return rounds.ErrDisturbed
	}
	return nil
}
