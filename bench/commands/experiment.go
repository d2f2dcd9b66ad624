package commands

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// experimentConfig holds the flags of an experiment: a command that makes several runs, or one run with many faults. An
// experiment accepts the flags of the run command as well as its own.
type experimentConfig struct {
	runConfig
	fs   *pflag.FlagSet
	many bool // the experiment makes many short runs, so per-run progress is shown only with --verbose
}

// newExperiment returns the default configuration for the experiment command cmd.
func newExperiment(cmd *cobra.Command, name string) *experimentConfig {
	c := &experimentConfig{fs: cmd.Flags()}
	c.Config = bench.DefaultConfig()
	c.Name = name
	if cmd.Args == nil {
		cmd.Args = cli.NoArgs
	}
	return c
}

// experiment adds the flags of the run command to cmd. When cmd executes, it calls plan after all settings have been
// read, and runs the resulting plan. file says what --output receives.
func (a *app) experiment(cmd *cobra.Command, c *experimentConfig, file string, plan func() (experiment.Plan,
	error)) *cobra.Command {
	cli.Add(c.fs, runTable(&c.Config), outputTable(&c.output, file, formats))
	a.ConfigFlags(cmd, func() error {
		deriveSettings(c.fs, &c.Config)
		p, err := plan()
		if err != nil {
			return err
		}
		return a.runPlan(c, p)
	})
	return cmd
}

// runPlan runs an experiment. It reports invalid plans and settings before it starts anything.
func (a *app) runPlan(c *experimentConfig, plan experiment.Plan) error {
	if err := a.checkOutputs(&c.output, &c.Config); err != nil {
		return err
	}
	first, err := plan.First(c.Config)
	if err == nil {
		err = first.Validate()
	}
	if err == nil {
		err = checkObjectives(&first)
	}
	if err != nil {
		return cli.Exit(cli.ExitUsage, err)
	}
	if a.planned != nil {
		a.planned(&c.runConfig, plan)
	}
	var r experiment.Record
	stopped, err := a.supervise(&c.runConfig, &first, c.many, func(ctx context.Context, p *progress) (err error) {
		lab := experiment.NewLab(c.Config, p.log)
		p.follow(lab)
		if err := checkCPULimit(ctx, plan, first); err != nil {
			return err
		}
		r, err = plan.Run(ctx, lab)
		return err
	})
	if err != nil {
		return err
	}
	if c.output.plots != "" {
		if err := writePlots(c.output.plots, report.SystemsPlots(r)); err != nil {
			a.outputFailed(err)
		}
	}
	if sweep, ok := r.(*experiment.SweepRecord); ok {
		if err := report.WriteSweepDir(sweep); err != nil {
			a.outputFailed(err)
		} else if !c.output.quiet {
			a.Warnf("the page with the histograms is %s", filepath.Join(sweep.Dir, report.SweepDirPage))
		}
	}
	return a.finish(r, &c.output, stopped && !c.many)
}

// supervise calls run with the setup that every benchmark needs: it checks for data left by killed runs, handles
// signals, and shows progress relative to the planned duration. It reports whether a signal stopped the load.
func (a *app) supervise(c *runConfig, planned *bench.Config, many bool,
	run func(context.Context, *progress) error) (stopped bool, err error) {
	a.Begin()
	processes := 1
	if planned.Cluster != bench.Remote && planned.Cluster != bench.InProc && len(planned.Hosts) == 0 {
		processes += planned.Nodes
	}
	if share, ok := machine.MemoryShare(processes); ok {
		debug.SetMemoryLimit(share)
	}
	if c.Cluster != bench.Remote {
		a.leftovers(c.DataDir)
	} else {
		a.leftovers(os.TempDir())
	}
	ctx, stop, release := a.signals()
	defer release()
	p := a.newProgress(&c.output, planned)
	c.Stop, c.Debug, c.Unwritten = stop, p.debug, a.outputFailed
	if !many || c.output.verbose {
		c.Log, c.Progress = p.log, p.interval
	}
	err = run(ctx, p)
	p.end()
	release()
	return await.Closed(stop), runError(err)
}

// finish writes the record to the --output file and the report to standard output. The returned error carries the exit
// code for the verdict.
func (a *app) finish(r experiment.Record, o *outputConfig, stopped bool) error {
	a.saveRecord(r, o)
	return a.conclude(r, o, stopped)
}

// seed returns the value of --seed. If none was given, it picks one at random and stores it.
func (c *experimentConfig) seed() uint64 {
	c.Load.Seed = cmp.Or(c.Load.Seed, result.RandomSeed())
	return c.Load.Seed
}
