// Package bench runs benchmarks of the engine. It starts a cluster, generates load, injects faults, and checks that no
// acknowledged write was lost or duplicated. The result includes the environment in which it was measured.
package bench

import (
	"cmp"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// Kinds of clusters.
const (
	Process = "process" // one OS process per node, with loopback TCP and real files
	InProc  = "inproc"  // all nodes in this process, also with loopback TCP and real files
	Remote  = "remote"  // an existing cluster that the benchmark did not start
)

// DefaultDataDir is the default directory for run data. It is relative to the working directory because /tmp is often
// an in-memory file system.
const DefaultDataDir = runner.DefaultDataDir

// generatorsMax is the maximum value of Config.Generators.
const generatorsMax = 64

// Own is the name of this project's engine in Config.System.
const Own = "paxbench"

// drainMargin is how much longer than the client's timeout the drain lasts, so that every operation gets an outcome.
const drainMargin = 5 * time.Second

// Config describes a run. DefaultConfig returns the settings that `paxbench run` uses without arguments.
type Config struct {
	Name    string // name of the subcommand, stored in the result
	Cluster string // Process, InProc or Remote
	Nodes   int    // number of replicas to start; for a remote cluster, the number of Targets
	// Procs is the GOMAXPROCS of each node in a Process cluster. If it is zero, the nodes use the environment's
	// setting, or else all cores.
	Procs  int
	Engine cluster.Settings
	Load   load.Config
	// Workload, if set, chooses the operations. It is one of load.YCSBNames, or the path, with a slash, of a program that
	// uses package custom.
	Workload string
	// Fill selects whether the keys of a KV load are written before the warm-up. It is one of Fills; "" means FillAuto.
	Fill string
	// Generators is the number of processes that generate load. If it is 0 or 1, this process generates the load. The
	// histories of several generators are merged.
	Generators int
	Faults     []cluster.Fault
	SLOs       []result.SLO
	// Network gives the links between the nodes a bandwidth and a round-trip time for the whole run. The clients'
	// connections are not shaped, unless Load.Places is set. The nodes must run on this machine.
	Network proxy.Network
	// Leader, if set, is the node that leads all groups. It applies only to mode multi.
	Leader int
	// SyncTime, if set, is added to each sync of a node, as on a slower disk. That needs seccomp. Without it, only this
	// engine can be measured, and SyncTime is the least time that a sync of its log or snapshot takes.
	SyncTime time.Duration
	// CPULimit, if set, limits each node to this many cores, as a container's limit does. It needs a Process cluster, and
	// the permission to create cgroups.
	CPULimit float64

	// System is the system under test: "" or Own for this engine, and otherwise the name of another system or the path
	// of its adapter (see package system). SystemOptions are that system's options; Engine does not apply to it.
	System        string
	SystemOptions map[string]string

	// Hosts are the ssh destinations on which the nodes run, and LoadHosts those that generate the load. The default
	// for both is this machine. SSH is the ssh program with its leading arguments, and HostDir is the directory in
	// which the hosts keep the run's files. Both have defaults.
	Hosts, LoadHosts []string
	SSH              []string
	HostDir          string
	// Isolate injects network faults with network namespaces and packet filters instead of proxies. Runs of other
	// systems and on other hosts do by default, unless Network is set or a fault on this machine needs proxies.
	Isolate bool

	// Targets and ClusterID identify the remote cluster.
	Targets   []string
	ClusterID uint64
	// If Load.Groups is not 0, the remote cluster must have exactly that many groups.

	// CleanUp removes the load's keys from a remote cluster afterwards. They are always under a new prefix. It cannot
	// undo the commands of a workload program.
	CleanUp bool

	// TLS names the client certificate for the remote cluster, in the form that certs.Beside takes. If it is empty,
	// connections are not encrypted.
	TLS string
	// Encrypt makes a local cluster use TLS, with certificates generated for the run.
	Encrypt bool

	// DataDir is where the run creates its own subdirectory. That subdirectory is removed afterwards, unless KeepData
	// is set or the run failed or violated safety.
	DataDir  string
	KeepData bool
	// AllowMemory permits an in-memory file system, on which fsync guarantees nothing.
	AllowMemory bool
	// NoProbe skips measuring the machine's limits before the run.
	NoProbe bool
	// QuietHosts makes a run invalid if one of Hosts or LoadHosts was busy, as it is if this machine was. Otherwise the
	// run only gets a note.
	QuietHosts bool
	// History, if set, is the file in which to save the operation history. Load.HistoryKeys sets how many keys are
	// recorded in full. If History is empty, the history is removed after it is checked, unless the run failed or
	// violated safety.
	History string
	// Binary is the program to start for child processes. See launch.Config.
	Binary string
	// NodeBinary, if set, is a program that runs each node with its own state machine; see package custom. It needs a
	// Process cluster and the null load.
	NodeBinary string
	// ServeBinary, if set, is the build of paxbench that runs the nodes, such as the last release. It needs a Process
	// cluster.
	ServeBinary string
	// ProfileDir, if set, receives CPU profiles of the measurement window: one for this process and one for each node
	// process.
	ProfileDir string

	// Closing Stop ends the load early. Run then waits for the operations in flight, runs the audit, and marks the
	// result as partial. Stop may be nil.
	Stop <-chan struct{}
	// Closing Enough also ends the load early, and repairs the active fault. Unlike Stop, it sets no time limit for the
	// checks. Enough may be nil.
	Enough <-chan struct{}
	// Log, if set, receives a message for each main step. Debug, if set, receives more detail.
	Log   func(format string, args ...any)
	Debug func(format string, args ...any)
	// Unwritten, if set, is called instead of Log when a requested output file could not be written. Such a failure
	// does not affect the result.
	Unwritten func(error)
	// Progress, if set, is called after each interval of the load. See load.Config.
	Progress func(load.Interval)

	hooks own.Hooks
}

// DefaultConfig returns the settings for three durable node processes under a closed loop of 16-byte puts, sent in
// blocks.
func DefaultConfig() Config {
	return Config{
		Cluster: Process, Nodes: 3, Fill: FillAuto, Engine: nodeconfig.DefaultSettings(), DataDir: DefaultDataDir,
		CleanUp: true,
		Load: load.Config{
			Clients: 4, Inflight: 1024, Duration: 15 * time.Second, Warmup: 3 * time.Second, Keys: 100_000,
			HistoryKeys: historyKeysDefault,
			Values:      load.Values{Sizes: load.FixedSize(16), Ratio: 1},
		},
	}
}

// foreign reports whether the system under test is not this engine.
func (c *Config) foreign() bool { return c.System != "" && c.System != Own }

// cleansUp reports whether the run removes its keys from a running cluster of this engine.
func (c *Config) cleansUp() bool {
	return c.CleanUp && c.Cluster == Remote && !c.foreign() && c.Load.SM == load.KV
}

// leader returns the node that is to lead, or 0.
func (c *Config) leader() int {
	if cmp.Or(c.Engine.Mode, "multi") != "multi" {
		return 0
	}
	return c.Leader
}

// filters reports whether network faults are injected with packet filters.
func (c *Config) filters() bool {
	if !fault.NeedNetwork(c.Faults) || c.Network.Shaped() {
		return false
	}
	if c.Isolate || len(c.Hosts) > 0 {
		return true
	}
	return c.foreign() && !fault.NeedProxies(c.Faults)
}

// fillDefaults fills in unset fields of a validated Config. Both Run and OpenTestbed use it.
func (c *Config) fillDefaults() {
	c.useWorkload()
	c.Load.Groups = c.groups()
	if c.byLease() && c.Engine.Lease == 0 {
		c.Engine.Lease = nodeconfig.LeaseDefault
	}
	if c.foreign() {
		c.Load.API = load.APICall
	}
	c.Load.Drain = cmp.Or(c.Load.Drain, max(c.timeout(), runner.DefaultTimeout)+drainMargin)
}

// timeout returns how long a client waits for the outcome of an operation.
func (c *Config) timeout() time.Duration { return runner.TimeoutFor(c.Recorded()) }

// LinkInflight returns the Load.Inflight with which a closed loop keeps a link of Network full. A usual number of large
// values would take minutes to cross it, and time out. LinkInflight returns 0 for an open loop, an unlimited
// bandwidth, or values so small that more than 8,192 would have to be in flight.
func (c *Config) LinkInflight() int {
	const beyondRTT = 200 * time.Millisecond // covers the disks and the clients
	rtt := c.Network.RTT
	for node := range min(c.Nodes, wire.NodesMax) {
		rtt = max(rtt, c.Network.Between(max(c.Leader, 1), node+1))
	}
	writes := float64(c.Network.Bandwidth) * (rtt + beyondRTT).Seconds() / c.Load.Values.Sizes.Mean()
	if c.Load.Rate > 0 || writes > 8192 {
		return 0
	}
	return int(math.Ceil(writes / float64(max(c.Load.Clients, 1))))
}

// fillTimeMax is the longest time for which FillAuto keeps a link full.
const fillTimeMax = 10 * time.Second

// fillBytesMax returns the largest total size of keys and values that FillAuto writes in this run.
func (c *Config) fillBytesMax() float64 {
	if b := c.Network.Bandwidth; b > 0 {
		return min(float64(b)*fillTimeMax.Seconds(), FillBytesMax)
	}
	return FillBytesMax
}

// groups returns the number of groups to load. It returns 0 if the load should use all groups of a remote cluster.
func (c *Config) groups() int {
	if c.Cluster == Remote {
		return c.Load.Groups
	}
	return max(c.Engine.Groups, 1)
}

// nodeProcs returns the GOMAXPROCS of each node, or 0 if the nodes are not child processes. Nodes inherit this
// process's environment, so by default they have the same value. The Go runtime lowers it under a CPU limit.
func (c *Config) nodeProcs() int {
	if c.Cluster != Process {
		return 0
	}
	procs := runtime.GOMAXPROCS(0)
	if c.CPULimit > 0 && os.Getenv("GOMAXPROCS") == "" {
		procs = min(procs, max(int(math.Ceil(c.CPULimit)), 2))
	}
	return cmp.Or(c.Procs, procs)
}

// byLease reports whether the load has reads that are served under the leader's lease.
func (c *Config) byLease() bool {
	return own.ByLease(&c.Load) || c.Load.ReadMode == load.ReadLease && c.Workload+c.NodeBinary != ""
}

func (c *Config) log(format string, args ...any) {
	if c.Log != nil {
		c.Log(format, args...)
	}
}

func (c *Config) debug(format string, args ...any) {
	if c.Debug != nil {
		c.Debug(format, args...)
	}
}

func (c *Config) unwritten(err error) {
	if c.Unwritten != nil {
		c.Unwritten(err)
	} else {
		c.log("%v", err)
	}
}

// newClusterID returns a random ID, so that nodes never accept a frame from a different run.
func newClusterID() wire.ClusterID { return wire.ClusterID(rand.Uint64() | 1) }

// These are the values of Config.Fill.
const (
	// FillAuto writes all keys if they total at most FillBytesMax with their values, and Config.Network carries that in
	// 10 s. It fills a remote cluster only if the load reads.
	FillAuto   = own.FillAuto
	FillAlways = own.FillAlways
	FillNever  = own.FillNever
)

// Fills lists the values of Config.Fill.
var Fills = []string{FillAuto, FillAlways, FillNever}

// FillBytesMax is the largest total size of keys and values that FillAuto writes. Every node holds them in memory.
const FillBytesMax = own.FillBytesMax

// historyKeysDefault is how many keys are recorded in full by default.
const historyKeysDefault = 256

// Profiles returns the names of the files that a run writes into ProfileDir, if that is set.
func (c *Config) Profiles() (files []string) {
	if c.ProfileDir == "" {
		return nil
	}
	files = append(files, filepath.Join(c.ProfileDir, "generator.pprof"))
	for node := 1; node <= c.Nodes && c.Cluster == Process; node++ {
		files = append(files, own.NodeProfile(c.ProfileDir, wire.NodeID(node)))
	}
	return files
}
