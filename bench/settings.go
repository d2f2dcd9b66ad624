package bench

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// KnownSystems lists the values of Config.System that need no adapter program from the user.
var KnownSystems = []string{"paxbench", "etcd", "nats", "zookeeper"}

// Settings is plumbing for the command: it declares the settings of a run.
// A row gives a setting its flag, its place in the record, the clusters that
// accept it, and its treatment by replay, sweep and compare.
func (c *Config) Settings() setting.Table {
	engine := nodeconfig.Table(&c.Engine)
	for i, s := range engine {
		engine[i].OwnOnly = s.Name != "sm" && s.Name != "groups" // those two shape the load
	}
	return slices.Concat(setting.In(setting.Load, setting.Table{
		{Name: "rate", Value: &c.Load.Rate, Record: "rate",
			Range:      setting.Between(0, 1e9, "operations per second, or 0 for a closed loop"),
			NoLockstep: true,
			Usage: "total operations per second (open loop); 0 for a closed loop, which runs as fast as the cluster " +
				"answers"},
		{Name: "duration", Value: &c.Load.Duration, Record: "duration",
			Range:      setting.Between(0, 24*time.Hour, "give how long to measure, as in 15s"),
			NoLockstep: true,
			Usage:      "how long to measure"},
		{Name: "clients", Value: &c.Load.Clients, Record: "clients",
			Range:      setting.Between(1, load.ClientsMax, "give the number of clients"),
			NoLockstep: true,
			Usage:      "number of client sessions, each with its own connection"},
		{Name: "inflight", Value: &c.Load.Inflight, Record: "inflight",
			Range:      setting.Between(1, 1<<22, "give the number of operations in flight per client"),
			NoLockstep: true,
			Usage:      "operations in flight per client; exact in a closed loop, and a maximum in an open loop"},
		{Name: "timeout", Value: &c.Load.Patience, Record: "extra.timeout",
			Range:      setting.Between(0, time.Hour, "give how long a client waits, as in 2s, or 0s for the default"),
			NoLockstep: true,
			Ignored: setting.When(func(setting.Flags) bool { return c.Load.Patience > 0 && c.timeout() != c.Load.Patience },
				"--system-option timeout overrides it"),
			Usage: "how long a client waits for an answer; with --rate, an operation that has waited this long to be sent " +
				"is dropped. With 0s none is dropped, and clients wait for 10s, or about 1s if another system runs under " +
				"faults. All sides of a sweep or comparison get the same"},
		{Name: "workload", Value: &c.Workload, Kind: "name", Suggest: load.YCSBNames,
			Record: "extra.workload", UserOnly: true,
			Usage: "the operations to send: ycsb-a to ycsb-f, or the path of your own program (see package bench/custom). " +
				"With YCSB, the default load is 64 single calls in flight on 1,000 values of 1,000 bytes"},
		{Name: "value-size", Value: setting.Parsed(&c.Load.Values.Sizes, load.ParseSizes), Kind: "sizes",
			Join:   setting.Joined("list:", ","),
			Record: "value_size", Ignored: ownOperations,
			Usage: "bytes per value: 16, uniform:1..1024 or list:16,64,1KiB"},
		{Name: "reads", Value: &c.Load.Reads, Kind: setting.Percent, Record: "reads", Ignored: ownMix,
			Usage: "share of operations that are reads, as in 0.95 or 95%; needs --sm kv"},
		{Name: "keys", Value: &c.Load.Keys, Record: "keys",
			Range:   setting.Between(1, load.KeysMax, "tracking acknowledged writes takes memory for each key"),
			Ignored: noKeys, Usage: "number of distinct keys; only used with --sm kv"},
		{Name: "dist", Value: setting.Parsed(&c.Load.Dist, load.ParseDist), Kind: "dist",
			Suggest: []string{"uniform", "zipf", "hotspot"}, Record: "dist", Ignored: slices.Concat(noKeys, ownMix),
			Usage: "key distribution: uniform, zipf:0.99 or hotspot:0.2:0.8"},
		{Name: "read-mode", Value: setting.Parsed(&c.Load.ReadMode, load.ParseReadMode), Kind: "mode",
			Suggest: enum(load.ParseReadMode), Record: "read_mode",
			Ignored: setting.When(func(f setting.Flags) bool {
				return f.Text("reads") == "0" && f.Text("workload")+f.Text("node-binary") == ""
			}, "the load has no reads; give --reads"),
			Usage: "how reads are served; quorum is linearizable and has a majority confirm the leader, log goes " +
				"through the log, lease is linearizable and relies on the leader's lease, and stale reads the state " +
				"of one replica"},
		{Name: "warmup", Value: &c.Load.Warmup, Record: "warmup",
			Range:      setting.Between(0, time.Hour, "a few seconds is typical"),
			NoLockstep: true,
			Usage:      "how long to run the load before measuring"},
		{Name: "settle", Value: &c.Load.Settle, Record: "settle",
			Range: setting.Between(0, time.Hour, "20s is usually plenty"),
			Usage: "maximum extra warm-up while waiting for a steady rate"},
		{Name: "ops", Value: &c.Load.Ops, Record: "ops",
			NoLockstep: true, NoSlices: true,
			Usage: "stop after this many measured operations; 0 means that --duration decides"},
		{Name: "fill", Value: &c.Fill, Choices: Fills, Record: "extra.fill", Ignored: noKeys,
			Usage: "whether to write the keys before the warm-up; auto does so if all keys and values take " +
				"at most " +
				load.FormatBytes(FillBytesMax) + " and cross --link-bandwidth in 10s, but on a running cluster " +
				"only if the load reads"},
		{Name: "arrival", Value: setting.Parsed(&c.Load.Arrival, load.ParseArrival), Kind: "uniform|poisson",
			Suggest: enum(load.ParseArrival), Record: "arrival", Ignored: closedLoop,
			NoLockstep: true,
			Usage:      "spacing of the operations in an open loop"},
		{Name: "value-ratio", Value: &c.Load.Values.Ratio, Kind: setting.Percent, Record: "value_ratio",
			Range: setting.Between(1e-6, 1,
				"it is the incompressible share: 1 does not compress, and 0.25 compresses to about a quarter"),
			Usage: "incompressible share of each value; above 0 and at most 1, as in 0.25 or 25%"},
		{Name: "seed", Value: &c.Load.Seed, Local: true,
			NoLockstep: true,
			Usage: "seed for keys, values, arrival times and the choice of fault targets; 0 for a random seed, which " +
				"is reported. Timing still differs between runs"},
		{Name: "generators", Value: &c.Generators, Default: 1, Record: "generators",
			Range:      setting.Between(1, generatorsMax, "1 generates the load in this process"),
			NoLockstep: true, NoSlices: true,
			Usage: "number of load generator processes; they split the clients, and their measurements are merged " +
				"without loss"},
		{Name: "api", Value: setting.Parsed(&c.Load.API, load.ParseAPI), Kind: "block|call",
			Suggest: enum(load.ParseAPI), Record: "api",
			Usage: "client API to use; block has one completion per block of commands, and call has one per command"},
		{Name: "one-node", Value: &c.Load.OneNode, Record: "extra.one_node",
			Usage: "connect all clients to the same node at first; by default they are spread over the nodes, which " +
				"matters in modes where every node proposes"},
		{Name: "conflict", Value: setting.Parsed(&c.Load.Conflict, load.ParseConflict), Kind: "off|P%",
			Suggest: []string{"off"}, Record: "extra.conflict",
			NoLockstep: true,
			Usage: "share of operations that two nodes propose simultaneously; off, or a percentage as in 10%. " +
				"Clients work in pairs, one on the first node and one on another node. For this share both submit a " +
				"block of the same size at once, and the first client sends the rest alone. Requires a closed loop " +
				"and an even number of --clients"},
	}), setting.In(setting.Cluster, setting.Table{
		{Name: "nodes", Value: &c.Nodes, Record: "nodes", Usage: "number of nodes"},
		{Name: "link-bandwidth", Value: setting.Parsed(&c.Network.Bandwidth, units.ParseBandwidth), Default: 0,
			Kind: "rate", Suggest: []string{"10Mbit", "100Mbit", "1Gbit"}, Record: "extra.link_bandwidth", Ignored: noLinks,
			NoLockstep: true, NoSlices: true,
			Format: func() string { return units.ExactBandwidth(c.Network.Bandwidth) },
			Usage: "bandwidth of each direction between two nodes, as in 100Mbit or 10MiB; 0 for no limit. The " +
				"clients' connections are not shaped. With large values, the default of --inflight then just fills the link"},
		{Name: "link-rtt", Value: &c.Network.RTT, Record: "extra.link_rtt", Ignored: noLinks,
			Range:      setting.Between(0, 10*time.Second, "50ms is typical between regions"),
			NoLockstep: true, NoSlices: true,
			Usage: "round-trip time between two nodes, as in 50ms; the clients' connections are not delayed"},
		{Name: "regions", Value: setting.Parsed(&c.Network.Regions, proxy.ParseRegions), Kind: "pairs",
			Join:       setting.Joined("", "/"),
			Record:     "extra.regions",
			NoLockstep: true, NoSlices: true, Needs: setting.StartedEngine,
			Usage: "round-trip time for each pair of nodes, as in 1-2=20ms/1-3=80ms/2-3=60ms; other pairs get --link-rtt. " +
				"Clients are then placed beside all nodes"},
		{Name: "clients-at", Value: setting.Parsed(&c.Load.Places, parsePlaces), Kind: "nodes", Record: "extra.clients_at",
			Join:       setting.Joined("", "/"),
			NoLockstep: true, Needs: setting.StartedEngine,
			Format: func() string { return units.List(c.Load.Places, "/", strconv.Itoa) },
			Usage: "nodes beside which the clients are placed in turn, as in 1/3; they reach the others over that node's " +
				"links, and the report gives the latency at each place"},
		{Name: "leader", Value: &c.Leader, Record: "extra.leader",
			Range:   setting.Between(0, wire.NodesMax, "give a node's number"),
			Ignored: setting.Unless("mode", "multi", "only mode multi has a leader to choose"),
			Needs:   setting.StartedEngine,
			Usage:   "node that leads all groups; 0 leaves it to the election"},
		{Name: "sync-time", Value: &c.SyncTime, Record: "extra.sync_time",
			Range:      setting.Between(0, 10*time.Second, "1ms to 5ms is typical of a cloud disk"),
			NoLockstep: true, Needs: setting.StartedCluster,
			Usage: "time added to each sync of a node, as on a slower disk; 0s for this disk's own"},
		{Name: "cpu-limit", Value: setting.Parsed(&c.CPULimit, units.ParseCores), Default: 0, Kind: "cores",
			Suggest: []string{"0.25", "0.5", "1"}, Record: "extra.cpu_limit",
			NoLockstep: true, NoSlices: true, Needs: setting.StartedCluster,
			Usage: "CPU limit of each node, as in 0.25 or 250m; 0 for none. It needs the permission to create cgroups"},
	}), engine, setting.In(setting.Cluster, setting.Table{
		{Name: "node-binary", Value: &c.NodeBinary, Kind: setting.File, UserOnly: true,
			Usage: "run the nodes with this program, which has its own state machine (see package bench/custom); " +
				"implies --sm null"},
		{Name: "serve-binary", Value: &c.ServeBinary, Kind: setting.File, UserOnly: true,
			Usage: "run the nodes with this build of paxbench, such as the last release; this build still supplies " +
				"the clients and the network"},
		{Name: "encrypt", Value: &c.Encrypt, Record: "extra.encrypt",
			Usage: "use TLS for all connections, with certificates created for this run"},
		{Name: "cluster", Value: &c.Cluster, Kind: "process|inproc",
			Suggest: []string{Process, InProc}, Record: "cluster",
			Usage: "how nodes run; process starts one process per node, and inproc runs all nodes in this process"},
		{Name: "procs", Value: &c.Procs, Record: "procs", OwnOnly: true,
			Range: setting.Between(0, host.ProcsMax, "0 lets the Go runtime choose"),
			Usage: "GOMAXPROCS of each node; 0 means the GOMAXPROCS environment variable, or else all cores. When " +
				"nodes share cores, 1 saves CPU time but costs some peak throughput"},
	}), setting.In(setting.Systems, setting.Table{
		{Name: "system", Value: &c.System, Default: Own, Kind: "name",
			Suggest: KnownSystems, Record: "system", UserOnly: true,
			NoSlices: true,
			Usage: "system to measure: " + strings.Join(KnownSystems, ", ") +
				", or the path of an adapter program. With another system, the default load is 64 single calls in flight on 1,000 keys"},
		{Name: "system-option", Value: &c.SystemOptions, Kind: "name=value",
			Record: "extra.system_option",
			Format: c.optionsText,
			Usage:  "setting of another system (repeatable); an unknown name lists the valid ones"},
		{Name: "hosts", Value: &c.Hosts, Kind: "names", List: true,
			Record: "extra.hosts", UserOnly: true,
			Format: func() string { return strings.Join(c.Hosts, ",") },
			Usage: "run the nodes on these hosts, as in a,b,user@c; ssh must reach them without a password. --nodes " +
				"defaults to their number"},
		{Name: "load-hosts", Value: &c.LoadHosts, Kind: "names", List: true,
			Record: "extra.load_hosts", UserOnly: true,
			NoSlices: true,
			Format:   func() string { return strings.Join(c.LoadHosts, ",") },
			Usage:    "generate the load on these hosts instead of this machine"},
		{Name: "ssh", Value: &c.SSH, Kind: "command", Local: true, UserOnly: true,
			Ignored: noHosts, Usage: "the ssh command with its arguments, as in 'ssh -F lab.config' (default: ssh)"},
		{Name: "host-dir", Value: &c.HostDir, UserOnly: true, Ignored: noHosts,
			Usage: "directory on each host in which a run creates its own subdirectory; it should be on the disk to " +
				"measure"},
	}), setting.In(setting.Checks, setting.Table{
		{Name: "fault", Value: &c.Faults, Kind: "fault",
			Record:     "faults",
			NoLockstep: true, NoSlices: true,
			Usage: "fault to inject, as in kill:leader@10s+5s (repeatable); the form is " +
				"kind[:target][:name=value,...]@at+duration (see 'paxbench help faults'), or none. Without a time, " +
				"a fault takes the middle third of --duration"},
		{Name: "isolate", Value: &c.Isolate, Record: "extra.isolate", Ignored: noProxies,
			Usage: "inject network faults with namespaces and firewall rules instead of proxies, as runs with " +
				"--system or --hosts do; not with --link-bandwidth or --link-rtt"},
		{Name: "slo", Value: setting.Repeated(&c.SLOs, result.ParseSLO, nil), Kind: "slo", Record: "slos",
			NoLockstep: true, NoSlices: true,
			Usage: "objective to check, as in 'p99<5ms' or 'unanswered<1%' (repeatable); the metric is any percentile " +
				"(p95, writes.p99.9), max, mean, ops_per_s, unanswered, failed, unknown, outage, recovered, " +
				"or a figure of the JSON record (cost_per_op.cpu_ns). A missed objective exits with code 3"},
		{Name: "history-keys", Value: &c.Load.HistoryKeys, Record: "history_keys", Ignored: noKeys,
			Usage: "number of keys whose operations are recorded and checked for linearizability; a value of at " +
				"least --keys checks all keys. Only used with --sm kv"},
	}), setting.In(setting.Machine, setting.Table{
		{Name: "data-dir", Value: &c.DataDir, Kind: setting.Dir, Local: true,
			Usage: "directory in which each run creates its own subdirectory"},
		{Name: "keep-data", Value: &c.KeepData, Local: true,
			Usage: "keep the data after the run; a failed run always keeps it"},
		{Name: "allow-tmpfs", Value: &c.AllowMemory, Local: true,
			Usage: "allow a file system on which fsync is not durable, such as tmpfs"},
		{Name: "no-probe", Value: &c.NoProbe, Local: true,
			Usage: "skip measuring the machine's disk and network before the run"},
		{Name: "profile", Value: &c.ProfileDir, Kind: setting.Dir, Local: true,
			NoLockstep: true,
			Usage:      "write CPU profiles of the nodes and the load generator to this directory"},
	}))
}

// These are conditions under which several settings of a run have no effect.
var (
	closedLoop    = setting.If("rate", "0", "a closed loop has no schedule; give --rate")
	noKeys        = append(setting.If("sm", "null", "--sm null has no keys"), ownOperations...)
	ownMix        = setting.When(func(f setting.Flags) bool { return f.Text("workload") != "" }, "the --workload decides that")
	ownOperations = setting.When(func(f setting.Flags) bool {
		return f.Text("node-binary") != "" || strings.Contains(f.Text("workload"), "/")
	}, "the program of --workload or --node-binary chooses its own keys and values")
	noLinks = setting.If("nodes", "1", "a single node has no links")
	noHosts = setting.When(func(f setting.Flags) bool { return f.Text("hosts")+f.Text("load-hosts") == "" },
		"everything runs on this machine; give --hosts or --load-hosts")
	noProxies = append(setting.When(func(f setting.Flags) bool {
		return (&Config{System: f.Text("system")}).foreign() || f.Text("hosts") != ""
	},
		"runs with --system or --hosts inject network faults that way by default"),
		setting.When(func(f setting.Flags) bool { return !networkFault.MatchString(f.Text("fault")) },
			"it applies to network faults; give --fault")...)
)

var networkFault = regexp.MustCompile(`(^|,)(partition|clients|asym|slow-link)\b`)

// enum returns the names of a type whose values are numbered from 0. It finds them by asking parse, so that shell
// completion cannot disagree with the parser.
func enum[T interface {
	~uint8
	fmt.Stringer
}](parse func(string) (T, error)) (names []string) {
	for v := T(0); v < math.MaxUint8; v++ {
		if _, err := parse(v.String()); err != nil {
			break
		}
		names = append(names, v.String())
	}
	return names
}

// parsePlaces parses a list of nodes, separated by slashes or commas.
func parsePlaces(text string) (places []int, err error) {
	for word := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == '/' || c == ',' }) {
		node, err := strconv.Atoi(word)
		if err != nil || node < 1 {
			return nil, errors.New("give the numbers of nodes, as in 1/3")
		}
		places = append(places, node)
	}
	return places, nil
}

// optionsText returns SystemOptions without their secrets.
func (c *Config) optionsText() string {
	option := func(name string) string { return setting.HideSecret(name + "=" + c.SystemOptions[name]) }
	return units.List(slices.Sorted(maps.Keys(c.SystemOptions)), ",", option)
}

// chosen returns the settings that are neither empty nor at their defaults.
func (c *Config) chosen() setting.Table {
	defaults := DefaultConfig()
	return c.Settings().Chosen(defaults.Settings())
}
