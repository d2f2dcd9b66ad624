package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/spf13/cobra"
)

const (
	failoverRate   = 1000
	failoverWarmup = 2 * time.Second
)

func newFailover(a *app) *cobra.Command {
	p := &experiment.Failover{Fault: "kill:leader", Kills: experiment.LossesMin, Down: 2 * time.Second, Gap: 2 * time.Second}
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Lose the leader many times, and report how long writes were away",
		Long: `failover drives an open loop and takes the leader away again and again. Each loss is healed before the next one. It reports how
long nothing was acknowledged, after the loss and after the heal, as distributions with an interval of the median. All
acknowledged writes are read back at the end.

The seed decides when losses strike, besides keys and values. 20 losses take about two minutes. --fault may be any that
'paxbench help faults' explains, without a time.`,
		Example: `  paxbench failover
  paxbench failover --nodes 5 --kills 30 --fault pause:leader --down 3s
  paxbench failover --fault partition:leader:clients=yes
  paxbench failover --slo 'unavailable<1s' --format json -o failover.json`,
	}
	c := newExperiment(cmd, "failover")
	c.Load.Rate, c.Load.Warmup = failoverRate, failoverWarmup
	fs := c.fs
	fs.IntVar(&p.Kills, "kills", p.Kills, "losses")
	fs.DurationVar(&p.Down, "down", p.Down, "from a loss to its heal")
	fs.DurationVar(&p.Gap, "gap", p.Gap, "from a heal to the next loss, and up to a quarter more")
	a.experiment(cmd, c, "write the full record to this file, as JSON", func() (experiment.Plan, error) {
		switch {
		case fs.Changed("duration"), fs.Changed("ops"):
			return nil, usagef("failover: the number of losses decides how long it takes; use --kills, --down and --gap")
		case c.Load.Rate == 0:
			return nil, usagef("failover: --rate must be above 0: a closed loop stops asking while the cluster is away")
		}
		c.seed()
		return p, nil
	})
	f := fs.Lookup("fault")
	f.Value, f.DefValue = &parsed[string]{text: p.Fault, kind: "kind[:target][:name=value,...]", value: &p.Fault, parse: parseLoss}, p.Fault
	f.Usage = "what is done each time, as in kill:leader, partition:leader or stall-fsync:leader (see paxbench help faults)"
	fs.Lookup("rate").Usage = "operations per second over all clients, open loop"
	hideFlags(fs, "duration", "ops")
	return cmd
}

func parseLoss(text string) (string, error) {
	if strings.Contains(text, "@") {
		return "", fmt.Errorf("give the fault without a time, as in kill:leader: --down and --gap say when")
	}
	f, err := cluster.ParseFault(text + "@1s+1s")
	return f.What(), err
}
