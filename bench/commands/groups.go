package commands

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

func newGroups(a *app) *cobra.Command {
	p := &experiment.Groups{Slices: 3, Rest: 5 * time.Second, Calm: experiment.CalmDefault}
	cmd := &cobra.Command{
		Use:   "groups",
		Short: "Measure the cost of running many groups (logs) on the same nodes",
		Long: `groups starts one cluster for each number of groups in --counts (see 'paxbench serve --help'), and
measures:

  idle        the memory of one node, and the CPU time of all nodes, without any load
  under load  the throughput, alternating with a single-group cluster so that both see the same machine conditions
  failover    the time until every group has a leader again, after a node is killed and after a node stops responding

At the end it reads back all acknowledged writes. The defaults take about seven minutes on an otherwise idle machine.`,
		Example: `  paxbench groups
  paxbench groups --counts 1,64 --slices 20 -o groups.json`,
	}
	c := newExperiment(cmd, "groups")
	c.Load.Duration = 4 * time.Second // with thousands of groups, a single write can take a second
	cli.Common(cmd, "counts slices duration rest nodes output format")
	fs := c.fs
	cli.Add(fs, setting.In("Measurement", setting.Table{
		{Name: "counts", Value: setting.Parsed(&p.Counts, cli.ListOf(engine.GroupsMax, count(engine.GroupsMax))),
			Default: "1,16,256,4096", Kind: "numbers", List: true, Usage: "numbers of groups to measure, as in 1,16"},
		{Name: "slices", Value: &p.Slices, Range: setting.Between(0, 1<<10, "with 0, a pair is two full runs"),
			Usage: "slices of load per cluster, each --duration long"},
		{Name: "rest", Value: &p.Rest, Usage: "how long to measure the idle nodes"},
		{Name: "calm", Value: &p.Calm,
			Usage: "time for leaders to rebalance before the idle measurement and between failures"},
	}))
	follow := []string{"groups", "warmup", "settle", "ops", "fault", "slo", "generators"}
	a.experiment(cmd, c, "the record", func() (experiment.Plan, error) {
		if err := needsEngine("groups", &c.Config); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(follow, fs.Changed); i >= 0 {
			return nil, cli.Usagef("groups: --%s cannot be used with this command; use --counts, --slices and "+
				"--duration",
				follow[i])
		}
		c.seed()
		return p, nil
	})
	cli.HideFlags(fs, hostSettings...)
	cli.HideFlags(fs, follow...)
	fs.Lookup("duration").Usage, cli.Lookup(fs, "duration").Section = "duration of one slice", "Measurement"
	never := setting.When(func(setting.Flags) bool { return true }, "groups records no profiles and no history")
	cli.Lookup(fs, "profile").Ignored, cli.Lookup(fs, "history-keys").Ignored = never, never
	return cmd
}
