package report

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/userfile"
)

// This file maintains the published figures: it records the experiments that a directory lists, and generates
// BENCHMARKS.md from the records.

// Recorder describes a recording of the published set.
type Recorder struct {
	Dir    string // directory of the published set
	Work   string // directory for the records of the single runs
	Rounds int
	Flags  string // more flags for every run
}

// retryPerRow is how much time each configuration adds to its experiment's budget for repeating disturbed runs. The
// budget makes a recording of five rounds at most about 10% longer.
const retryPerRow = 1500 * time.Millisecond

// A Recording is an experiment that is ready to run.
type Recording struct {
	*PublishedExperiment
	Sweep *experiment.Sweep
	flags []string // each row's flags, followed by Recorder.Flags
}

// Plan returns the experiments whose names match only. It checks the settings of all of them, so that a mistake is
// reported before anything is measured.
func (c Recorder) Plan(set []*PublishedExperiment, only *regexp.Regexp, b experiment.PointBuilder) ([]Recording, error) {
	var all []Recording
	for _, e := range set {
		r := Recording{PublishedExperiment: e, Sweep: &experiment.Sweep{Dir: filepath.Join(c.Work, e.Name),
			WholeRounds: true, RetryFor: time.Duration(len(e.Rows)*e.Times) * retryPerRow}}
		for i, row := range e.Rows {
			r.flags = append(r.flags, strings.TrimSpace(e.Flags[i]+" "+c.Flags))
			for round := 1; round <= c.Rounds*e.Times; round++ {
				p := experiment.Point{Settings: []experiment.Setting{row}, Repeat: round}
				if err := b.Set(&p, strings.Fields(fmt.Sprintf("--no-probe --seed %d %s", round, r.flags[i]))); err != nil {
					return nil, fmt.Errorf("experiment %s, %s: %w", e.Name, row.Value, err)
				}
				// A control row has the baseline's settings, so only its label gives it a separate result file.
				p.All = append(p.All, row.Value)
				r.Sweep.Points = append(r.Sweep.Points, p)
			}
		}
		if only.MatchString(e.Name) && len(e.Rows) > 0 {
			all = append(all, r)
		}
	}
	return all, nil
}

// done reports whether this build has already published the experiment with the same settings.
func (r *Recording) done(rounds int) bool {
	old := r.Record
	if _, err := os.Stat(r.Sweep.Dir); err != nil || old == nil || old.Env.Build != env.Build() ||
		!slices.Equal(old.Flags, r.flags) {
		return false
	}
	return slices.EqualFunc(old.Summaries, r.Rows, func(s experiment.Summary, row experiment.Setting) bool {
		return s.Settings[0] == row && s.Rounds == rounds && s.Figures != nil
	})
}

// Record measures the experiments, and saves each as soon as it is complete. A failed run does not stop the others, but
// shows in the verdict. base supplies the stop signal and the progress callbacks of the runs.
func (c Recorder) Record(ctx context.Context, all []Recording, base bench.Config,
	log func(string, ...any)) (worst string, err error) {
	worst, begin := result.OK, time.Now()
	for i, r := range all {
		lab := experiment.NewLab(base, func(format string, args ...any) {
			log("%s %s (%d/%d): %s", time.Since(begin).Round(time.Second), r.Name, i+1, len(all),
				fmt.Sprintf(format, args...))
		})
		if r.done(c.Rounds * r.Times) {
			lab.Log("already recorded")
			continue
		}
		verdict, err := r.run(ctx, lab, c.Dir)
		if err != nil {
			return "", err
		}
		if verdict == result.Violated || verdict == experiment.Failed && worst == result.OK {
			worst = verdict
		}
	}
	return worst, nil
}

// run measures the experiment and writes its record into dir.
func (r *Recording) run(ctx context.Context, lab *experiment.Lab, dir string) (verdict string, err error) {
	measured, err := r.Sweep.Run(ctx, lab)
	if err != nil {
		return "", err
	}
	verdict, partial := measured.Outcome()
	if partial {
		return "", bench.ErrInterrupted
	}
	record, err := Compact(measured.(*experiment.SweepRecord), os.DirFS(r.Sweep.Dir), r.flags)
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(record)
	if err != nil {
		return "", fmt.Errorf("benchmarks: %w", err)
	}
	file := filepath.Join(dir, r.File())
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return "", fmt.Errorf("benchmarks: %w", err)
	}
	if err := userfile.Write(file, append(text, '\n')); err != nil {
		return "", err
	}
	for _, s := range record.Summaries {
		for _, reason := range s.Reasons {
			lab.Log("%s: %s", s.Name(), reason)
		}
	}
	lab.Log("wrote %s", file)
	return verdict, nil
}
