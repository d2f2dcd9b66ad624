package main

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/experiment"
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
		Short: "Overload a cluster for a while, and see whether it recovers",
		Long: `metastability measures the cluster's peak in closed loops, unless --peak gives it, and then drives one open loop in three
phases: at --usual times the peak, at --overload times the peak, and at --usual times again. If the cluster stays slow after the
overload, because of retries or of queued work that nobody waits for any more, this is a metastable failure.

It has recovered when, for a second, the p99 is below twice the usual one and 95% of the operations that are due are acknowledged, and
when this also holds for the last third of the time. Operations that wait longer than --patience to be sent are given up, as users
would do. With --patience 0 they wait, and the cluster must work off the backlog.

Exit codes: 0 recovered, 3 not recovered, 5 safety violated, 6 the usual load was too much already.`,
		Example: `  paxbench metastability
  paxbench metastability --overload 3 --for 20s --after 60s
  paxbench metastability --peak 200000 --value-size 1KiB --format json -o metastability.json`,
	}
	c := newExperiment(cmd, "metastability")
	c.Load.Clients, c.Load.Inflight, c.Load.Warmup = overloadClients, overloadInflight, 2*time.Second
	fs := c.fs
	fs.Float64Var(&p.Peak, "peak", p.Peak, "operations per second that the cluster can do; 0: measure it")
	fs.Float64Var(&p.Usual, "usual", p.Usual, "load before and after, as a share of the peak")
	fs.Float64Var(&p.Overload, "overload", p.Overload, "load in between, as a multiple of the peak")
	fs.DurationVar(&p.Before, "before", p.Before, "how long the usual load is measured first")
	fs.DurationVar(&p.For, "for", p.For, "how long the overload lasts")
	fs.DurationVar(&p.After, "after", p.After, "how long the usual load is measured after it")
	fs.DurationVar(&p.Patience, "patience", p.Patience, "how long an operation waits to be sent until it is given up; 0: for ever")
	follow := []string{"rate", "duration", "ops", "fault"}
	a.experiment(cmd, c, "write the full record to this file, as JSON", func() (experiment.Plan, error) {
		if !fs.Changed("inflight") {
			c.Load.Inflight = min(overloadInflight, max(overloadBytes/c.Load.Values.Sizes.Max(), 64))
		}
		if i := slices.IndexFunc(follow, fs.Changed); i >= 0 {
			return nil, usagef("metastability: --%s follows from the phases; use --peak, --before, --for and --after", follow[i])
		}
		c.seed()
		return &p, nil
	})
	hideFlags(fs, follow...)
	return cmd
}
