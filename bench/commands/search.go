package commands

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// A search makes many runs, so each one is short.
const (
	searchDuration = 4 * time.Second
	searchWarmup   = time.Second
)

func newSearch(a *app) *cobra.Command {
	p := &experiment.Search{From: 1000, Repeats: 3}
	cmd := &cobra.Command{
		Use:   "search --slo OBJECTIVE",
		Short: "Find the highest rate that meets a latency or other objective",
		Long: `search runs open loops. It doubles the rate until an objective is missed, and then bisects between the
highest rate that met the objectives and the lowest that did not. Each rate is decided by the majority of --rounds
runs. A run with too few samples is repeated for longer, up to two minutes. If operations were sent late but served in
time, search reports that the load generator is the bottleneck.

A run that meets the objectives counts even if other work on the machine disturbed it. A disturbed run that misses them
is repeated twice. If such runs decide the result, search says that it is a lower bound. The rates that it tried form a
curve of latency against throughput.

With --targets, search measures a running cluster as 'paxbench load' does, and overloads it in the end. --to limits that.

Exit codes: 0 found, 3 no rate meets the objectives, 5 safety violated, 6 the generator is the bottleneck or the
machine was busy.`,
		Example: `  paxbench search --slo 'p99<5ms'
  paxbench search --slo 'p99<20ms' --targets 127.0.0.1:7001 --cluster-id 7
  paxbench search --nodes 5 --slo 'p99<10ms' --slo 'p999<50ms' --from 10000 --precision 2%
  paxbench search --slo 'p99<5ms' --value-size 1KiB --format json -o curve.json`,
	}
	c := newExperiment(cmd, "run")
	c.many, c.Load.Duration, c.Load.Warmup = true, searchDuration, searchWarmup
	cli.Common(cmd, "slo from to precision rounds nodes value-size output format")
	fs := c.fs
	cli.Add(fs, setting.In("Search", setting.Table{
		{Name: "from", Value: &p.From, Range: setting.Between(0, 1e9, "operations per second"),
			Usage: "first rate to try, in operations per second"},
		{Name: "to", Value: &p.To, Range: setting.Between(0, 1e9, "operations per second, or 0 for no limit"),
			Usage: "highest rate to try, in operations per second; 0 for no limit"},
		{Name: "precision", Value: setting.Parsed(&p.Precision, parseShare), Default: "5%", Kind: "share",
			Usage: "stop when the passing and failing rates are this close"},
		{Name: "rounds", Value: &p.Repeats,
			Range: setting.Between(1, 1<<10, "give the number of runs for each point"),
			Usage: "runs per rate (an odd number); the majority decides"},
	}))
	cli.Add(fs, targetsTable(&c.Config))
	a.experiment(cmd, c, "the search", func() (experiment.Plan, error) {
		if fs.Changed("rate") {
			return nil, cli.Usagef("search: --rate cannot be set, because search finds the rate itself; use --from " +
				"and --to as bounds")
		}
		if err := a.useTargets(c); err != nil {
			return nil, err
		}
		c.Load.Rate = p.From
		if isForeign(c.System) || slices.Contains(load.YCSBNames, c.Workload) {
			setDefaults(fs, commonLoad(&c.Config)) // again, now that the loop is open
		}
		if isForeign(c.System) {
			setDefaults(fs, map[string]string{"warmup": foreignWarmup.String()})
		}
		c.seed()
		return p, nil
	})
	cli.HideFlags(fs, "rate")
	cli.Lookup(fs, "slo").Section = "Search"
	cli.Lookup(fs, "arrival").Ignored = nil // the loop is always open
	return cmd
}
