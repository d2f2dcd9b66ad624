package main

import (
	"context"
	"math/rand/v2"
	"os"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// experimentConfig are the flags of a command that makes several runs, or one with many faults: those of run, and its own.
type experimentConfig struct {
	runConfig
	fs   *pflag.FlagSet
	many bool // short runs, whose intervals are shown only with --verbose
}

// newExperiment begins such a command. Its own flags come first in its help.
func newExperiment(cmd *cobra.Command, name string) *experimentConfig {
	c := &experimentConfig{fs: cmd.Flags()}
	c.Config = bench.DefaultConfig()
	c.Name = name
	if cmd.Args == nil {
		cmd.Args = noArgs
	}
	return c
}

// experiment gives the command the flags of run, and has it carry out the plan that is made when all flags are read.
func (a *app) experiment(cmd *cobra.Command, c *experimentConfig, file string, plan func() (experiment.Plan, error)) *cobra.Command {
	settingFlags(c.fs, &c.Config)
	pageFlags(c.fs, &c.output, file)
	configFlags(cmd, a, func() error {
		deriveSettings(c.fs, &c.Config)
		p, err := plan()
		if err != nil {
			return err
		}
		return a.perform(c, p)
	})
	return cmd
}

// perform carries out a plan. What is wrong with it or its settings is said before anything starts.
func (a *app) perform(c *experimentConfig, plan experiment.Plan) error {
	if err := a.checkOutputs(&c.output, &c.Config); err != nil {
		return err
	}
	first, err := plan.First(c.Config)
	if err == nil {
		err = first.Validate()
	}
	if err != nil {
		return &codeError{exitUsage, err}
	}
	var r experiment.Record
	stopped, err := a.conduct(&c.runConfig, &first, c.many, func(ctx context.Context, p *progress) (err error) {
		r, err = plan.Run(ctx, experiment.NewLab(c.Config, p.log))
		return err
	})
	if err != nil {
		return err
	}
	return a.conclude(r, &c.output, stopped && !c.many)
}

// conduct does what all runs need around them: it looks for what killed ones have left, watches for signals and shows
// progress, counted against the settings planned. It reports whether a signal has ended the load.
func (a *app) conduct(c *runConfig, planned *bench.Config, many bool, run func(context.Context, *progress) error) (stopped bool, err error) {
	a.begin()
	if c.Cluster != bench.Remote {
		a.leftovers(c.DataDir)
	} else {
		a.leftovers(os.TempDir())
	}
	ctx, stop, release := a.signals()
	defer release()
	p := a.newProgress(&c.output, planned)
	c.Stop, c.Debug, c.Unwritten = stop, p.debug, a.unwritten
	if !many || c.output.verbose {
		c.Log, c.Progress = p.log, p.interval
	}
	err = run(ctx, p)
	p.end()
	release()
	return isClosed(stop), runError(err)
}

// conclude writes the record to the file that was asked for, and the report to standard output. The verdict decides the exit
// code.
func (a *app) conclude(r experiment.Record, o *outputConfig, stopped bool) error {
	a.keep(r, o)
	if err := writePage(a.out, r, o.format, o.noColor); err != nil {
		return err
	}
	verdict, partial := r.Outcome()
	return verdictCode(verdict, partial || stopped)
}

var pageFormats = []string{"text", "json", "markdown"}

// pageFlags say where a report that has no form for other programs goes; file "": its record has no file.
func pageFlags(fs *pflag.FlagSet, o *outputConfig, file string) {
	o.format = "text"
	if file != "" {
		fs.StringVarP(&o.file, "output", "o", "", file)
	}
	fs.Var(&choice{value: &o.format, choices: pageFormats}, "format", "of the report: text, json or markdown")
	progressFlags(fs, o)
}

// seed is the seed that was given, or one for this time.
func (c *experimentConfig) seed() uint64 {
	if c.Load.Seed == 0 {
		c.Load.Seed = rand.Uint64() >> 1
	}
	return c.Load.Seed
}
