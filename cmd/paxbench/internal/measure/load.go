package measure

import (
	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/spf13/cobra"
)

func newLoad(a *app) *cobra.Command {
	c := &runConfig{Config: bench.DefaultConfig()}
	c.Name, c.Cluster = "load", bench.Remote
	cmd := &cobra.Command{
		Use:   "load",
		Short: "Generate load on a running cluster, and check that no write is lost",
		Long: `load generates load on a cluster that is already running, and then reads every acknowledged write back
from its replicas. One reachable node in --targets is enough, because it reports the addresses of the others. If this
machine cannot reach those addresses, add ones that it can reach to --targets.

Nodes may be down, hang, crash or come back during the load. load reports the nodes that do not answer, keeps
measuring as long as there is a leader, and reads back from the replicas that it can reach. The report lists the
replicas that it could not check.

A load that both reads and writes first fills the store: it writes each of its --keys that is missing, and these keys
stay in the cluster. --fill never skips this. With --reads 1, load writes nothing unless you give --fill always.

No other client should write the load's keys (k00000000, k00000001, ...) during the run, because the audit would count
those writes as duplicates.

With --system, --targets lists the client addresses of that system's nodes, and --cluster-id is not needed. The load
then uses keys of its own, and removes them afterwards.`,
		Example: `  paxbench load --targets 127.0.0.1:7001 --cluster-id 7
  paxbench load --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7 --duration 1m -o load.json
  paxbench load --system etcd --targets 127.0.0.1:2379`,
		Args: cli.NoArgs,
	}
	fs := cmd.Flags()
	cli.ClusterFlags(fs, &c.Targets, &c.ClusterID, &c.TLS)
	fs.Var(&cli.Choice{Value: &c.Engine.StateMachine, Choices: []string{"kv", "null"}}, "sm",
		"state machine that the nodes were started with")
	systemFlag(fs, &c.Config)
	optionsFlag(fs, &c.Config, optionsUsage)
	loadHostFlags(fs, &c.Config)
	loadFlags(fs, &c.Load)
	fs.IntVar(&c.Load.Groups, "groups", 0,
		"fail unless the cluster has this many groups; by default the load uses all groups that it finds")
	fillFlag(fs, &c.Config)
	generatorsFlag(fs, &c.Config)
	sloFlag(fs, &c.Config)
	historyFlag(fs, &c.Config)
	outputFlags(fs, &c.output)
	fs.StringVar(&c.ProfileDir, "profile", "", "write a CPU profile of the load generator to this directory")
	a.ConfigFlags(cmd, func() error {
		deriveSettings(fs, &c.Config)
		if c.Nodes = len(c.Targets); c.Nodes == 0 {
			return cli.Usagef("load needs --targets: nodes of the cluster, host:port,host:port,...")
		}
		if isForeign(c.System) && c.TLS != "" {
			return cli.Usagef("--tls cannot be used with --system %s: the certificate is for paxbench's own engine", c.System)
		}
		return a.measure(c)
	})
	return cmd
}
