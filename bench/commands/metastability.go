package commands

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// The clients must be able to have more operations in flight than the cluster can handle. Otherwise the excess load
// would queue in the generator and never overload the cluster.
const (
	overloadClients  = 8
	overloadInflight = 1 << 14

	// overloadBytes limits the bytes that one client has in flight, so that large values do not exhaust the generator's
	// memory.
	overloadBytes = 32 << 20
)

func newMetastability(a *app) *cobra.Command {
	p := experiment.DefaultMetastability()
	cmd := &cobra.Command{
		Use:   "metastability",
		Short: "Overload a cluster temporarily, and check whether it recovers",
		Long: `metastability first measures the cluster's peak throughput with closed loops, unless you give --peak. It
then runs an open loop in three phases: at --usual times the peak, at --overload times the peak, and at --usual times
the peak again. If the cluster stays slow after the overload, because of retries or queued work that clients have
given up on, that is a metastable failure.

The cluster has recovered if the p99 latency is below twice its usual value and 95% of the scheduled operations are
acknowledged, both for one second and for the last third of the time. An operation that waits longer than --patience
to be sent is dropped, as a user would give up. With --patience 0 nothing is dropped, and the cluster must work off
the backlog.

Exit codes: 0 recovered, 3 not recovered, 5 safety violated, 6 the usual load was already too high.`,
		Example: `  paxbench metastability
  paxbench metastability --overload 3 --for 20s --after 60s
  paxbench metastability --peak 200000 --value-size 1KiB --format json -o metastability.json`,
	}
	c := newExperiment(cmd, "metastability")
	c.Load.Clients, c.Load.Inflight, c.Load.Warmup = overloadClients, overloadInflight, 2*time.Second
	cli.Common(cmd, "peak usual overload for after patience nodes output format")
	fs := c.fs
	cli.Add(fs, setting.In("Overload", setting.Table{
		{Name: "peak", Value: &p.Peak, Range: setting.Between(0, 1e9, "operations per second, or 0 to measure it"),
			Usage: "peak throughput in operations per second; 0 means measure it first"},
		{Name: "usual", Value: &p.Usual, Kind: setting.Percent,
			Range: setting.Between(0, 1, "give a share of the peak"),
			Usage: "load before and after the overload, as a share of the peak"},
		{Name: "overload", Value: &p.Overload, Kind: setting.Percent,
			Range: setting.Between(0, 100, "give a multiple of the peak"),
			Usage: "load during the overload, as a multiple of the peak"},
		{Name: "before", Value: &p.Before, Range: setting.Between(1, 24*time.Hour, "give a duration, as in 8s"),
			Usage: "duration of the usual load before the overload"},
		{Name: "for", Value: &p.For, Range: setting.Between(1, 24*time.Hour, "give a duration, as in 10s"),
			Usage: "duration of the overload"},
		{Name: "after", Value: &p.After, Range: setting.Between(1, 24*time.Hour, "give a duration, as in 30s"),
			Usage: "duration of the usual load after the overload"},
		{Name: "patience", Value: &p.Patience,
			Range: setting.Between(0, time.Hour, "1s models a patient user, and 0s waits forever"),
			Usage: "drop an operation that has waited this long to be sent; 0 means never"},
	}))
	follow := []string{"rate", "duration", "ops", "fault"}
	a.experiment(cmd, c, "the full record", func() (experiment.Plan, error) {
		if err := needsEngine("metastability", &c.Config); err != nil {
			return nil, err
		}
		if !fs.Changed("inflight") {
			c.Load.Inflight = min(overloadInflight, max(overloadBytes/c.Load.Values.Sizes.Max(), 64))
		}
		if i := slices.IndexFunc(follow, fs.Changed); i >= 0 {
			return nil, cli.Usagef("metastability: --%s is determined by the phases; use --peak, --before, --for and "+
				"--after", follow[i])
		}
		if c.Load.Patience > 0 {
			a.Ignore("timeout", "--patience sets it for this command")
			c.Load.Patience = 0
		}
		c.seed()
		return &p, nil
	})
	cli.HideFlags(fs, hostSettings...)
	cli.HideFlags(fs, follow...)
	cli.HideFlags(fs, "timeout")
	cli.Lookup(fs, "arrival").Ignored = nil // the loop is always open
	return cmd
}
