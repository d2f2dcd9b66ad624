package measure

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/input"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/engine"
	"github.com/spf13/cobra"
)

func newGroups(a *app) *cobra.Command {
	p := &experiment.Groups{Counts: []int{1, 16, 256, 4096}, Slices: 3, Rest: 5 * time.Second,
		Calm: experiment.CalmDefault}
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
	fs := c.fs
	fs.Var(&cli.Parsed[[]int]{Text: "1,16,256,4096", Kind: "numbers", Value: &p.Counts, Parse: parseCounts}, "counts",
		"numbers of groups to measure, as in 1,16")
	fs.IntVar(&p.Slices, "slices", p.Slices, "slices of load per cluster, each --duration long")
	fs.DurationVar(&p.Rest, "rest", p.Rest, "how long to measure the idle nodes")
	fs.DurationVar(&p.Calm, "calm", p.Calm,
		"time for leaders to rebalance before the idle measurement and between failures")
	follow := []string{"groups", "warmup", "settle", "ops", "fault", "slo", "generators"}
	a.experiment(cmd, c, "write the record to this file, as JSON", func() (experiment.Plan, error) {
		if err := needsEngine("groups", &c.Config); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(follow, fs.Changed); i >= 0 {
			return nil, cli.Usagef("groups: --%s cannot be used with this command; use --counts, --slices and --duration",
				follow[i])
		}
		c.seed()
		return p, nil
	})
	cli.HideFlags(fs, "system", "system-option", "hosts", "load-hosts", "ssh", "host-dir")
	cli.HideFlags(fs, follow...)
	fs.Lookup("duration").Usage = "duration of one slice"
	return cmd
}

func parseCounts(text string) (counts []int, err error) {
	for word := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(input.Decimal(strings.TrimSpace(word)))
		if err != nil || n < 1 || n > engine.GroupsMax {
			return nil, fmt.Errorf("%q: each count must be 1 to %d groups, as in 1,16", word, engine.GroupsMax)
		}
		if slices.Contains(counts, n) {
			return nil, fmt.Errorf("%d is listed twice", n)
		}
		counts = append(counts, n)
	}
	return counts, nil
}
