package report

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/userfile"
)

// This file writes the index and the page into the directory of a sweep, and reads such a directory.

const (
	// SweepDirPage is the file name of the HTML page.
	SweepDirPage = "sweep.html"
	// index holds the record of the latest sweep: the order of its points, and those that failed. Its name does not end
	// in .json, because scripts and other commands take each such file for a run.
	index = "sweep.index"
)

// WriteSweepDir writes the index and the page of a sweep.
func WriteSweepDir(r *experiment.SweepRecord) error {
	var record, page bytes.Buffer
	err := errors.Join(render.WriteJSON(&record, WithoutRuns(r)), ExperimentsHTML(&page, []Experiment{{Record: r}}))
	if err != nil {
		return err
	}
	return errors.Join(userfile.Write(filepath.Join(r.Dir, index), record.Bytes()),
		userfile.Write(filepath.Join(r.Dir, SweepDirPage), page.Bytes()))
}

// SweepDirRecords returns paths without the index and the page of a sweep, which a pattern such as results/* also matches. If
// there is nothing else, it returns all paths.
func SweepDirRecords(paths []string) []string {
	records := slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		name := filepath.Base(path)
		return name == index || name == SweepDirPage
	})
	if len(records) == 0 {
		return paths
	}
	return records
}

// WithoutRuns returns a copy of r that only names the files of its runs.
func WithoutRuns(r *experiment.SweepRecord) *experiment.SweepRecord {
	short := *r
	short.Rows = slices.Clone(r.Rows)
	for i := range short.Rows {
		short.Rows[i].Run = nil
	}
	return &short
}

// ReadSweepDir returns the latest sweep in dir with its runs. If there is no index, or the runs have changed since, it arranges
// all runs in dir by their settings. It calls warn for what it leaves out.
func ReadSweepDir(dir string, warn func(format string, args ...any)) (*experiment.SweepRecord, error) {
	files, err := userfile.Files(dir, ".json")
	if err != nil {
		return nil, err
	}
	r, err := readIndex(dir)
	if err == nil {
		listed := func(file string) bool {
			return slices.ContainsFunc(r.Rows, func(row experiment.SweepRow) bool { return row.File == filepath.Base(file) })
		}
		if others := slices.DeleteFunc(files, listed); len(others) > 0 {
			warn("%d records in %s are not part of its latest complete sweep; to include them, remove %s", len(others), dir, index)
		}
		return r, nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		warn("%s is ignored: %v", filepath.Join(dir, index), err)
	}
	var runs []*result.Result
	for _, file := range files {
		some, err := readRuns(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if some == nil {
			warn("%s is ignored, because it is not the record of a run", file)
		}
		runs = append(runs, some...)
	}
	if runs == nil {
		return nil, fmt.Errorf("%s is a directory without the record of a run; 'paxbench sweep --output DIR' fills one", dir)
	}
	slices.SortStableFunc(runs, func(a, b *result.Result) int { return a.Started.Compare(b.Started) })
	r = experiment.SweepOf(runs)
	r.Dir = dir
	return r, nil
}

func readIndex(dir string) (*experiment.SweepRecord, error) {
	text, err := userfile.ReadTextFile(filepath.Join(dir, index))
	if err != nil {
		return nil, err
	}
	record, err := experiment.Decode(text)
	r, ok := record.(*experiment.SweepRecord)
	if !ok {
		return nil, cmp.Or(err, errors.New("it is not the record of a sweep"))
	}
	if n := FillRows(r, dir); n > 0 {
		return nil, fmt.Errorf("%d of its runs were removed or replaced", n)
	}
	r.Dir = dir
	return r, nil
}

// FillRows gives each row of a decoded sweep its full record from dir, and returns how many are still missing. It skips
// a file that a later run has replaced.
func FillRows(r *experiment.SweepRecord, dir string) (missing int) {
	for i := range r.Rows {
		row := &r.Rows[i]
		if row.Run != nil || row.Error != "" {
			continue
		}
		var runs []*result.Result
		file := filepath.Join(dir, filepath.Base(row.File))
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // opening a pipe would hang
			runs, _ = readRuns(file) // an unreadable file counts as missing
		}
		if len(runs) == 1 && runs[0].Throughput.OpsPerSec == row.Ops && runs[0].Latency.Response == row.Response {
			row.Run = runs[0]
		} else {
			missing++
		}
	}
	return missing
}

// readRuns returns the runs in a file, or nil if it holds an experiment with several configurations.
func readRuns(file string) ([]*result.Result, error) {
	text, err := userfile.ReadTextFile(file)
	if err != nil {
		return nil, err
	}
	var head experiment.Head
	if json.Unmarshal(text, &head) == nil && head.Kind != "" && head.Kind != experiment.KindRepeat {
		return nil, nil
	}
	return result.DecodeAll(bytes.NewReader(text))
}
