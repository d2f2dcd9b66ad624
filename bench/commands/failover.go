package commands

import (
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

const (
	failoverRate   = 1000
	failoverWarmup = 2 * time.Second
)

// foreignFailover holds the defaults for other systems. They take up to 10 seconds to elect a leader, and must then
// work off the operations that have waited.
var foreignFailover = map[string]string{"rate": "200", "down": "15s", "gap": "5s", "kills": "10"}

func newFailover(a *app) *cobra.Command {
	p := &experiment.Failover{Fault: "kill:leader", Kills: experiment.LossesMin, Down: 2 * time.Second,
		Gap: 2 * time.Second}
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Fail the leader repeatedly, and measure how long writes are unavailable",
		Long: `failover runs an open-loop load and injects a leader failure many times, repairing each one before the
next. It measures how long no write is acknowledged after each failure and after each repair, and reports the
distributions with a confidence interval for the median. At the end it reads back all acknowledged writes.

--seed determines the timing of the failures as well as the keys and values. 20 failures take about two minutes.
--fault accepts any fault from 'paxbench help faults', written without a time.

Other systems take longer to fail over. With --system, the defaults are --rate 200 --down 15s --gap 5s --kills 10.`,
		Example: `  paxbench failover
  paxbench failover --nodes 5 --kills 30 --fault pause:leader --down 3s
  paxbench failover --fault partition:leader:clients=yes
  paxbench failover --slo 'outage<1s' --format json -o failover.json`,
	}
	c := newExperiment(cmd, "failover")
	c.Load.Rate, c.Load.Warmup = failoverRate, failoverWarmup
	cli.Common(cmd, "fault kills down gap nodes rate slo output format")
	fs := c.fs
	retry := retrySetting(&p.RetryFor)
	retry.Default = time.Duration(0) // the run takes minutes
	cli.Add(fs, setting.In("Failover", setting.Table{
		{Name: "fault", Value: setting.Parsed(&p.Fault, parseLoss), Kind: "kind[:target][:name=value,...]",
			Complete: completeFault,
			Usage: "fault to inject each time; written without a time, as in partition:leader (see 'paxbench help " +
				"faults')"},
		{Name: "kills", Value: &p.Kills, Range: setting.Between(1, 1<<20, "20 are enough for a distribution"),
			Usage: "number of failures to inject"},
		{Name: "down", Value: &p.Down, Range: setting.Between(1, time.Hour, "give how long a fault lasts"),
			Usage: "time from each failure to its repair"},
		{Name: "gap", Value: &p.Gap, Range: setting.Between(1, time.Hour, "give the pause between two faults"),
			Usage: "time from a repair to the next failure; up to 25% is added at random"},
		retry,
	}), disturbedTable(&c.output))
	a.experiment(cmd, c, "the full record", func() (experiment.Plan, error) {
		switch {
		case fs.Changed("duration"), fs.Changed("ops"):
			return nil, cli.Usagef("failover: the number of failures determines the duration; use --kills, --down " +
				"and --gap")
		case c.Load.Rate == 0:
			return nil, cli.Usagef("failover: --rate must be above 0, because a closed loop stops sending while the " +
				"cluster is unavailable")
		}
		if isForeign(c.System) {
			setDefaults(fs, foreignFailover)
		}
		c.seed()
		return p, nil
	})
	fs.Lookup("rate").Usage = "total operations per second (open loop)"
	cli.HideFlags(fs, "duration", "ops")
	return cmd
}

func parseLoss(text string) (string, error) {
	if strings.Contains(text, "@") {
		return "", fmt.Errorf("give the fault without a time, as in kill:leader: --down and --gap set the timing")
	}
	f, err := cluster.ParseFault(text + "@1s+1s")
	return f.What(), err
}
