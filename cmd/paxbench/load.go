package main

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/spf13/cobra"
)

func newLoad(a *app) *cobra.Command {
	c := &runConfig{Config: bench.DefaultConfig()}
	c.Name, c.Cluster = "load", bench.Remote
	cmd := &cobra.Command{
		Use:   "load",
		Short: "Put load on a running cluster, and check it",
		Long: `load drives a cluster that runs already, and reads every acknowledged write back from its replicas. One node that answers is
enough in --targets, because it names the others. Add addresses of the others if this machine cannot reach those that it names.

Nodes may be down, hang, die during the load, or come back. load says which ones do not answer, measures as long as there is a
leader, and reads back the replicas that it reaches. The report names the others.

Nobody else should write the load's keys (k00000000, k00000001, ...) meanwhile: the audit would count such writes as repeated.`,
		Example: `  paxbench load --targets 127.0.0.1:7001 --cluster-id 7
  paxbench load --targets 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 --cluster-id 7 --duration 1m -o load.json`,
		Args: noArgs,
	}
	fs := cmd.Flags()
	clusterFlags(fs, &c.Targets, &c.ClusterID, &c.TLS)
	fs.Var(&choice{value: &c.Engine.StateMachine, choices: []string{"kv", "null"}}, "sm", "the state machine that the nodes were started with")
	loadFlags(fs, &c.Load)
	fs.IntVar(&c.Load.Groups, "groups", 0, "refuse a cluster that has another number of groups; otherwise the load goes to all that there are")
	generatorsFlag(fs, &c.Config)
	sloFlag(fs, &c.Config)
	historyFlag(fs, &c.Config)
	outputFlags(fs, &c.output)
	fs.StringVar(&c.ProfileDir, "profile", "", "write a processor profile of the generator into this directory")
	configFlags(cmd, a, func() error {
		deriveSettings(fs, &c.Config)
		if c.Nodes = len(c.Targets); c.Nodes == 0 {
			return usagef("load needs --targets: nodes of the cluster, host:port,host:port,...")
		}
		return a.measure(c)
	})
	return cmd
}

func parseTargets(text string) ([]string, error) {
	targets := strings.Split(text, ",")
	seen := map[string]bool{}
	for i, addr := range targets {
		targets[i] = strings.TrimSpace(addr)
		if _, place, named := strings.Cut(addr, "="); named {
			return nil, fmt.Errorf("leave out the node's id, as in %s", place)
		}
		if err := cluster.CheckAddr(targets[i]); err != nil {
			return nil, err
		}
		if seen[targets[i]] {
			return nil, fmt.Errorf("%s stands twice", targets[i])
		}
		seen[targets[i]] = true
	}
	return targets, nil
}
