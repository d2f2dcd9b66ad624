package measure

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/compare"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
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
every acknowledged write back from every replica, and prints a report.

A fault is written as kind[:target][:name=value,...]@at+duration, as in kill:leader@5s+3s. 'paxbench help faults'
lists the kinds: crashes, pauses, partitions, slow links, overload, and disks that are slow, hung, failing or full.
Times count from the end of the warm-up, and faults may not overlap. Connections go through proxies only if there is a
network fault, and files go through a fault layer only if there is a disk fault.

--system measures etcd, NATS or ZooKeeper instead of paxbench's own engine, and --hosts runs the nodes on other
machines, through ssh.

One run is one sample. --repeat 6 measures six new clusters, and reports medians with 95% intervals.

Every flag can also be set in the environment (--batch-bytes is PAXBENCH_BATCH_BYTES) or in a --config file. See
'paxbench help settings'.

The first Ctrl-C, SIGTERM or SIGHUP stops the load, checks the writes and prints the report. This takes at most 30
seconds, and the report lists anything left unchecked. A second Ctrl-C or SIGTERM exits immediately. If a run is
killed, the next run reports the data that it left in --data-dir and offers to remove it.`,
		Example: `  paxbench run
  paxbench run --nodes 5 --rate 2000 --duration 20s --fault kill:leader@5s+5s --format json
  paxbench run --rate 2000 --fault partition:leader@3s+3s --fault stall-fsync:leader@9s+3s
  paxbench run --repeat 6 --duration 3s
  paxbench run --system etcd --rate 500 --fault stall-disk:leader@3s+8s
  paxbench run --hosts a,b,c --load-hosts d
  paxbench run --sm null --clients 1 --inflight 1 --slo 'p50<1ms'`,
		Args: cli.NoArgs,
	}
	fs := cmd.Flags()
	settingFlags(fs, &c.Config)
	historyFlag(fs, &c.Config)
	outputFlags(fs, &c.output)
	repeat := &experiment.Repeat{}
	fs.IntVar(&repeat.Rounds, "repeat", 1, "number of rounds; with more than one, the report gives medians with intervals")
	retryFlag(fs, &repeat.RetryFor)
	a.ConfigFlags(cmd, func() error {
		deriveSettings(fs, &c.Config)
		if repeat.Rounds > 1 {
			return a.runPlan(&experimentConfig{runConfig: *c, fs: fs, many: true}, repeat)
		}
		return a.measure(c)
	})
	return cmd
}

// settingFlags adds the flags that configure a run. All commands that start runs share them.
func settingFlags(fs *pflag.FlagSet, c *bench.Config) {
	fs.Var(&cli.Choice{Value: &c.Cluster, Choices: []string{bench.Process, bench.InProc}, Unsupported: map[string]string{
		"sim": "use process (real processes) or inproc (all nodes in this process)",
	}}, "cluster", "how nodes run; process starts one process per node, and inproc runs all nodes in this process")
	fs.IntVar(&c.Nodes, "nodes", c.Nodes, "number of nodes")
	systemFlag(fs, c)
	optionsFlag(fs, c, optionsUsage)
	hostFlags(fs, c)
	fs.BoolVar(&c.Isolate, "isolate", false,
		"inject network faults with namespaces and firewall rules instead of proxies, as runs with --system or --hosts "+
			"always do")
	fs.IntVar(&c.Procs, "procs", c.Procs,
		"GOMAXPROCS of each node; 0 means the GOMAXPROCS environment variable, or else all cores. When nodes "+
			"share cores, 1 saves CPU time but costs some peak throughput")
	cli.EngineFlags(fs, &c.Engine)
	fs.StringVar(&c.NodeBinary, "node-binary", "",
		"run the nodes with this program, which has its own state machine (see package bench/custom); implies --sm null")
	loadFlags(fs, &c.Load)
	fillFlag(fs, c)
	generatorsFlag(fs, c)
	fs.Var(&cli.Repeated[cluster.Fault]{Kind: "fault", Value: &c.Faults, Parse: cluster.ParseFault,
		Continues: faultContinues}, "fault",
		"fault to inject, as in kill:leader@10s+5s (repeatable); the form is "+
			"kind[:target][:name=value,...]@at+duration (see 'paxbench help faults')")
	sloFlag(fs, c)
	machineFlags(fs, c)
	fs.BoolVar(&c.Encrypt, "encrypt", false, "use TLS for all connections, with certificates created for this run")
	fs.StringVar(&c.ProfileDir, "profile", "",
		"write CPU profiles of the nodes and the load generator to this directory")
	cli.AdaptFlags(fs)
}

// faultContinues implements cli.Repeated.Continues for --fault. A fault ends with its time, so a comma before the "@"
// separates parameters.
func faultContinues(before, _ string) bool { return !strings.Contains(before, "@") }

// machineFlags adds the flags that control how a run uses the local machine. Records do not store these settings, so
// replay accepts the flags too.
func machineFlags(fs *pflag.FlagSet, c *bench.Config) {
	fs.StringVar(&c.DataDir, "data-dir", c.DataDir, "directory in which each run creates its own subdirectory")
	fs.BoolVar(&c.KeepData, "keep-data", false, "keep the data after the run; a failed run always keeps it")
	fs.BoolVar(&c.AllowMemory, "allow-tmpfs", false,
		"allow a file system on which fsync is not durable, such as tmpfs")
	fs.BoolVar(&c.NoProbe, "no-probe", false, "skip measuring the machine's disk and network before the run")
}

func historyFlag(fs *pflag.FlagSet, c *bench.Config) {
	fs.StringVar(&c.History, "history", "",
		"save the operation history to this file, for 'paxbench verify'; a run that violates safety always saves "+
			"it")
}

// deriveSettings updates the settings that depend on other settings.
func deriveSettings(fs *pflag.FlagSet, c *bench.Config) {
	if c.NodeBinary != "" && !fs.Changed("sm") {
		c.Engine.StateMachine = "null"
	}
	if len(c.Hosts) > 0 {
		setDefaults(fs, map[string]string{"nodes": strconv.Itoa(len(c.Hosts))})
	}
	if isForeign(c.System) {
		setDefaults(fs, commonLoad(c))
	}
	c.Load.SM, _ = load.ParseSM(c.Engine.StateMachine) // cannot fail: --sm only accepts what ParseSM accepts
	if c.Load.Ops > 0 && !fs.Changed("duration") {
		c.Load.Duration = 0 // the default duration must not end the run before --ops is reached
	}
}

func fillFlag(fs *pflag.FlagSet, c *bench.Config) {
	fs.Var(&cli.Choice{Value: &c.Fill, Choices: bench.Fills}, "fill",
		"whether to write the missing keys before the warm-up; auto does so if all keys and values take at most "+
			load.FormatBytes(bench.FillBytesMax)+", but on a running cluster only if the load both reads and writes")
}

func generatorsFlag(fs *pflag.FlagSet, c *bench.Config) {
	fs.IntVar(&c.Generators, "generators", 1,
		"number of load generator processes; they split the clients, and their measurements are merged without "+
			"loss")
}

func sloFlag(fs *pflag.FlagSet, c *bench.Config) {
	fs.Var(&cli.Repeated[result.SLO]{Kind: "slo", Value: &c.SLOs, Parse: result.ParseSLO}, "slo",
		"objective to check, as in 'p99<5ms' (repeatable); the metric is any percentile (p95, p99.9), max, mean, "+
			"ops_per_s, failed, unknown, unavailable or recovered. A missed objective exits with code 3")
}

// checkObjectives refuses an objective that a run with these settings cannot measure.
func checkObjectives(c *bench.Config) error {
	for _, s := range c.SLOs {
		if s.NeedsFault() && len(c.Faults) == 0 {
			return cli.Usagef("--slo %s: recovery is timed from an injected fault, and this run has none; 'unavailable' "+
				"limits any outage", s.Text)
		}
	}
	return nil
}

func outputFlags(fs *pflag.FlagSet, o *outputConfig) {
	o.format = "text"
	fs.StringVarP(&o.file, "output", "o", "", "write the full record to this file, as JSON")
	fs.Var(&cli.Choice{Value: &o.format, Choices: formats}, "format",
		"report format; go is the input format of benchstat")
	allowDisturbedFlag(fs, o)
	progressFlags(fs, o)
}

func progressFlags(fs *pflag.FlagSet, o *outputConfig) {
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "do not show progress")
	fs.BoolVarP(&o.verbose, "verbose", "v", false, "show detailed progress")
	fs.BoolVar(&o.noColor, "no-color", false, "disable colours; NO_COLOR and TERM=dumb do the same")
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
	if err := render(a.Out, out, c.output.format, c.output.noColor); err != nil {
		return err
	}
	return verdictCode(a.runVerdict(out, &c.output), stopped)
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
	var memory *bench.MemoryDiskError
	switch {
	case errors.As(err, &memory):
		return cli.Exit(cli.ExitUsage, err)
	case errors.Is(err, bench.ErrInterrupted):
		return cli.Exit(cli.ExitInterrupted, fmt.Errorf("interrupted"))
	}
	return err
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
