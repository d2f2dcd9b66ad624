package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/input"
	"github.com/paxbench/paxbench/engine"
	"github.com/spf13/cobra"
)

func newGroups(a *app) *cobra.Command {
	p := &experiment.Groups{Counts: []int{1, 16, 256, 4096}, Slices: 3, Rest: 5 * time.Second, Calm: experiment.CalmDefault}
	cmd := &cobra.Command{
		Use:   "groups",
		Short: "Measure what many logs on the same nodes cost",
		Long: `groups starts a cluster for each number of groups (see 'serve --groups'), and measures

  at rest     the memory of a node, and the processor time of all nodes when nobody asks for anything
  under load  the throughput, in turns with a cluster of one group, so that both see the same machine
  a loss      how long it takes until all groups have leaders again, when a node's process is killed, and when a node falls silent

All acknowledged writes are read back at the end. The defaults take about seven minutes on a machine that has nothing else to do.`,
		Example: `  paxbench groups
  paxbench groups --counts 1,64 --slices 20 -o groups.json`,
	}
	c := newExperiment(cmd, "groups")
	c.Load.Duration = 4 * time.Second // with thousands of groups, a single write can take a second
	fs := c.fs
	fs.Var(&parsed[[]int]{text: "1,16,256,4096", kind: "numbers", value: &p.Counts, parse: parseCounts}, "counts", "how many groups the clusters have, one after the other, as in 1,16")
	fs.IntVar(&p.Slices, "slices", p.Slices, "slices of load on each cluster, each --duration long")
	fs.DurationVar(&p.Rest, "rest", p.Rest, "how long the nodes are watched at rest")
	fs.DurationVar(&p.Calm, "calm", p.Calm, "how long they are left alone before that and between two losses, until each leads its share")
	follow := []string{"groups", "warmup", "settle", "ops", "fault", "slo", "generators"}
	a.experiment(cmd, c, "write the record to this file, as JSON", func() (experiment.Plan, error) {
		if i := slices.IndexFunc(follow, fs.Changed); i >= 0 {
			return nil, usagef("groups: --%s does not go with it; use --counts, --slices and --duration", follow[i])
		}
		c.seed()
		return p, nil
	})
	hideFlags(fs, follow...)
	fs.Lookup("duration").Usage = "length of a slice"
	return cmd
}

func parseCounts(text string) (counts []int, err error) {
	for word := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(input.Decimal(strings.TrimSpace(word)))
		if err != nil || n < 1 || n > engine.GroupsMax {
			return nil, fmt.Errorf("%q: each is 1 to %d groups, as in 1,16", word, engine.GroupsMax)
		}
		if slices.Contains(counts, n) {
			return nil, fmt.Errorf("%d stands twice", n)
		}
		counts = append(counts, n)
	}
	return counts, nil
}
