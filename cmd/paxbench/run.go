package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/compare"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// runConfig holds the flags of the run and load commands.
type runConfig struct {
	bench.Config
	output outputConfig
}

// outputConfig holds the flags that control the report and the progress messages.
type outputConfig struct {
	file    string
	format  string
	quiet   bool
	verbose bool
	noColor bool
}

func newRun(a *app) *cobra.Command {
	c := &runConfig{Config: bench.DefaultConfig()}
	c.Name = "run"
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Start a cluster, load it, break things, check safety, and report (the main job; needs no argument)",
		Long: `run starts a cluster of real processes on this machine, drives load, optionally breaks nodes, reads every acknowledged
write back from every replica, and reports.

A fault is kind[:target][:name=value,...]@at+duration, as in kill:leader@5s+3s. 'paxbench help faults' lists the kinds: crashes,
pauses, partitions, slow links, disks that are slow, stuck, broken or full, and overload. Times count from the end of the
warm-up. Faults may not overlap. Links go through proxies only if a fault of the network is asked for, and files through
another layer only if a fault of the disk is.

Settings come from flags, else from the environment (--batch-bytes is PAXBENCH_BATCH_BYTES), else from --config, else from
the defaults.

The first ^C, SIGTERM or SIGHUP ends the load, checks what was written, and reports. That takes 30 seconds at most, and the
report says what is unchecked. The second ^C or SIGTERM ends everything at once. If a run was killed, the next one names the
data that it left in --data-dir, and offers to remove it.`,
		Example: `  paxbench run
  paxbench run --nodes 5 --rate 2000 --duration 20s --fault kill:leader@5s+5s --format json
  paxbench run --rate 2000 --fault partition:leader@3s+3s --fault stall-fsync:leader@9s+3s
  paxbench run --sm null --clients 1 --inflight 1 --slo 'p50<1ms'`,
		Args: noArgs,
	}
	fs := cmd.Flags()
	settingFlags(fs, &c.Config)
	historyFlag(fs, &c.Config)
	outputFlags(fs, &c.output)
	configFlags(cmd, a, func() error {
		deriveSettings(fs, &c.Config)
		return a.measure(c)
	})
	return cmd
}

// settingFlags adds the flags that configure a run. All commands that start runs share them.
func settingFlags(fs *pflag.FlagSet, c *bench.Config) {
	fs.Var(&choice{value: &c.Cluster, choices: []string{bench.Process, bench.InProc}, unsupported: map[string]string{
		"sim": "use process (real processes) or inproc (all nodes in this process)",
	}}, "cluster", "process: a real process per node; inproc: all nodes in this process")
	fs.IntVar(&c.Nodes, "nodes", c.Nodes, "replicas")
	fs.IntVar(&c.Procs, "procs", c.Procs,
		"threads (GOMAXPROCS) of each node; 0: GOMAXPROCS of the environment, else all cores. Where nodes share the cores, 1 saves processor time, and costs some throughput under full load")
	engineFlags(fs, &c.Engine)
	loadFlags(fs, &c.Load)
	generatorsFlag(fs, c)
	fs.Var(&repeated[cluster.Fault]{kind: "fault", value: &c.Faults, parse: cluster.ParseFault}, "fault", "kind[:target][:name=value,...]@at+duration, as in kill:leader@10s+5s (repeatable; see paxbench help faults)")
	sloFlag(fs, c)
	machineFlags(fs, c)
	fs.BoolVar(&c.Encrypt, "encrypt", false, "use TLS for all connections, with certificates made for this run")
	fs.StringVar(&c.ProfileDir, "profile", "", "write processor profiles of nodes and generator into this directory")
	decimal(fs)
}

// machineFlags adds the flags that control how a run uses the local machine. Records do not store these settings, so
// replay accepts the flags too.
func machineFlags(fs *pflag.FlagSet, c *bench.Config) {
	fs.StringVar(&c.DataDir, "data-dir", c.DataDir, "each run gets a fresh directory in here")
	fs.BoolVar(&c.KeepData, "keep-data", false, "leave the data there after the run (a run that failed always does)")
	fs.BoolVar(&c.AllowMemory, "allow-tmpfs", false, "accept a file system on which fsync keeps nothing, such as one in memory")
	fs.BoolVar(&c.NoProbe, "no-probe", false, "leave out the probes of the machine's limits")
}

func historyFlag(fs *pflag.FlagSet, c *bench.Config) {
	fs.StringVar(&c.History, "history", "", "keep the history of operations in this file, for paxbench verify (a run that violates safety always keeps it)")
}

// deriveSettings updates the settings that depend on other settings.
func deriveSettings(fs *pflag.FlagSet, c *bench.Config) {
	c.Load.SM, _ = load.ParseSM(c.Engine.StateMachine) // cannot fail: --sm only accepts what ParseSM accepts
	if c.Load.Ops > 0 && !fs.Changed("duration") {
		c.Load.Duration = 0 // the default duration must not end the run before --ops is reached
	}
}

func generatorsFlag(fs *pflag.FlagSet, c *bench.Config) {
	fs.IntVar(&c.Generators, "generators", 1, "processes that make the load, each with a share of the clients; their measurements are merged without loss")
}

func sloFlag(fs *pflag.FlagSet, c *bench.Config) {
	fs.Var(&repeated[result.SLO]{kind: "slo", value: &c.SLOs, parse: result.ParseSLO}, "slo", "objective, as in 'p99<5ms' or 'ops_per_s>100000' (repeatable); exit 3 if missed")
}

func outputFlags(fs *pflag.FlagSet, o *outputConfig) {
	o.format = "text"
	fs.StringVarP(&o.file, "output", "o", "", "write the full record to this file, as JSON")
	fs.Var(&choice{value: &o.format, choices: formats}, "format", "of the report: text, json, markdown, or go (for benchstat)")
	progressFlags(fs, o)
}

func progressFlags(fs *pflag.FlagSet, o *outputConfig) {
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "no progress")
	fs.BoolVarP(&o.verbose, "verbose", "v", false, "more progress")
	fs.BoolVar(&o.noColor, "no-color", false, "no colours; NO_COLOR and TERM=dumb are honoured too")
}

// measure runs the benchmark and writes its result.
func (a *app) measure(c *runConfig) error {
	if err := a.checkOutputs(&c.output, &c.Config); err != nil {
		return err
	}
	if err := c.Validate(); err != nil {
		return &codeError{exitUsage, err}
	}
	out, stopped, err := a.runOnce(c)
	if err != nil {
		return err
	}
	if err := render(a.out, out, c.output.format, c.output.noColor); err != nil {
		return err
	}
	return verdictCode(out.Outcome(), stopped)
}

// runOnce performs one run, checks its SLOs and writes its record. It reports whether a signal stopped the load.
func (a *app) runOnce(c *runConfig) (r *result.Result, stopped bool, err error) {
	stopped, err = a.supervise(c, &c.Config, false, func(ctx context.Context, _ *progress) (err error) {
		if r, err = bench.Run(ctx, c.Config); err == nil {
			r.Check(c.SLOs)
		}
		return err
	})
	if err == nil {
		a.saveRecord(r, &c.output)
	}
	return r, stopped, err
}

// runError attaches an exit code to those errors of a run that have a specific one.
func runError(err error) error {
	var memory *bench.MemoryDiskError
	switch {
	case errors.As(err, &memory):
		return &codeError{exitUsage, err}
	case errors.Is(err, bench.ErrInterrupted):
		return &codeError{exitInterrupted, fmt.Errorf("interrupted")}
	}
	return err
}

// verdictCodes maps the verdicts of runs, experiments and comparisons to exit codes. Any other verdict is a success.
var verdictCodes = map[string]int{
	result.Violated: exitViolated, compare.Regression: exitRegression,
	result.Missed: exitSLO, experiment.None: exitSLO, experiment.NotRecovered: exitSLO,
	result.Invalid: exitInvalid, compare.Inconclusive: exitInvalid, experiment.Generator: exitInvalid, experiment.Busy: exitInvalid, experiment.NotShown: exitInvalid,
	experiment.Failed: exitRuntime,
}

// verdictCode returns a silent error with the exit code for verdict, or nil on success. An interrupted run exits with
// 130 unless it violated safety, because no other verdict is reliable for a partial run.
func verdictCode(verdict string, interrupted bool) error {
	code := verdictCodes[verdict]
	if interrupted && code != exitViolated {
		code = exitInterrupted
	}
	if code == exitOK {
		return nil
	}
	return &codeError{code: code}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
