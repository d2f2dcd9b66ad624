// Package bench runs benchmarks of the engine. It starts a cluster, generates load, injects faults, and checks that no
// acknowledged write was lost or duplicated. The result includes the environment in which it was measured.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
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
const DefaultDataDir = "paxbench-data"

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
	// Fill selects whether the keys of a KV load are written before the warm-up. It is one of Fills; "" means FillAuto.
	Fill string
	// Generators is the number of processes that generate load. If it is 0 or 1, this process generates the load. The
	// histories of several generators are merged.
	Generators int
	Faults     []cluster.Fault
	SLOs       []result.SLO

	// Targets and ClusterID identify the remote cluster.
	Targets   []string
	ClusterID uint64
	// If Load.Groups is not 0, the remote cluster must have exactly that many groups.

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
	// History, if set, is the file in which to save the operation history. Load.HistoryKeys sets how many keys are
	// recorded in full. If History is empty, the history is removed after it is checked, unless the run failed or
	// violated safety.
	History string
	// Binary is the program to start for child processes. See cluster.Config.
	Binary string
	// NodeBinary, if set, is a program that runs each node with its own state machine; see package custom. It needs a
	// Process cluster and the null load.
	NodeBinary string
	// ProfileDir, if set, receives CPU profiles of the measurement window: one for this process and one for each node
	// process.
	ProfileDir string

	// Closing Stop ends the load early. Run then waits for the operations in flight, runs the audit, and marks the
	// result as partial. Stop may be nil.
	Stop <-chan struct{}
	// Log, if set, receives a message for each main step. Debug, if set, receives more detail.
	Log   func(format string, args ...any)
	Debug func(format string, args ...any)
	// Unwritten, if set, is called instead of Log when a requested output file could not be written. Such a failure
	// does not affect the result.
	Unwritten func(error)
	// Progress, if set, is called after each interval of the load. See load.Config.
	Progress func(load.Interval)

	hooks hooks
}

// hooks lets tests inject bugs that the audit must detect.
type hooks struct {
	target  func(load.Target) load.Target        // wraps the target of each load client
	query   func(node int, answer []byte) []byte // rewrites each audit answer; node is zero-based
	cluster func(*cluster.Cluster)               // called once the cluster has a leader
	// converge, if not 0, replaces convergeLimit as the time that replicas may take to converge.
	converge time.Duration
}

// DefaultConfig returns the settings for three durable node processes under a closed loop of 16-byte puts, sent in
// blocks.
func DefaultConfig() Config {
	return Config{
		Cluster: Process, Nodes: 3, Fill: FillAuto, Engine: cluster.DefaultSettings(), DataDir: DefaultDataDir,
		Load: load.Config{
			Clients: 4, Inflight: 1024, Duration: 15 * time.Second, Warmup: 3 * time.Second, Keys: 100_000,
			HistoryKeys: HistoryKeysDefault,
			Values:      load.Values{Sizes: load.FixedSize(16), Ratio: 1},
		},
	}
}

// Validate returns all errors in the settings. The errors name the corresponding command-line flags.
func (c *Config) Validate() error {
	var errs []error
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(c.Nodes < 1 || c.Nodes > wire.NodesMax, "--nodes %d: there can be 1 to %d (1, 3, 5 and 7 are typical)", c.Nodes,
		wire.NodesMax)
	bad(c.Procs < 0 || c.Procs > cluster.ProcsMax, "--procs %d: there can be 1 to %d, or 0 for the runtime's choice",
		c.Procs, cluster.ProcsMax)
	bad(c.Load.Duration <= 0 && c.Load.Ops == 0, "--duration %s: give how long to measure, or --ops", c.Load.Duration)
	bad(c.Generators < 0 || c.Generators > GeneratorsMax || c.Generators > max(c.Load.Clients, 1),
		"--generators %d: there can be 1 to %d, and no more than --clients", c.Generators, GeneratorsMax)
	bad(c.Generators > 1 && c.Load.Settle > 0,
		"--settle: several generators cannot see each other's rate; use a longer --warmup")
	bad(c.Fill != "" && !slices.Contains(Fills, c.Fill), "--fill %s: want one of %s", c.Fill, strings.Join(Fills, ", "))
	if c.Cluster == Remote {
		bad(len(c.Targets) == 0, "--targets: give the cluster's addresses, host:port,...")
		bad(c.ClusterID == 0, "--cluster-id: give the id that the cluster's nodes were started with")
		bad(len(c.Faults) > 0, "--fault: faults can only be injected into a cluster that paxbench started; use paxbench run")
	} else {
		bad(c.Cluster == InProc && c.Procs > 0,
			"--procs with --cluster inproc: the nodes share this process with the load; use --cluster process, or set GOMAXPROCS")
		bad(c.Cluster == InProc && len(c.Faults) > 0,
			"--fault with --cluster inproc: a node that shares this process cannot be killed or paused; use --cluster process")
		if err := cluster.CheckFaults(c.Faults, c.Nodes, c.Load.Duration); err != nil {
			errs = append(errs, fmt.Errorf("--fault: %w", err))
		}
		bad(c.Encrypt && cluster.NeedNetwork(c.Faults),
			"--encrypt: network faults are injected by a proxy, which must be able to read the traffic")
		bad(cluster.Bursts(c.Faults) != nil &&
			c.Load.Rate == 0, "--fault overload: a closed loop has no rate to raise; give --rate")
		if err := c.Engine.Check(c.Nodes); err != nil && c.Nodes > 0 && c.Nodes <= wire.NodesMax {
			errs = append(errs, fmt.Errorf("--quorum: %w", err))
		}
		if err := c.Engine.CheckAuxiliary(c.Nodes); err != nil && c.Nodes > 0 && c.Nodes <= wire.NodesMax {
			errs = append(errs, fmt.Errorf("--auxiliary: %w", err))
		}
		bad(c.byLease() && len(c.Engine.AuxiliaryNodes()) > 0,
			"--read-mode lease with --auxiliary: not supported together; use quorum, log or stale")
		bad(c.byLease() && c.Engine.Mode != "multi" && c.Engine.Mode != "",
			"--read-mode lease with --mode %s: this mode has no leader to hold a lease; use quorum, log or stale",
			c.Engine.Mode)
		errs = append(errs, c.Engine.CheckStore())
		bad(c.NodeBinary != "" && (c.Cluster != Process || c.Load.SM != load.Null || c.ProfileDir != ""),
			"--node-binary cannot be used with --cluster inproc, --sm kv or --profile")
		bad((c.Engine.StateMachine == "null") != (c.Load.SM == load.Null), "--sm: the load and the nodes disagree")
	}
	l := c.Load
	l.Groups = c.groups()
	errs = append(errs, l.Validate())
	return errors.Join(errs...)
}

// fillDefaults fills in unset fields of a validated Config. Both Run and OpenBed use it.
func (c *Config) fillDefaults() {
	c.Load.Groups = c.groups()
	if c.byLease() && c.Engine.Lease == 0 {
		c.Engine.Lease = cluster.LeaseDefault
	}
	if c.Load.Drain == 0 {
		c.Load.Drain = drainDefault
	}
}

// groups returns the number of groups to load. It returns 0 if the load should use all groups of a remote cluster.
func (c *Config) groups() int {
	if c.Cluster == Remote {
		return c.Load.Groups
	}
	return max(c.Engine.Groups, 1)
}

// nodeProcs returns the GOMAXPROCS of each node, or 0 if the nodes are not child processes. Nodes inherit this
// process's environment, so by default they have the same value.
func (c *Config) nodeProcs() int {
	if c.Cluster != Process {
		return 0
	}
	return cmp.Or(c.Procs, runtime.GOMAXPROCS(0))
}

// byLease reports whether the load has reads that are served under the leader's lease.
func (c *Config) byLease() bool { return c.Load.Reads > 0 && c.Load.ReadMode == load.ReadLease }

// Recorded returns the configuration in the form that results store.
func (c Config) Recorded() result.Config {
	r := result.ConfigOf(&c.Load)
	c.recorded(&r)
	return r
}

// recorded fills in the fields of r that result.New does not set.
func (c *Config) recorded(r *result.Config) {
	r.Cluster, r.Nodes, r.Procs, r.Mode = c.Cluster, c.Nodes, c.nodeProcs(), cmp.Or(c.Engine.Mode, "multi")
	if c.Generators > 1 {
		r.Generators = c.Generators
	}
	if c.Load.Groups > 1 {
		r.Groups = c.Load.Groups
	}
	for _, f := range c.Faults {
		r.Faults = append(r.Faults, f.String())
	}
	for _, s := range c.SLOs {
		r.SLOs = append(r.SLOs, s.Text)
	}
	c.forgetIneffective(r)
	r.Extra = map[string]string{}
	if c.Load.Conflict.On {
		r.Extra["conflict"] = c.Load.Conflict.String()
	}
	if c.Load.OneNode {
		r.Extra["one_node"] = "true"
	}
	if c.Load.SM == load.KV && cmp.Or(c.Fill, FillAuto) != FillAuto {
		r.Extra["fill"] = c.Fill
	}
	if c.Cluster == Remote {
		r.Extra["targets"] = strings.Join(c.Targets, ",")
		if c.TLS != "" {
			r.Extra["encrypt"] = "true"
		}
		return
	}
	e := &c.Engine
	r.Fsync, r.BatchBytes, r.BatchDelay, r.Window, r.Compress = e.Fsync, e.BatchBytes, int64(e.BatchDelay), e.Window,
		e.Compress
	r.SnapshotBytes, r.RetainBytes = e.SnapshotBytes, e.RetainBytes
	r.Extra["segment_bytes"] = strconv.FormatInt(e.SegmentBytes, 10)
	if c.Encrypt {
		r.Extra["encrypt"] = "true"
	}
	if e.Store != "" {
		r.Extra["store"] = e.Store
	}
	if c.NodeBinary != "" { // not under the flag's name, because a replay must not run a program that a record names
		r.Extra["program"] = filepath.Base(c.NodeBinary)
	}
	if e.Quorums != "majority" {
		r.Extra["quorum"] = e.Quorums
	}
	if len(e.AuxiliaryNodes()) > 0 {
		r.Extra["auxiliary"] = e.Auxiliary
	}
	if e.Lease > 0 {
		r.Extra["lease"] = e.Lease.String()
	}
	if r.Mode != "multi" || e.Learn != "one" {
		r.Extra["backoff"], r.Extra["learn"], r.Extra["one_node"] = e.Backoff, e.Learn,
			strconv.FormatBool(c.Load.OneNode)
		if r.Mode == "multi" { // in mode multi only the leader proposes, so --backoff has no effect
			r.Extra["backoff"] = cluster.DefaultSettings().Backoff
		}
	}
}

// forgetIneffective finds the load settings that have no effect on this run, and resets them to their defaults in r.
// Otherwise a report would list them as if they had been applied.
func (c *Config) forgetIneffective(r *result.Config) {
	defaults := DefaultConfig()
	usual := result.ConfigOf(&defaults.Load)
	if c.Load.Rate == 0 {
		r.Arrival = usual.Arrival
	}
	if c.Load.Reads == 0 {
		r.ReadMode = usual.ReadMode
	}
	if c.Load.SM == load.Null {
		r.Keys, r.Dist, r.HistoryKeys = usual.Keys, usual.Dist, usual.HistoryKeys
	}
	if c.Load.Values.Sizes.Max() <= 16 { // the first 16 bytes of a value are never compressible
		r.ValueRatio = usual.ValueRatio
	}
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

// ErrInterrupted is returned if a run is stopped before it has anything to report.
var ErrInterrupted = errors.New("bench: interrupted")

// UntilStopped returns a child of ctx that is canceled with the cause ErrInterrupted when stop is closed.
func UntilStopped(ctx context.Context, stop <-chan struct{}) (context.Context, context.CancelFunc) {
	return AfterStop(ctx, stop, 0)
}

// AfterStop is like UntilStopped, but waits for limit after stop is closed before it cancels the context.
func AfterStop(ctx context.Context, stop <-chan struct{}, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if stop != nil {
		go func() {
			select {
			case <-stop:
				if pause(ctx, limit) == nil {
					cancel(ErrInterrupted)
				}
			case <-ctx.Done():
			}
		}()
	}
	return ctx, func() { cancel(nil) }
}

// newClusterID returns a random ID, so that nodes never accept a frame from a different run.
func newClusterID() wire.ClusterID { return wire.ClusterID(rand.Uint64() | 1) }
