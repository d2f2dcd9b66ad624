package commands

import (
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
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
replicas that it could not check, and describes each outage as run describes an injected fault.

The load uses keys of its own, under a new prefix, and removes them afterwards; --clean-up=false keeps them. Their
names take space until 'paxbench kv compact', and each round adds its own. A load that reads first writes each of its
--keys, unless you give --fill never. load refuses to start if its keys do not fit into 70% of the store's --kv-quota,
and stops once it has taken the store beyond that.

With --system, --targets lists the client addresses of that system's nodes, and --cluster-id is not needed.
--system-option sets up TLS and a login: tls-ca, tls-cert, tls-key, tls-server-name, user and password-file.`,
		Example: `  paxbench load --targets 127.0.0.1:7001 --cluster-id 7
  paxbench load --targets 127.0.0.1:7001,127.0.0.1:7002 --cluster-id 7 --duration 1m -o load.json
  paxbench load --system etcd --targets 127.0.0.1:2379`,
		Args: cli.NoArgs,
	}
	cli.Common(cmd, "targets cluster-id tls rate duration timeout clients value-size reads slo rounds output format")
	fs, repeat := cmd.Flags(), &experiment.Repeat{Rounds: 1}
	cli.Add(fs, loadTable(&c.Config), roundsTable(repeat), historyTable(&c.Config),
		disturbedTable(&c.output), shortOutputTable(&c.output, "the full record", runFormats))
	fs.Lookup("profile").Usage = "write a CPU profile of the load generator to this directory"
	cli.Lookup(fs, "cluster-id").Ignored = setting.When(func(setting.Flags) bool { return isForeign(c.System) },
		"only paxbench's own engine has one")
	a.ConfigFlags(cmd, func() error {
		deriveSettings(fs, &c.Config)
		extendDuration(fs, &c.Load, c.SLOs)
		if len(c.Targets) == 0 {
			return cli.Usagef("load needs --targets: nodes of the cluster, host:port,host:port,...")
		}
		if isForeign(c.System) && c.TLS != "" {
			return cli.Usagef("--tls cannot be used with --system %s: the certificate is for paxbench's own engine; "+
				"give --system-option tls-ca=FILE, tls-cert=FILE and tls-key=FILE", c.System)
		}
		return a.measureRounds(c, fs, repeat)
	})
	return cmd
}

// loadTable returns the settings of a load on a running cluster. A sweep with --targets has them too.
func loadTable(c *bench.Config) setting.Table {
	run := runTable(c)
	return slices.Concat(cli.ClusterSettings(&c.Targets, &c.ClusterID, &c.TLS), setting.In(cli.Connection, setting.Table{
		{Name: "sm", Value: &c.Engine.StateMachine, Choices: []string{"kv", "null"},
			Usage: "state machine that the nodes were started with"},
		{Name: "groups", Value: &c.Load.Groups, Range: run.Only("groups")[0].Range,
			Usage: "fail unless the cluster has this many groups; by default the load uses all groups that it finds"},
		{Name: "clean-up", Value: &c.CleanUp,
			Ignored: setting.When(func(setting.Flags) bool {
				return c.Engine.StateMachine == "null" || strings.Contains(c.Workload, "/")
			}, "the commands of a program or of --sm null cannot be undone"),
			Usage: "remove the load's keys afterwards; --clean-up=false keeps them, under the prefix that the load logs"},
	}), slices.DeleteFunc(slices.Clone(run), func(s setting.Setting) bool { return s.Section != setting.Load }),
		run.Only("system system-option load-hosts ssh host-dir slo history-keys profile"))
}
