package main

import (
	"time"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/spf13/cobra"
)

// A search makes many runs, so each one is short.
const (
	searchDuration = 4 * time.Second
	searchWarmup   = time.Second
)

func newSearch(a *app) *cobra.Command {
	p := &experiment.Search{From: 1000, Repeats: 3, Precision: 0.05}
	cmd := &cobra.Command{
		Use:   "search --slo OBJECTIVE",
		Short: "Find the highest rate that meets an objective",
		Long: `search drives open loops: it doubles the rate until the objectives are missed, then halves the distance between the
highest rate that met them and the lowest that did not. The majority of --repeats runs decides for each rate. An invalid run
counts as missed. If operations were sent late but served in time, the load generator is the limit, and search says so.
A run that other work on the machine disturbed is repeated. After three in a row search ends with what it knows.

The rates that it tries make the curve of latency over throughput. Exit codes: 0 found, 3 no rate meets the
objectives, 5 safety violated, 6 the generator is the limit, or the machine was busy.`,
		Example: `  paxbench search --slo 'p99<5ms'
  paxbench search --nodes 5 --slo 'p99<10ms' --slo 'p999<50ms' --from 10000 --precision 2%
  paxbench search --slo 'p99<5ms' --value-size 1KiB --format json -o curve.json`,
	}
	c := newExperiment(cmd, "run")
	c.many, c.Load.Duration, c.Load.Warmup = true, searchDuration, searchWarmup
	fs := c.fs
	fs.Float64Var(&p.From, "from", p.From, "operations per second to begin with")
	fs.Float64Var(&p.To, "to", 0, "operations per second not to go beyond; 0: none")
	fs.IntVar(&p.Repeats, "repeats", p.Repeats, "runs at a rate, of which the majority decides (an odd number)")
	fs.Var(&parsed[float64]{text: "5%", kind: "share", value: &p.Precision, parse: parseShare}, "precision", "how near the rate that meets and the one that misses must come")
	a.experiment(cmd, c, "write the search to this file, as JSON", func() (experiment.Plan, error) {
		if fs.Changed("rate") {
			return nil, usagef("search: it finds the rate itself; use --from and --to as bounds")
		}
		c.seed()
		return p, nil
	})
	hideFlags(fs, "rate")
	return cmd
}
