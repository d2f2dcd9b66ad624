package commands

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/userfile"
	"github.com/spf13/cobra"
)

var systemsParts = []string{"latency", "long", "outage", "timeout", "filled"}

// systemsShared lists the flags of run that systems accepts too. It chooses the rest of the load itself.
const systemsShared = "nodes link-bandwidth link-rtt sync-time cpu-limit hosts load-hosts ssh host-dir keys " +
	"value-size seed fsync data-dir keep-data allow-tmpfs"

// localFlags lists the flags that a record of systems leaves out, because they only matter on the user's machine.
var localFlags = strings.Fields("ssh host-dir data-dir keep-data output plots format quiet verbose no-color config")

func newSystems(a *app) *cobra.Command {
	p := &systems.Plan{OwnClients: true}
	cmd := &cobra.Command{
		Use:   "systems",
		Short: "Compare this engine with etcd, NATS and ZooKeeper: latency, throughput and outages",
		Long: `systems measures several consensus systems under the same load and the same faults, in interleaved rounds.
It first checks that every system is installed, and that it has the privileges for the faults.

  latency  throughput, p50 and p99 at each number of callers, which each have their own client, and at --open-rate
  long     one run of several minutes, which includes the system's snapshots and compactions
  outage   the longest time without an acknowledged write, and the share of failed writes, when the leader is killed,
           paused or partitioned, its disk stalls, or all nodes lose power
  timeout  the same for a paused leader, with equal election timeouts in the systems that allow it
  filled   writes, random reads, memory, disk space and the time to restart, with a large store of --keys values of
           --value-size; it runs only if --parts names it

Every run ends with an audit of its writes. The report gives medians with intervals, each system's settings, and every
run that failed, is invalid or violated safety. Ctrl-C reports what has been measured.

The condition "cloud", three zones with block storage, is --link-rtt 2ms --sync-time 1ms --open-rate 500.

The defaults take about an hour, half of it waiting for outages. --parallel shortens that, but the clusters then
compete for the machine.

Exit codes: 0 ok, 1 a run failed, 5 safety violated, 6 a run is invalid for another reason than a busy machine.`,
		Example: `  paxbench systems -o systems.json --plots plots
  paxbench systems --systems paxbench,etcd --parts latency --inflight 1,64
  paxbench systems --parts latency --link-rtt 2ms --sync-time 1ms --open-rate 500
  paxbench systems --parts filled --keys 250000 --value-size 8KiB
  paxbench systems --hosts a,b,c --faults kill,partition --rounds 6
  paxbench systems --faults power-loss --parts outage --fsync never`,
	}
	c := newExperiment(cmd, "systems")
	c.many, c.Load.Keys = true, 1000
	fs := c.fs
	var parts []string
	variants := append(slices.Clip(systems.Variants), "none")
	lacks := func(users ...string) setting.Rules {
		return setting.When(func(setting.Flags) bool {
			return !slices.ContainsFunc(users, func(part string) bool { return slices.Contains(parts, part) })
		}, "--parts leaves out "+strings.Join(users, " and "))
	}
	ownOnly := setting.When(func(setting.Flags) bool { return !slices.Contains(p.Systems, bench.Own) },
		"it tunes paxbench's own engine; use --system-option")
	cli.Common(cmd, "systems hosts parts faults rounds parallel plots output format")
	cli.Add(fs, setting.In("Comparison", setting.Table{
		{Name: "systems", Value: setting.Parsed(&p.Systems, cli.ListOf(systems.ListMax, parseCompared)),
			Default: strings.Join(bench.KnownSystems, ","), Kind: "names", List: true, Suggest: bench.KnownSystems,
			Usage: "systems to compare; each is a name or the path of an adapter program"},
		{Name: "system-option", Value: systemOptions(&c.SystemOptions), Kind: "name=value",
			Usage: "setting of one system, as SYSTEM:name=value (repeatable)"},
		{Name: "parts", Value: setting.Parsed(&parts, cli.ListOf(systems.ListMax, cli.OneOf(systemsParts...))),
			Default: "latency,long,outage,timeout", Kind: "names", List: true, Suggest: systemsParts,
			Usage: "what to measure"},
		{Name: "rounds", Value: &p.Rounds, Default: 5,
			Range: setting.Between(1, 1<<16, "a comparison needs 6 for a verdict"),
			Usage: "number of rounds; 6 give 95% intervals"},
		{Name: "store", Value: &p.Store, Default: "disk", Choices: []string{"disk", "memory"}, Ignored: ownOnly,
			Usage: "where paxbench's own engine keeps its state"},
		{Name: "plots", Value: &c.output.plots, Kind: setting.Dir,
			Usage: "write an SVG picture of each part to this directory"},
	}), setting.In("Latency", setting.Table{
		{Name: "inflight",
			Value:   setting.Parsed(&p.Outstanding, cli.ListOf(systems.ListMax, count(1<<16))),
			Default: "1,8,64,256", Kind: "numbers", List: true, Ignored: lacks("latency"),
			Usage: "numbers of callers; each makes one call at a time, through its own client"},
		{Name: "variants", Kind: "names", List: true, Default: strings.Join(systems.Variants, ","),
			Value:   setting.Parsed(&p.Variants, cli.ListOf(systems.ListMax, cli.OneOf(variants...))),
			Suggest: variants, Ignored: setting.When(func(setting.Flags) bool {
				return !slices.Contains(parts, "latency") || !slices.Contains(p.Outstanding, systems.Callers)
			}, "it needs the part latency, and 64 in --inflight"),
			Usage: "further loads of 64 callers: 90% reads, packed calls through one client, paxbench's state in " +
				"memory, or none"},
		{Name: "large-values", Value: &p.LargeValues, Kind: setting.Size, Ignored: lacks("latency"),
			Range: setting.Between(0, 512<<10, "16KiB is typical; for more, use --value-size"),
			Usage: "measure each number of callers again with values of this size, on the same clusters"},
		{Name: "open-rate", Value: &p.OpenRate, Ignored: lacks("latency"),
			Range: setting.Between(0, 1e9, "writes per second, or 0 for no open loop"),
			Usage: "also measure an open loop, in which this many writes per second arrive at random"},
		{Name: "slice", Value: &p.Slice, Default: 5 * time.Second,
			Range: setting.Between(1, time.Hour, "5s is typical"), Ignored: lacks("latency", "filled"),
			Usage: "how long to measure each load"},
		{Name: "warmup", Value: &p.Warmup, Default: 2 * time.Second,
			Range: setting.Between(0, time.Hour, "a few seconds is typical"), Ignored: lacks("latency", "long", "filled"),
			Usage: "how long to load each cluster before measuring it"},
		{Name: "jvm-warmup", Value: &p.JVMWarmup, Default: 15 * time.Second,
			Range: setting.Between(0, time.Hour, "15s is typical"), Ignored: lacks("latency", "long", "filled"),
			Usage: "the warm-up of ZooKeeper, if it is longer than --warmup"},
		{Name: "long", Value: &p.Long, Default: 3 * time.Minute,
			Range: setting.Between(time.Second, 24*time.Hour, "a few minutes is typical"), Ignored: lacks("long"),
			Usage: "length of each system's long run"},
		{Name: "overwrites", Value: &p.Overwrites, Default: 1,
			Range: setting.Between(1, 1000, "1 to 3 is typical"), Ignored: lacks("filled"),
			Usage: "measured writes in the part filled, over all rounds, as a multiple of --keys"},
		{Name: "apart", Kind: "names", List: true, Ignored: lacks("filled"),
			Value: setting.Parsed(&p.Apart, cli.ListOf(systems.ListMax, func(name string) (string, error) { return name, nil })),
			Usage: "systems that do not fit into memory beside the others; the part filled measures each alone, afterwards"},
		{Name: "pin-mapped", Value: &p.PinMapped, Ignored: lacks("filled"),
			Usage: "keep the files that nodes map, such as etcd's database, in memory during the part filled; needs root"},
	}), setting.In("Outages", setting.Table{
		{Name: "faults", Value: setting.Parsed(&p.Faults, cli.ListOf(systems.ListMax, cli.OneOf(systems.Faults...))),
			Default: strings.Join(systems.Faults, ","), Kind: "names", List: true, Suggest: systems.Faults,
			Ignored: lacks("outage"), Usage: "faults whose outage to measure"},
		{Name: "election-timeout", Value: setting.Parsed(&p.ElectionTimeout, nodeconfig.ParseElectionTimeout),
			Default: "1s", Kind: "duration", Ignored: lacks("timeout"),
			Usage: "election timeout of all systems in the part timeout"},
		{Name: "outage-rounds", Value: &p.OutageRounds, Range: setting.Between(0, 1<<16, "0 means as many as --rounds"),
			Ignored: lacks("outage", "timeout"), Usage: "number of rounds for the outages, if it differs from --rounds"},
		{Name: "rate", Value: &p.Rate, Default: 200,
			Range:   setting.Between(0, 1e9, "operations per second, or 0 for a closed loop"),
			Ignored: lacks("outage", "timeout"), Usage: "operations per second while outages are measured (open loop)"},
		{Name: "down", Value: &p.Down, Default: 20 * time.Second,
			Range: setting.Between(1, time.Hour, "give how long a fault lasts"), Ignored: lacks("outage", "timeout"),
			Usage: "how long a system has to recover before the fault is repaired"},
		{Name: "parallel", Value: &p.Parallel, Default: 1,
			Range:   setting.Between(1, 64, "each run needs the memory and CPU time of a whole cluster"),
			Ignored: lacks("outage", "timeout"), Usage: "number of outages to measure at once, each on its own cluster"},
	}), runTable(&c.Config).Only(systemsShared),
		outputTable(&c.output, "the record", formats))
	fs.Lookup("keys").Usage = "number of distinct keys"
	fs.Lookup("fsync").Usage = "when paxbench's own engine syncs its log: always, interval=10ms or never"
	cli.Lookup(fs, "fsync").Ignored = ownOnly
	a.ConfigFlags(cmd, func() (err error) {
		deriveSettings(fs, &c.Config)
		c.seed()
		if !slices.Contains(parts, "latency") {
			p.Outstanding = nil
		}
		if !slices.Contains(parts, "outage") {
			p.Faults = nil
		}
		if !slices.Contains(parts, "long") {
			p.Long = 0
		}
		if !slices.Contains(parts, "filled") {
			p.Overwrites = 0
		}
		if !slices.Contains(parts, "timeout") {
			p.ElectionTimeout = 0
		} else if p.ElectionTimeout == 0 {
			return cli.Usagef("--election-timeout 0s: give the timeout that all systems get, or leave timeout out of --parts")
		}
		switch p.Options, err = optionsBySystem(c.SystemOptions, p.Systems); {
		case err != nil:
			return err
		case p.LargeValues > 0 && p.LargeValues <= max(c.Load.Values.Sizes.Max(), 16):
			return cli.Usagef("--large-values %d: give more than 16 bytes, and more than --value-size", p.LargeValues)
		case p.Rate == 0:
			return cli.Usagef("systems: --rate must be above 0, because a closed loop stops sending during an outage")
		case len(c.LoadHosts) > 1 && len(p.Outstanding) > 0:
			return cli.Usagef("--load-hosts: the latency part has loads with a single client; give one host, or --parts outage")
		case len(p.AllFaults()) > 0 && c.Nodes < 3:
			return cli.Usagef("--nodes %d: a failover needs at least 3 nodes; give more, or --parts latency", c.Nodes)
		}
		p.Flags = cli.Quoted(changedArgs(fs, func(name string) bool { return !slices.Contains(localFlags, name) }))
		if plots := c.output.plots; plots != "" {
			if err := userfile.CheckOutputDir(plots); err != nil {
				return cli.Usagef("--plots %s: %v", plots, err)
			}
		}
		return a.runPlan(c, p)
	})
	return cmd
}

func parseCompared(name string) (string, error) {
	system, err := parseSystem(name)
	return cmp.Or(system, systems.Own), err
}

// optionsBySystem sorts options whose names have the form SYSTEM:name by their system.
func optionsBySystem(options map[string]string, chosen []string) (map[string]map[string]string, error) {
	all := map[string]map[string]string{}
	for name, value := range options {
		system, option, _ := strings.CutLast(name, ":") // an adapter's path may contain colons, so cut at the last
		if option == "" || !slices.Contains(chosen, system) {
			return nil, cli.Usagef("--system-option %s: write it as SYSTEM:name=value, with one of %s",
				name, strings.Join(chosen, ", "))
		}
		if all[system] == nil {
			all[system] = map[string]string{}
		}
		all[system][option] = value
	}
	return all, nil
}
