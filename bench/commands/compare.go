package commands

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// compareConfig holds the flags of the compare command.
type compareConfig struct {
	*experimentConfig
	flags    [2]string   // the values of --a and --b
	given    [2][]string // the same as arguments, with the settings of their configuration files
	binaries [2]string
	names    [2]string // labels for the report; an empty one is derived from the side's binary and flags
	plan     experiment.Comparison
	gates    gateList
	serve    *pflag.FlagSet // the flags of serve, whose configuration files a side accepts
	force    bool
	foreign  bool // a side measures a system other than our engine
}

// A comparison uses many short runs, because its confidence intervals are computed from the variation between runs.
const (
	compareDuration = 4 * time.Second
	compareWarmup   = time.Second
	compareRounds   = 8
	compareMost     = 24
	compareLimit    = 100 * time.Second
	compareSlices   = 12
	compareSlice    = 250 * time.Millisecond
	lockstepRuns    = 3
	lockstepOps     = 1000
)

func newCompare(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "compare [flags] [FILE_A FILE_B]",
		Short: "Compare two settings, builds or sets of records, and detect regressions",
		Long: `compare measures two sides, A and B, alternately on one machine, which takes about two minutes.
A side is a build, flags of run, or a configuration file of run or serve: give two *.yaml files, or --config in --a
and --b. The report is the verdict and one table; -v shows the rest.
Alternatively it compares two record files, or two directories of them (all *.json files, which must share one
configuration). A file may hold several records. Copies of a record are refused.

Measurements come in pairs. For each pair, both clusters run at the same time, and the load alternates between them in
the order A B, B A, A B, and so on. Each side gets --slices slices of length --slice, so background noise affects both
sides equally. The histograms and counts of a side's slices are pooled. With --slices 0, a pair is two
full runs, one after the other, and the first pair is discarded as a warm-up. Flags that only a full run can follow
have the same effect: --fault, --ops, --slo, --generators, --duration, --warmup, --settle, --history-keys and --profile.
So do --load-hosts, --system, and a --gate other than throughput, cpu or a percentile. An open loop (--rate) gets
full runs too, unless you give --slices or --slice, because no operation falls due between slices.
If either side is another system, both get the default load for other systems.

After --rounds pairs, compare adds pairs until it could detect a change of --detect, or until it reaches --rounds-max
or --limit. Ctrl-C stops it after the current slices and reports what was measured.

Counts are compared first: fsyncs, messages, log bytes, network bytes and allocations per command, and commands per
batch. They come from lockstep runs with one command in flight, where almost nothing depends on timing. A count is
exact if all runs of a side agree within its tolerance: 1% for log bytes, 2% for occupancy, 3% for messages and
network bytes, and 10% for fsyncs and allocations. It is a regression if B's best run is worse than A's worst run by
more than the tolerance. Counts measured under load can also fail the comparison if they are exact.

Timings are compared by the ratio B/A of each pair, using the Hodges-Lehmann estimate and the confidence interval of
the Wilcoxon signed-rank test. Given enough pairs, the intervals of all gates hold jointly at 95%. A timing is a
regression if its whole interval lies beyond --threshold, or if B is worse in every run and far worse in the median.
The 'detects' column is the minimum detectable effect.
With fewer than 6 usable runs per side, the result is inconclusive.

A pair that the machine disturbed is kept, and widens the intervals. The line UNDECIDED names each gate whose interval
leaves room for a regression. Runs and slices with too few samples are repeated for longer. It is a regression if B
crashes or does not start, or fails the load or operations significantly more often than A. More than half of B's
usable runs must meet each --slo.

Recorded sets are not paired, so they use the interval of the Mann-Whitney test. They may come from several hosts or
containers of one type: the same system, CPU, number of cores, memory and kind of disk.

All run flags apply to both sides, unless --a or --b overrides them. Both always get the same --timeout. Records with
different timeouts are inconclusive once an operation has reached the shorter one.

Exit codes: 0 no regression detected, 1 side A crashed or did not start, 3 objective missed, 4 regression, 5 safety
violated, 6 inconclusive, 130 interrupted.`,
		Example: `  paxbench compare --a '--window 8' --b '--window 32' --rounds 10
  paxbench compare --binary-a ./paxbench.base --binary-b ./paxbench --threshold 5% --format markdown
  paxbench compare old.yaml new.yaml --rate 2000 --fault kill:leader --gate outage,p99.9
  paxbench compare --rate 2000 --gate p50,p99 --a '--fsync always' --b '--fsync interval=10ms'
  paxbench compare --b '--compress s2' --gate p99=10%,cpu=any
  paxbench compare --a '--system etcd' --b '--system nats'
  paxbench compare results/base results/head --format html > compare.html`,
		Args: cobra.ArbitraryArgs,
	}
	c := &compareConfig{experimentConfig: newExperiment(cmd, "")}
	c.plan.Options = compare.DefaultOptions()
	c.many, c.Load.Duration, c.Load.Warmup = true, compareDuration, compareWarmup
	cli.Common(cmd, "a b binary-a binary-b rounds threshold gate nodes rate output format")
	fs := c.fs
	exact := setting.When(func(setting.Flags) bool { return c.plan.RoundsMax <= c.plan.Rounds },
		"no pairs are added unless --rounds-max is given and is above --rounds")
	cli.Add(fs, setting.In("Sides", setting.Table{
		{Name: "a", Value: &c.flags[0], Usage: "run flags for side A, as one quoted string"},
		{Name: "b", Value: &c.flags[1], Usage: "run flags for side B, as one quoted string"},
		{Name: "binary-a", Value: &c.binaries[0], Kind: setting.File,
			Usage: "paxbench executable for side A (default: this one)"},
		{Name: "binary-b", Value: &c.binaries[1], Kind: setting.File,
			Usage: "paxbench executable for side B (default: this one)"},
		{Name: "name-a", Value: &c.names[0],
			Usage: "label of side A in the report (default: its executable and flags)"},
		{Name: "name-b", Value: &c.names[1],
			Usage: "label of side B in the report (default: its executable and flags)"},
	}), setting.In("Verdict", setting.Table{
		{Name: "threshold", Value: setting.Parsed(&c.plan.Options.Threshold, parseShare), Default: "3%", Kind: "share",
			Usage: "smallest change that counts as a regression"},
		{Name: "gate", Value: setting.Parsed(&c.gates, parseGates), Kind: "names", List: true,
			Suggest: metricNames(),
			Usage: "figures that can fail the comparison; any metric of --slo, such as p99.9, outage or unanswered. " +
				"p99=10% gives a figure its own threshold, and wal_bytes=any accepts a cost" +
				" (default: throughput,p99,cpu, or p50,p99,cpu with --rate)"},
		{Name: "detect", Value: setting.Parsed(&c.plan.Detect, parseShare), Default: "7%", Kind: "share",
			Ignored: exact,
			Usage:   "smallest regression to detect, with 80% power"},
		{Name: "force", Value: &c.force,
			Ignored: setting.When(func(f setting.Flags) bool { return f.Arg(0) == "" || isConfigFile(f.Arg(0)) },
				"it applies to recorded files"),
			Usage: "compare records even if they come from different types of machine"},
	}), setting.In("Measurement", setting.Table{
		{Name: "rounds", Value: &c.plan.Rounds, Default: compareRounds,
			Range: setting.Between(1, 1<<16, "a comparison needs 6 for a verdict"),
			Usage: "minimum number of pairs to measure; a verdict needs 6"},
		{Name: "rounds-max", Value: &c.plan.RoundsMax, Default: compareMost,
			Range: setting.Between(1, 1<<16, "a comparison needs 6 for a verdict"),
			Ignored: setting.When(func(setting.Flags) bool { return c.plan.RoundsMax < c.plan.Rounds },
				"--rounds asks for more pairs"),
			Usage: "maximum number of pairs to measure while trying to reach --detect"},
		{Name: "limit", Value: &c.plan.Limit, Default: compareLimit, Ignored: exact,
			Usage: "time after which no more pairs are added to reach --detect; 0s for no limit"},
		{Name: "slices", Value: &c.plan.Slices, Default: compareSlices,
			Range: setting.Between(0, 1<<10, "with 0, a pair is two full runs"),
			Usage: "slices per side in each pair; 0 means that a pair is two full runs"},
		{Name: "slice", Value: &c.plan.Slice, Default: compareSlice,
			Range:   setting.Between(1, time.Hour, "100ms to 1s is typical"),
			Ignored: setting.If("slices", "0", "with --slices 0, a pair is two full runs"),
			Usage:   "duration of one slice"},
		{Name: "lockstep", Value: &c.plan.Lockstep, Default: lockstepRuns,
			Range: setting.Between(0, 1<<10, "0 skips the exact counts"),
			Usage: "lockstep runs per side, which provide the exact counts; 0 for none"},
	}))
	cli.Add(fs, runTable(&c.Config), shortOutputTable(&c.output, "the comparison", formats))
	a.ConfigFlags(cmd, func() error {
		c.plan.Gates = c.gates.names
		c.plan.Thresholds = c.gates.thresholds
		serve, _, _ := cmd.Root().Find([]string{"serve"})
		c.serve = serve.Flags()
		deriveSettings(fs, &c.Config)
		if slices.ContainsFunc(fs.Args(), isConfigFile) {
			if err := c.useConfigFiles(fs.Args()); err != nil {
				return err
			}
		} else if fs.NArg() > 0 {
			return a.compareRecorded(c, report.SweepDirRecords(fs.Args()))
		}
		return a.compareRuns(c)
	})
	return cmd
}

// parseShare parses a fraction below 1, written as 3% or 0.03.
func parseShare(text string) (float64, error) {
	v, err := strconv.ParseFloat(cli.FromPercent(strings.TrimSpace(text)), 64)
	if err != nil || math.IsNaN(v) || v < 0 || v >= 1 {
		return 0, fmt.Errorf("it must be a share below 100%%, as in 3%%")
	}
	return v, nil
}

// parseMetrics parses a list of metrics, and returns their names.
func parseMetrics(text string) (names []string, err error) {
	for word := range strings.SplitSeq(text, ",") {
		m, err := parseMetric(strings.TrimSpace(word))
		if err != nil {
			return nil, err
		}
		names = append(names, m.Name)
	}
	return names, nil
}

func parseMetric(name string) (result.Metric, error) {
	m, err := result.ParseMetric(name)
	if err != nil {
		return m, fmt.Errorf("%w%s", err, cli.DidYouMean(name, metricNames()))
	}
	return m, nil
}

func metricNames() (names []string) {
	for _, m := range result.Metrics() {
		names = append(names, m.Name)
	}
	return names
}

func (a *app) compareRecorded(c *compareConfig, paths []string) error {
	if len(paths) != 2 {
		return cli.Usagef("compare needs two recorded files or folders, got %d", len(paths))
	}
	if err := a.checkOutputs(&c.output, &bench.Config{Cluster: bench.Remote}); err != nil {
		// Remote skips the check of the data directory, which is not needed here
		return err
	}
	a.ignoreMeasuringFlags(c.fs)
	c.plan.Options.SLOs = c.SLOs
	if err := checkRendered(c.output.file, "", paths); err != nil {
		return err
	}
	var sets [2][]*result.Result
	for i, path := range paths {
		var err error
		if sets[i], err = compare.Read(path, c.force); err != nil {
			return cli.Usagef("%v", err)
		}
	}
	note, err := compare.CheckCopies([2]string(paths), sets)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	a.Begin()
	r, err := compare.Recorded(sets[0], sets[1], c.force, c.plan.Options)
	if errors.As(err, new(*compare.HostError)) {
		return cli.Exit(cli.ExitUsage, err)
	}
	if err != nil {
		return err
	}
	if note != "" {
		r.Notes = append(r.Notes, note)
	}
	r.LabelA, r.LabelB = cmp.Or(c.names[0], paths[0]), cmp.Or(c.names[1], paths[1])
	return a.finish(r, &c.output, false)
}

// recordedFlags lists the flags that apply to a comparison of recorded files.
var recordedFlags = strings.Fields("name-a name-b threshold gate slo force output format quiet verbose no-color config")

// ignoreMeasuringFlags is for a comparison of recorded files. It warns about each flag that applies only to live runs.
func (a *app) ignoreMeasuringFlags(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains(recordedFlags, f.Name) {
			a.Ignore(f.Name, "nothing is measured when comparing recorded files")
		}
	})
}

// A side holds the arguments of side A or side B, and what the command must know about its flags.
type side struct {
	experiment.Side
	flags   *pflag.FlagSet // the parsed settings
	fullRun []string       // flags that the user set and that work only with full runs, not with slices
	ownSeed bool           // --a or --b contains --seed
}

func (a *app) compareRuns(c *compareConfig) error {
	for i, flag := range []string{"binary-a", "binary-b"} {
		if c.fs.Changed(flag) && c.binaries[i] == "" { // often a variable that a script has not set
			return cli.Usagef("--%s is empty; give the path of a build, or leave the flag out to use this one", flag)
		}
	}
	bothNamed := c.fs.NArg() > 0 || c.fs.Changed("a") && c.fs.Changed("b")
	if c.flags[0] == c.flags[1] && c.binaries[0] == c.binaries[1] && !bothNamed {
		return cli.Usagef("compare needs two sides: --a 'FLAGS' --b 'FLAGS', --binary-a F --binary-b F, or two " +
			"configuration files, recorded files or folders")
	}
	if c.fs.Changed("rounds") && !c.fs.Changed("rounds-max") {
		c.plan.RoundsMax = c.plan.Rounds // --rounds alone asks for exactly that many pairs
	}
	if err := checkSlices(c.plan.Slices, c.plan.Slice); err != nil {
		return cli.Usagef("%v", err)
	}
	for i := range c.given {
		var err error
		if c.given[i], err = a.sideArgs(c, i); err != nil {
			return cli.Usagef("--%c '%s': %v", 'a'+i, setting.HideSecret(c.flags[i]), err)
		}
	}
	if c.foreign = c.namesForeign(); c.foreign {
		setDefaults(c.fs, map[string]string{"warmup": foreignWarmup.String()})
		if c.fs.Changed("lockstep") && c.plan.Lockstep > 0 {
			a.Ignore("lockstep", "only paxbench's own engine reports exact counts")
		}
		c.plan.Lockstep = 0
	}
	defer c.plan.Close()
	var both [2]side
	for i := range both {
		var err error
		if both[i], err = c.side(i); err != nil {
			return err
		}
	}
	if len(both[0].Settings.SLOs) > len(c.SLOs) {
		return cli.Usagef("--a: objectives are checked on side B; give --slo on its own, or in --b")
	}
	if err := checkObjectives(&both[1].Settings); err != nil {
		return err
	}
	both[0].Settings.SLOs, c.plan.Options.SLOs = nil, both[1].Settings.SLOs
	a.RunFlags = []*pflag.FlagSet{both[0].flags, both[1].flags}
	if both[0].ownSeed || both[1].ownSeed {
		a.Ignore("seed", "both runs of a pair share their seed; give it outside --a and --b")
	}
	a.chooseSlices(c, both)
	c.plan.Sides, c.plan.Env, c.plan.Seed = [2]experiment.Side{both[0].Side, both[1].Side}, child.Env(a.Environ), c.seed()
	if err := c.plan.CheckBuilds(); err != nil {
		return cli.Usagef("%v", err)
	}
	if err := c.plan.ShareTimeout(); err != nil {
		return cli.Usagef("%v", err)
	}
	return a.runPlan(c.experimentConfig, &c.plan)
}

// namesForeign reports whether either side measures a system other than our engine. It ignores mistakes in the flags,
// which side reports.
func (c *compareConfig) namesForeign() bool {
	return slices.ContainsFunc(c.given[:], func(given []string) bool {
		_, settings, _ := parseSettings(settingArgs(c.fs), false, given...)
		return settings != nil && isForeign(settings.System)
	})
}

// chooseSlices decides between short time slices and full runs. It sets --slices to 0 if the flags require full runs.
// If the flags ask for both, it warns about the ones that it ignores.
func (a *app) chooseSlices(c *compareConfig, both [2]side) {
	asked := slices.DeleteFunc([]string{"slices", "slice"}, func(name string) bool { return !c.fs.Changed(name) })
	open := both[0].Settings.Load.Rate > 0 || both[1].Settings.Load.Rate > 0
	if open && len(asked) == 0 {
		c.plan.Slices = 0 // no operation falls due between slices, so a stall at the end of one would delay almost none
	}
	full := slices.Concat(both[0].fullRun, both[1].fullRun)
	if c.plan.Slices == 0 || len(full) == 0 {
		return
	}
	if len(asked) > 0 && both[0].Sliced != nil && both[1].Sliced != nil {
		for _, name := range full {
			a.Ignore(name, "it applies to full runs, and --"+asked[0]+" asks for slices; use --slices 0")
		}
		return
	}
	for _, name := range asked {
		a.Ignore(name, "--"+full[0]+" needs full runs")
	}
	c.plan.Slices = 0
}

// side builds the arguments for side i. It parses them as the run command would, so that mistakes are reported before
// anything starts. It only accepts flags that this binary knows, even if the side uses another binary.
func (c *compareConfig) side(i int) (side, error) {
	name, shown := string("ab"[i]), setting.HideSecret(c.flags[i])
	s := side{Side: experiment.Side{Program: "paxbench", Binary: cluster.SelfBinary, Label: shown}}
	if c.binaries[i] != "" {
		var err error
		if s.Program, err = exec.LookPath(c.binaries[i]); err == nil {
			s.Binary, err = c.plan.Pin(s.Program)
		}
		if errors.Is(err, exec.ErrNotFound) && !strings.Contains(c.binaries[i], "/") {
			err = fmt.Errorf("%w; for a program in this directory write ./%s", err, c.binaries[i])
		}
		if err != nil {
			return s, cli.Usagef("--binary-%s: %v", name, err)
		}
		s.Label = strings.TrimSpace(c.binaries[i] + " " + shown)
	}
	if c.names[i] != "" {
		s.Label = strings.TrimSpace(c.names[i] + " " + shown)
	} else if s.Label == "" {
		s.Label = "defaults"
	}
	given := c.given[i]
	base := []string{"--warmup=" + c.Load.Warmup.String()}
	if c.Load.Duration > 0 {
		base = append(base, "--duration="+c.Load.Duration.String())
	}
	base = append(base, settingArgs(c.fs, "seed")...)
	fs, settings, err := parseSettings(base, c.foreign, given...)
	if err != nil {
		return s, cli.Usagef("--%s '%s': %v; 'paxbench run --help' lists the flags", name, shown, err)
	}
	s.Args, s.Settings = settingArgs(fs, "seed", "profile", "fault"), *settings
	if i == 0 {
		// Do not pass --slo to the baseline, whose build may be too old to know the metric.
		s.Args = settingArgs(fs, "seed", "profile", "fault", "slo")
	}
	for _, f := range settings.Faults { // with their times, so that both sides get the same
		s.Args = append(s.Args, "--fault="+f.String())
	}
	own := runSettings()
	_ = own.Parse(given) // cannot fail: parseSettings has accepted these arguments
	s.flags, s.ownSeed = fs, own.Changed("seed")
	defaults := bench.DefaultConfig()
	for _, chosen := range runTable(settings).Chosen(runTable(&defaults)) {
		if chosen.NoSlices {
			s.fullRun = append(s.fullRun, chosen.Name)
		}
	}
	if (&load.Config{YCSB: settings.Workload}).Inserts() { // every slice would insert the same keys
		s.fullRun = append(s.fullRun, "workload")
	}
	for _, m := range c.gates.metrics() {
		if m.NeedsFault && len(settings.Faults) == 0 {
			return s, cli.Usagef("--gate %s: this figure describes an injected fault, and side %c has none; give "+
				"--fault, or gate on 'outage' for any outage", m.Name, 'A'+i)
		}
		if !m.IsPercentile() && !slices.Contains(compare.TimeNames(), m.Name) {
			s.fullRun = append(s.fullRun, "gate")
		}
	}
	canSlice := len(s.fullRun) == 0
	for _, flag := range []string{"duration", "warmup", "settle", "history-keys", "profile"} {
		if c.fs.Changed(flag) || own.Changed(flag) {
			s.fullRun = append(s.fullRun, flag)
		}
	}
	if canSlice {
		s.Sliced = append(settingArgs(fs, "seed", "duration", "warmup", "slo", "profile"),
			"--duration="+c.plan.Slice.String())
	}
	inLockstep := func(name string) bool { return !cli.Lookup(fs, name).NoLockstep }
	s.Lockstep = append(changedArgs(fs, inLockstep), "--clients=1", "--inflight=1", "--warmup=300ms",
		"--ops="+strconv.Itoa(lockstepOps))
	return s, nil
}
