package experiment

import (
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/result"
)

// checkComplete returns an error if a decoded record lacks a part that its Page method dereferences. Without this
// check, a hand-edited file would cause a panic.
func checkComplete(r Record) error {
	switch r := r.(type) {
	case *SearchRecord:
		if r.Verdict == result.Violated && r.Violation == nil {
			return errors.New("the record reports a safety violation but does not describe it")
		}
		for i, p := range r.Curve {
			if p == nil || len(p.Runs) == 0 {
				return fmt.Errorf("curve[%d] has no runs", i)
			}
		}
	case *RepeatRecord:
		if len(r.Runs) == 0 || slices.Contains(r.Runs, nil) {
			return errors.New("the record does not contain its runs")
		}
		for i, run := range r.Runs {
			if err := run.Validate(); err != nil {
				return fmt.Errorf("runs[%d]: %w", i, err)
			}
		}
	case *SweepRecord:
		for i, row := range r.Rows {
			if row.Run == nil {
				continue
			}
			if err := row.Run.Validate(); err != nil {
				return fmt.Errorf("rows[%d]: %w", i, err)
			}
		}
		if r.Summaries != nil && len(r.Summaries) == 0 {
			return errors.New("the list of summaries is empty")
		}
	case *GroupsRecord:
		if slices.Contains(r.Runs, nil) {
			return errors.New("one of the runs is null")
		}
	case *compare.Report:
		if slices.Contains(slices.Concat(r.RecordsA, r.RecordsB), nil) {
			return errors.New("one of the runs is null")
		}
		for i, m := range r.Metrics {
			hasInterval := m.Lo != nil && m.Hi != nil
			if m.Lo != nil && !hasInterval || !m.Exact && m.Verdict == compare.Better &&
				(!hasInterval || m.Ratio == nil) {
				return fmt.Errorf("metrics[%d] lacks its ratio or its interval", i)
			}
		}
	}
	return nil
}
