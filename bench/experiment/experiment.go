// Package experiment holds the measurements that take several runs, or many faults in one run: sweep, search, failover,
// metastability and scenario. Each is a Plan, whose fields are the flags of its subcommand. Its runs make a Record with a
// verdict, which is a file as JSON and a page for people.
package experiment

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/compare"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/bounded"
)

// Plan says what an experiment does.
type Plan interface {
	// First gives the settings of the first run, made from those that the user chose. An error says what is wrong with the
	// plan, in the words of the flags.
	First(chosen bench.Config) (bench.Config, error)
	// Run makes the runs. An error means that there is nothing to report.
	Run(ctx context.Context, l *Lab) (Record, error)
}

// Record is the outcome of an experiment.
type Record interface {
	Page() *table.Page
	// Outcome gives the verdict, which decides the exit code, and reports whether the experiment was interrupted. It is one of
	// those of result.Result, or of the kind's own.
	Outcome() (verdict string, partial bool)
}

// Head begins every record: it tells its kind from that of a run, whose record has none.
type Head struct {
	SchemaVersion int    `json:"schema_version"`
	Kind          string `json:"kind"`
}

// schemaVersion is the newest version of all kinds. Fields are only ever added to them.
const schemaVersion = 1

// kinds makes an empty record of each kind, for the decoder.
var kinds = map[string]func() Record{
	compare.Kind:      func() Record { return &compare.Report{} },
	KindFailover:      func() Record { return &FailoverRecord{} },
	KindGroups:        func() Record { return &GroupsRecord{} },
	KindMetastability: func() Record { return &MetastabilityRecord{} },
	KindScenario:      func() Record { return &ScenarioRecord{} },
	KindSearch:        func() Record { return &SearchRecord{} },
	KindSweep:         func() Record { return &SweepRecord{} },
}

// Decode reads the record of an experiment; nil: it is that of a run.
func Decode(text []byte) (Record, error) {
	var head Head
	objects, err := bounded.SplitJSON(text)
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
	case head.SchemaVersion > schemaVersion: // before a field that has another type there
		return nil, fmt.Errorf("schema_version %d, and this build reads %d: use the build that recorded it", head.SchemaVersion, schemaVersion)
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

// RunOf gives the run that a record is about; nil: it is about several.
func RunOf(r Record) *result.Result {
	switch r := r.(type) {
	case *FailoverRecord:
		return r.Run
	case *MetastabilityRecord:
		return r.Run
	}
	return nil
}

// Lab makes the runs of an experiment.
type Lab struct {
	Config bench.Config // as the user chose it
	Bench  func(context.Context, bench.Config) (*result.Result, error)
	Log    func(format string, args ...any)

	runs int
}

// NewLab returns a lab for the settings, which tells log what happens.
func NewLab(c bench.Config, log func(format string, args ...any)) *Lab {
	return &Lab{Config: c, Bench: bench.Run, Log: log}
}

// run makes one run. From the second on each has a directory of its own for its profiles, which would otherwise replace
// those of the run before.
func (l *Lab) run(ctx context.Context, c bench.Config) (*result.Result, error) {
	if l.runs++; l.runs > 1 && c.ProfileDir != "" && c.ProfileDir == l.Config.ProfileDir {
		c.ProfileDir = filepath.Join(c.ProfileDir, fmt.Sprintf("run-%d", l.runs))
	}
	return l.Bench(ctx, c)
}
