package measure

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
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
)

// recordConfig holds the flags of 'benchmarks --record'.
type recordConfig struct {
	work   string // directory for the records of the single runs
	rounds int
	only   string
	flags  string
}

// retryPerRow is how much time each configuration adds to its experiment's budget for repeating disturbed runs. The
// budget makes a recording of five rounds at most about 10% longer.
const retryPerRow = 1500 * time.Millisecond

// A recording is an experiment that is ready to run.
type recording struct {
	*report.PublishedExperiment
	flags []string // each row's flags, followed by --flags
	sweep *experiment.Sweep
}

// recordings returns the selected experiments of the published set in dir. It checks the settings of all of them, so
// that a mistake is reported before anything is measured.
func (c *recordConfig) recordings(dir string) (all []recording, err error) {
	only, err := regexp.Compile("^(" + c.only + ")")
	if err != nil {
		return nil, cli.Usagef("--only: %v", err)
	}
	set, err := report.ReadPublished(os.DirFS(dir))
	if err != nil {
		return nil, err
	}
	if set == nil {
		return nil, cli.Usagef("--record: %s has no experiments.txt, which lists what to record", dir)
	}
	for _, e := range set.Experiments {
		r := recording{PublishedExperiment: e, sweep: &experiment.Sweep{Dir: filepath.Join(c.work, e.Name),
			WholeRounds: true, RetryFor: time.Duration(len(e.Rows)) * retryPerRow}}
		for i, row := range e.Rows {
			r.flags = append(r.flags, strings.TrimSpace(e.Flags[i]+" "+c.flags))
			for round := 1; round <= c.rounds; round++ {
				fs, config, err := parseSettings(strings.Fields(fmt.Sprintf("--no-probe --seed %d %s", round,
					r.flags[i])),
					false)
				if err != nil {
					return nil, cli.Usagef("experiment %s, %s: %v", e.Name, row.Value, err)
				}
				p := experiment.Point{Settings: []experiment.Setting{row}, Repeat: round, Config: *config}
				// A control row has the baseline's settings, so only its label gives it a separate result file.
				p.All = append(allSettings(fs, &p), row.Value)
				r.sweep.Points = append(r.sweep.Points, p)
			}
		}
		if only.MatchString(e.Name) && len(e.Rows) > 0 {
			all = append(all, r)
		}
	}
	if len(all) == 0 {
		return nil, cli.Usagef("--only %s: no experiment in %s has such a name", c.only, dir)
	}
	return all, nil
}

// done reports whether this build has already published the experiment with the same settings.
func (r *recording) done(rounds int) bool {
	old := r.Record
	if _, err := os.Stat(r.sweep.Dir); err != nil || old == nil || old.Env.Build != env.Build() ||
		!slices.Equal(old.Flags, r.flags) {
		return false
	}
	return slices.EqualFunc(old.Summaries, r.Rows, func(s experiment.Summary, row experiment.Setting) bool {
		return s.Settings[0] == row && s.Rounds == rounds && s.Figures != nil
	})
}

// recordPublished measures the experiments of the published set in dir, and saves each as soon as it is complete. A
// failed run does not stop the others, but makes the command exit with an error.
func (a *app) recordPublished(dir string, c *recordConfig) error {
	all, err := c.recordings(dir)
	if err != nil {
		return err
	}
	worst, begin := result.OK, time.Now()
	first := &runConfig{Config: all[0].sweep.Points[0].Config}
	_, err = a.supervise(first, &first.Config, true, func(ctx context.Context, p *progress) error {
		for i, r := range all {
			log := func(format string, args ...any) {
				p.log("%s %s (%d/%d): %s", time.Since(begin).Round(time.Second), r.Name, i+1, len(all),
					fmt.Sprintf(format, args...))
			}
			if r.done(c.rounds) {
				log("already recorded")
				continue
			}
			verdict, err := r.run(ctx, experiment.NewLab(first.Config, log), dir)
			if err != nil {
				return err
			}
			if verdict == result.Violated || verdict == experiment.Failed && worst == result.OK {
				worst = verdict
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return verdictCode(worst, false)
}

// run measures the experiment and writes its record into dir.
func (r *recording) run(ctx context.Context, lab *experiment.Lab, dir string) (verdict string, err error) {
	measured, err := r.sweep.Run(ctx, lab)
	if err != nil {
		return "", err
	}
	verdict, partial := measured.Outcome()
	if partial {
		return "", bench.ErrInterrupted
	}
	record, err := report.Compact(measured.(*experiment.SweepRecord), os.DirFS(r.sweep.Dir), r.flags)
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
	if err := output.Write(file, append(text, '\n')); err != nil {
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
