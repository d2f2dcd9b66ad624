package commands

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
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
	plots   string // directory for the SVG files of systems
	format  string
	quiet   bool
	verbose bool
	noColor bool

	allowDisturbed bool
}

func newRun(a *app) *cobra.Command {
	c := &runConfig{Config: bench.DefaultConfig()}
	c.Name = "run"
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Start a cluster, run a load, check safety and report (start here)",
		Long: `run starts a cluster of real processes on this machine, generates load, optionally injects faults, reads
every acknowledged write back from every replica, and prints a report. On a terminal, the report is one screen long.
With -v, or into a pipe or file, it is whole.

A fault is written as kind[:target][:name=value,...]@at+duration, as in kill:leader@5s+3s. 'paxbench help faults'
lists the kinds: crashes, pauses, partitions, slow links, overload, and disks that are slow, hung, failing or full.
Times count from the end of the warm-up, and faults may not overlap. Connections go through proxies only if there is a
network fault or a shaped network, and files go through a fault layer only if there is a disk fault.

--link-bandwidth and --link-rtt shape the links between the nodes for the whole run. The report then says how full the
busiest link was.

--system measures etcd, NATS or ZooKeeper instead of paxbench's own engine, and --hosts runs the nodes on other
machines, through ssh.

One run is one sample. --rounds 6 measures six new clusters, and reports medians with 95% intervals.

Every flag can also be set in the environment (--batch-bytes is PAXBENCH_BATCH_BYTES) or in a --config file. See
'paxbench help settings'.

The first Ctrl-C, SIGTERM or SIGHUP stops the load, checks the writes and prints the report. This takes at most 30
seconds, and the report lists anything left unchecked. A second Ctrl-C or SIGTERM exits immediately. If a run is
killed, the next run reports the data that it left in --data-dir and offers to remove it.`,
		Example: `  paxbench run
  paxbench run --nodes 5 --rate 2000 --duration 20s --fault kill:leader@5s+5s --format json
  paxbench run --rate 2000 --fault partition:leader@3s+3s --fault stall-fsync:leader@9s+3s
  paxbench run --link-bandwidth 100Mbit --link-rtt 50ms --value-size 64KiB
  paxbench run --rounds 6 --duration 3s
  paxbench run --system etcd --rate 500 --fault stall-disk:leader@3s+8s
  paxbench run --hosts a,b,c --load-hosts d
  paxbench run --sm null --clients 1 --inflight 1 --slo 'p50<1ms'`,
		Args: cli.NoArgs,
	}
	cli.Common(cmd, "system hosts nodes rate duration timeout clients reads fsync fault slo rounds output format config")
	fs, repeat := cmd.Flags(), &experiment.Repeat{Rounds: 1}
	cli.Add(fs, roundsTable(repeat), runTable(&c.Config), historyTable(&c.Config), disturbedTable(&c.output),
		shortOutputTable(&c.output, "the full record", runFormats))
	a.ConfigFlags(cmd, func() error {
		deriveSettings(fs, &c.Config)
		extendDuration(fs, &c.Load, c.SLOs)
		return a.measureRounds(c, fs, repeat)
	})
	return cmd
}

// roundsTable returns the settings that repeat a run or a load.
func roundsTable(repeat *experiment.Repeat) setting.Table {
	retry := retrySetting(&repeat.RetryFor)
	retry.Ignored = setting.If("rounds", "1", "a single run is never repeated; give --rounds")
	return setting.In("Rounds", setting.Table{
		{Name: "rounds", Value: &repeat.Rounds, Range: setting.Between(1, 1<<10,
			"6 rounds give 95% intervals"),
			Usage: "number of rounds; with more than one, the report gives medians with intervals"},
		retry,
	})
}

func (a *app) measureRounds(c *runConfig, fs *pflag.FlagSet, repeat *experiment.Repeat) error {
	if repeat.Rounds > 1 {
		return a.runPlan(&experimentConfig{runConfig: *c, fs: fs, many: true}, repeat)
	}
	return a.measure(c)
}

// deriveSettings updates the settings that depend on other settings.
func deriveSettings(fs *pflag.FlagSet, c *bench.Config) {
	if c.NodeBinary != "" && !fs.Changed("sm") {
		c.Engine.StateMachine = "null"
	}
	ycsb := slices.Contains(load.YCSBNames, c.Workload)
	if ycsb {
		setDefaults(fs, map[string]string{"value-size": "1000"}) // ten fields of 100 bytes
	}
	if len(c.Hosts) > 0 {
		setDefaults(fs, map[string]string{"nodes": strconv.Itoa(len(c.Hosts))})
	}
	if c.Network.Regions != "" && len(c.Load.Places) == 0 {
		for node := range min(c.Nodes, wire.NodesMax) {
			c.Load.Places = append(c.Load.Places, node+1)
		}
	}
	if n := len(c.Load.Places); n > 0 { // so that all places send the same share
		setDefaults(fs, map[string]string{"clients": strconv.Itoa((c.Load.Clients + n - 1) / n * n)})
	}
	if n := c.LinkInflight(); n > 0 && c.Name == "run" { // the other commands choose their own loads
		setDefaults(fs, map[string]string{"inflight": strconv.Itoa(n)})
	}
	if isForeign(c.System) || ycsb {
		setDefaults(fs, commonLoad(c))
	}
	c.Load.SM, _ = load.ParseSM(c.Engine.StateMachine) // cannot fail: --sm only accepts what ParseSM accepts
	if c.Load.Ops > 0 && !fs.Changed("duration") {
		c.Load.Duration = 0 // the default duration must not end the run before --ops is reached
	}
	if c.Cluster == bench.Remote {
		c.Nodes = len(c.Targets)
	}
	scheduleFaults(c.Faults, c.Load.Duration)
}

// extendDuration lengthens the default duration of a slow open loop, so that the run gets enough samples.
func extendDuration(fs *pflag.FlagSet, l *load.Config, slos []result.SLO) {
	if due := l.Rate * l.Duration.Seconds(); due > 0 && !fs.Changed("duration") {
		l.Duration = result.Extend(l.Duration, result.SamplesFor(slos, l.Reads)/due)
	}
}

// checkObjectives refuses an objective that a run with these settings cannot measure.
func checkObjectives(c *bench.Config) error {
	for _, s := range c.SLOs {
		if s.NeedsFault() && len(c.Faults) == 0 && c.Cluster != bench.Remote {
			return cli.Usagef("--slo %s: this figure describes an injected fault, and this run has none; "+
				"'outage' limits any outage", s.Text)
		}
	}
	return nil
}

// measure runs the benchmark and writes its result.
func (a *app) measure(c *runConfig) error {
	if err := a.checkOutputs(&c.output, &c.Config); err != nil {
		return err
	}
	if err := c.Validate(); err != nil {
		return cli.Exit(cli.ExitUsage, err)
	}
	if err := checkObjectives(&c.Config); err != nil {
		return err
	}
	if a.planned != nil {
		a.planned(c, nil)
	}
	out, stopped, err := a.runOnce(c)
	if err != nil {
		return err
	}
	return a.conclude(out, &c.output, stopped)
}

// runOnce performs one run, checks its SLOs and writes its record. It reports whether a signal stopped the load.
func (a *app) runOnce(c *runConfig) (r *result.Result, stopped bool, err error) {
	stopped, err = a.supervise(c, &c.Config, false, func(ctx context.Context, _ *progress) (err error) {
		// Catch a mistyped system or option before the run creates a directory, which it would keep.
		if isForeign(c.System) && len(c.Hosts)+len(c.LoadHosts) == 0 {
			if err := c.Check(ctx); err != nil {
				return err
			}
		}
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
	switch {
	case errors.As(err, new(*bench.MemoryDiskError)):
		return cli.Exit(cli.ExitUsage, err)
	case errors.Is(err, bench.ErrInterrupted):
		return cli.Exit(cli.ExitInterrupted, fmt.Errorf("interrupted"))
	}
	return withCommandLine(err)
}

// verdictCodes maps the results of experiment.GeneralVerdict to exit codes.
var verdictCodes = map[string]int{
	result.OK: cli.ExitOK, result.Violated: cli.ExitViolated, compare.Regression: cli.ExitRegression,
	result.Missed: cli.ExitSLO, result.Invalid: cli.ExitInvalid, experiment.Failed: cli.ExitRuntime,
}

// verdictCode returns a silent error with the exit code for verdict, or nil on success. An interrupted run exits with
// 130 unless it violated safety, because no other verdict is reliable for a partial run.
func verdictCode(verdict string, interrupted bool) error {
	code := verdictCodes[experiment.GeneralVerdict(verdict)]
	if interrupted && code != cli.ExitViolated {
		code = cli.ExitInterrupted
	}
	if code == cli.ExitOK {
		return nil
	}
	return cli.Exit(code, nil)
}
