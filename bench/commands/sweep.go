package commands

import (
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/userfile"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// sweepConfig holds the flags of the sweep command.
type sweepConfig struct {
	*experimentConfig
	axes    []experiment.Axis
	repeats int

	runFlags []*pflag.FlagSet // the settings of each point
}

func newSweep(a *app) *cobra.Command {
	p := &experiment.Sweep{Dir: "results"}
	cmd := &cobra.Command{
		Use:   "sweep --vary SETTING=V1,V2 ...",
		Short: "Run every combination of several settings, and print a table",
		Long: `sweep runs every combination of the settings given with --vary, and saves each run as a JSON record.
--vary accepts any setting of run but --timeout. If the values contain commas, separate them with semicolons, as in
'value-size=16;list:16,64'. The fault 'none' is a run without one. With --targets, sweep measures a running cluster
as 'paxbench load' does, and varies the settings of the load. It then never reuses a record.

The directory also gets the page sweep.html, with the latency histograms and the rate over time of each combination.
'paxbench report DIR' makes it again, also as Markdown or CSV.

With --rounds, each round runs every combination once. The report gives medians with intervals, and ratios to the
first combination, which is the baseline. Six rounds give 95% intervals. A run that the machine disturbed is repeated
within --retry-for. A safety violation or a failed load is never repeated.

An interrupted sweep resumes where it stopped: it skips the combinations that this build has already recorded with
the same settings, unless you give --again. It repeats a run if paxbench, the node program, the adapter or the
server has changed, or if the machine disturbed it. The previous record is kept as FILE.old1, FILE.old2 and
so on. If one combination fails, the others still run.`,
		Example: `  paxbench sweep --vary nodes=3,5,7 --vary fault=none,kill:leader,partition:leader --rate 2000
  paxbench sweep --vary nodes=1,3,5 --vary batch-bytes=64KiB,1MiB
  paxbench sweep --vary fsync=always,never --rounds 6 --duration 5s -o results/fsync
  paxbench sweep --vary system=paxbench,etcd,nats --vary inflight=1,16 --duration 5s
  paxbench sweep --rate 1000 --vary value-size=16,1KiB,16KiB --format markdown`,
	}
	c := &sweepConfig{experimentConfig: newExperiment(cmd, ""), repeats: 1}
	c.many = true
	cli.Common(cmd, "vary rounds again nodes rate duration output format config")
	fs := c.fs
	cli.Add(fs, setting.In("Sweep", setting.Table{
		{Name: "vary", Value: setting.Repeated(&c.axes, experiment.ParseAxis, axisContinues), Kind: "setting=values",
			Complete: completeAxis, Usage: "setting to vary, as in nodes=1,3,5 (repeatable)"},
		{Name: "rounds", Value: &c.repeats,
			Range: setting.Between(1, 1<<10, "give the number of runs for each point"),
			Usage: "number of interleaved rounds; with more than one, the report gives medians with intervals"},
		retrySetting(&p.RetryFor),
		{Name: "again", Value: &p.Again, Usage: "also rerun the combinations that already have a record"},
	}), disturbedTable(&c.output), setting.Table{{Name: "output", Short: "o", Value: &p.Dir, Kind: setting.Dir,
		Section: setting.Output, Usage: "directory for the records"}})
	cli.Add(fs, targetsTable(&c.Config))
	return a.experiment(cmd, c.experimentConfig, "", func() (_ experiment.Plan, err error) {
		if err := a.useTargets(c.experimentConfig); err != nil {
			return nil, err
		}
		if len(c.Targets) > 0 {
			p.Again = true // an earlier record says nothing about the cluster as it is now
		}
		p.SameSeed = c.Load.Seed != 0
		if p.Points, err = c.points(); err != nil {
			return nil, err
		}
		for _, axis := range c.axes {
			if !cli.Lookup(fs, axis.Name).Repeated() && fs.Changed(axis.Name) {
				a.Ignore(axis.Name, "--vary sets it")
			}
		}
		a.RunFlags = c.runFlags
		if err := userfile.CheckOutputDir(p.Dir); err != nil {
			return nil, cli.Usagef("--output %s: %v", p.Dir, err)
		}
		return p, nil
	})
}

// axisContinues implements setting.Parser.Continues for --vary. A new axis starts with the name of a setting and "=".
func axisContinues(_, after string) bool {
	name, _, assigns := strings.Cut(after, "=")
	return !assigns || runSettings().Lookup(name) == nil
}

// canVary reports whether --vary accepts a setting of a run. Local settings are not part of a point's identity: a
// recorded point is reused even if they differ.
func canVary(s setting.Setting) bool { return s.Name == "seed" || !s.Local }

func completeAxis(string) (axes []string) {
	for _, s := range runTable(&bench.Config{}) {
		if canVary(s) && s.Name != "timeout" {
			axes = append(axes, s.Name+"=")
		}
	}
	return axes
}

// points checks the names and values of --vary, and parses the settings of every combination.
func (c *sweepConfig) points() ([]experiment.Point, error) {
	if len(c.axes) == 0 {
		return nil, cli.Usagef("sweep needs --vary SETTING=V1,V2,..., as in --vary nodes=1,3,5")
	}
	settings, parseFlags, kind := runTable, parseSettings, "a run"
	if len(c.Targets) > 0 {
		settings, parseFlags, kind = loadTable, parseLoadSettings, "a load on --targets"
	}
	known, _, _ := parseFlags(nil, false)
	for i, axis := range c.axes {
		if axis.Name == "timeout" {
			return nil, cli.Usagef("--vary timeout: it would decide whose operations count as answered; give one " +
				"--timeout for all combinations")
		}
		if v := cli.Lookup(known, axis.Name); v == nil || !canVary(v.Setting) {
			return nil, cli.Usagef("--vary %s: not a setting of %s%s", axis.Name, kind,
				cli.DidYouMean(axis.Name, cli.SettingNames(known)))
		}
		if err := normalizeAxis(known, &c.axes[i]); err != nil {
			return nil, err
		}
	}
	foreign := slices.ContainsFunc(c.axes, func(a experiment.Axis) bool {
		return a.Name == "system" && slices.ContainsFunc(a.Values, isForeign)
	})
	shared := changedArgs(c.fs, func(name string) bool { return name != "seed" && known.Lookup(name) != nil })
	parse := func(flags []string) (*bench.Config, setting.Flags, error) {
		fs, config, err := parseFlags(shared, foreign, flags...)
		if err != nil {
			return nil, nil, err
		}
		c.runFlags = append(c.runFlags, fs)
		return config, cli.Flags{FlagSet: fs}, cli.CheckRanges(fs)
	}
	all, err := experiment.PointBuilder{Table: settings(&bench.Config{}), Parse: parse}.Combine(c.axes, c.repeats, c.seed())
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	return all, fitObjectives(all)
}

// fitObjectives applies the objectives for a fault only to the points that have one. It refuses them if none has.
func fitObjectives(all []experiment.Point) error {
	anyFault := slices.ContainsFunc(all, func(p experiment.Point) bool { return len(p.Config.Faults) > 0 })
	for i := range all {
		c := &all[i].Config
		if anyFault && len(c.Faults) == 0 {
			c.SLOs = slices.DeleteFunc(c.SLOs, result.SLO.NeedsFault)
		}
		if err := checkObjectives(c); err != nil {
			return err
		}
	}
	return nil
}
