// Package bench runs benchmarks of the engine: it starts a cluster, drives load, injects faults, checks that nothing
// acknowledged was lost or done twice, and gives the result with the environment it was measured in.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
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
	Process = "process" // an operating-system process for each node, over loopback TCP, with real files
	InProc  = "inproc"  // all nodes in this process, still over loopback TCP, with real files
	Remote  = "remote"  // one that runs already, not started by us
)

// DefaultDataDir is where runs keep their data: on the working directory's file system, because /tmp is often in memory.
const DefaultDataDir = "paxbench-data"

// Config describes a run. DefaultConfig is what `paxbench run` does without arguments.
type Config struct {
	Name    string // the subcommand, for the record
	Cluster string // Process, InProc or Remote
	Nodes   int    // replicas to start; of a remote cluster, the number of Targets
	// Procs is GOMAXPROCS of each node of a Process cluster. Zero: what the environment says, else all cores.
	Procs  int
	Engine cluster.Settings
	Load   load.Config
	// Generators is how many processes make the load. With 0 or 1 this process does. Their histories are merged.
	Generators int
	Faults     []cluster.Fault
	SLOs       []result.SLO

	// Targets and ClusterID say which remote cluster to drive.
	Targets   []string
	ClusterID uint64
	// Load.Groups is how many groups it must have; 0: any number.

	// TLS is the client certificate for it, as certs.Beside names its files; empty: plain connections.
	TLS string
	// Encrypt has a cluster of our own use TLS, with certificates made for the run.
	Encrypt bool

	// DataDir gets a fresh directory for this run. KeepData leaves it there; otherwise it is removed unless the run
	// failed or violated safety.
	DataDir  string
	KeepData bool
	// AllowMemory accepts a file system in memory, where fsync promises nothing.
	AllowMemory bool
	// NoProbe leaves out the probes of the machine's limits.
	NoProbe bool
	// History, if set, is the file that keeps the history of operations. Load.HistoryKeys says how many keys it holds in full. Without it the
	// history is removed once it was checked, unless the run failed or violated safety.
	History string
	// Binary is as in cluster.Config.
	Binary string
	// ProfileDir, if set, gets processor profiles of the measured time: of every node that is a process, and of
	// this one.
	ProfileDir string

	// Stop, if set, ends the load early when it is closed. Run then waits for what is under way, audits it, and marks the result partial.
	Stop <-chan struct{}
	// Log and Debug, if set, are told what happens: Log the main steps, Debug more.
	Log   func(format string, args ...any)
	Debug func(format string, args ...any)
	// Unwritten, if set, is told of a requested file that could not be written, instead of Log. The result is as good as without it.
	Unwritten func(error)
	// Progress is as in load.Config.
	Progress func(load.Interval)

	hooks hooks
}

// hooks are where tests plant faults that the audit must find.
type hooks struct {
	target  func(load.Target) load.Target        // what each client of the load drives
	query   func(node int, answer []byte) []byte // on each answer that the audit reads from node number i, from 0
	cluster func(*cluster.Cluster)               // when the cluster leads
	// converge is how long the replicas may take to come to the same state; 0: the usual.
	converge time.Duration
}

// DefaultConfig describes three durable processes under a closed loop of 16-byte puts, sent in blocks.
func DefaultConfig() Config {
	return Config{
		Cluster: Process, Nodes: 3, Engine: cluster.DefaultSettings(), DataDir: DefaultDataDir,
		Load: load.Config{
			Clients: 4, Inflight: 1024, Duration: 15 * time.Second, Warmup: 3 * time.Second, Keys: 100_000, HistoryKeys: HistoryKeysDefault,
			Values: load.Values{Sizes: load.FixedSize(16), Ratio: 1},
		},
	}
}

// Validate reports all mistakes in the settings, and names them by their flags.
func (c *Config) Validate() error {
	var errs []error
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(c.Nodes < 1 || c.Nodes > wire.NodesMax, "--nodes %d: there can be 1 to %d (1, 3, 5 and 7 are typical)", c.Nodes, wire.NodesMax)
	bad(c.Procs < 0 || c.Procs > cluster.ProcsMax, "--procs %d: there can be 1 to %d, or 0 for the runtime's choice", c.Procs, cluster.ProcsMax)
	bad(c.Load.Duration <= 0 && c.Load.Ops == 0, "--duration %s: give how long to measure, or --ops", c.Load.Duration)
	bad(c.Generators < 0 || c.Generators > GeneratorsMax || c.Generators > max(c.Load.Clients, 1), "--generators %d: there can be 1 to %d, and no more than --clients", c.Generators, GeneratorsMax)
	bad(c.Generators > 1 && c.Load.Settle > 0, "--settle: several generators cannot see each other's rate; use a longer --warmup")
	if c.Cluster == Remote {
		bad(len(c.Targets) == 0, "--targets: give the cluster's addresses, host:port,...")
		bad(c.ClusterID == 0, "--cluster-id: give the id that the cluster's nodes were started with")
		bad(len(c.Faults) > 0, "--fault: faults can only be injected into a cluster that paxbench started; use paxbench run")
	} else {
		bad(c.Cluster == InProc && c.Procs > 0, "--procs with --cluster inproc: the nodes share this process with the load; use --cluster process, or set GOMAXPROCS")
		bad(c.Cluster == InProc && len(c.Faults) > 0, "--fault with --cluster inproc: a node that shares this process cannot be killed or paused; use --cluster process")
		if err := cluster.CheckFaults(c.Faults, c.Nodes, c.Load.Duration); err != nil {
			errs = append(errs, fmt.Errorf("--fault: %w", err))
		}
		bad(c.Encrypt && cluster.NeedNetwork(c.Faults), "--encrypt: network faults are injected by a proxy, which must be able to read the traffic")
		bad(cluster.Bursts(c.Faults) != nil && c.Load.Rate == 0, "--fault overload: a closed loop has no rate to raise; give --rate")
		if err := c.Engine.Check(c.Nodes); err != nil && c.Nodes > 0 && c.Nodes <= wire.NodesMax {
			errs = append(errs, fmt.Errorf("--quorum: %w", err))
		}
		if err := c.Engine.CheckAuxiliary(c.Nodes); err != nil && c.Nodes > 0 && c.Nodes <= wire.NodesMax {
			errs = append(errs, fmt.Errorf("--auxiliary: %w", err))
		}
		bad(c.byLease() && len(c.Engine.AuxiliaryNodes()) > 0, "--read-mode lease with --auxiliary: not supported together; use quorum, log or stale")
		bad(c.byLease() && c.Engine.Mode != "multi" && c.Engine.Mode != "", "--read-mode lease with --mode %s: this mode has no leader to hold a lease; use quorum, log or stale", c.Engine.Mode)
		bad((c.Engine.StateMachine == "null") != (c.Load.SM == load.Null), "--sm: the load and the nodes disagree")
	}
	l := c.Load
	l.Groups = c.groups()
	errs = append(errs, l.Validate())
	return errors.Join(errs...)
}

// fillDefaults completes valid settings, for whole runs and for slices alike.
func (c *Config) fillDefaults() {
	c.Load.Groups = c.groups()
	if c.byLease() && c.Engine.Lease == 0 {
		c.Engine.Lease = cluster.LeaseDefault
	}
	if c.Load.Drain == 0 {
		c.Load.Drain = drainDefault
	}
}

// groups is how many groups the load goes to; 0: as many as the cluster turns out to have.
func (c *Config) groups() int {
	if c.Cluster == Remote {
		return c.Load.Groups
	}
	return max(c.Engine.Groups, 1)
}

// nodeProcs returns GOMAXPROCS of each node: nodes have our environment, and so as many as we. 0: they are not processes of this run.
func (c *Config) nodeProcs() int {
	if c.Cluster != Process {
		return 0
	}
	return cmp.Or(c.Procs, runtime.GOMAXPROCS(0))
}

// byLease says that reads are served by the leader's lease.
func (c *Config) byLease() bool { return c.Load.Reads > 0 && c.Load.ReadMode == load.ReadLease }

// Recorded is the configuration in the form in which results keep it.
func (c Config) Recorded() result.Config {
	r := result.ConfigOf(&c.Load)
	c.recorded(&r)
	return r
}

// recorded is the configuration in the form in which results keep it, apart from what result.New fills in.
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
	if c.Cluster == Remote {
		r.Extra = map[string]string{"targets": strings.Join(c.Targets, ",")}
		if c.TLS != "" {
			r.Extra["encrypt"] = "true"
		}
		return
	}
	e := &c.Engine
	r.Fsync, r.BatchBytes, r.BatchDelay, r.Window, r.Compress = e.Fsync, e.BatchBytes, int64(e.BatchDelay), e.Window, e.Compress
	r.SnapshotBytes, r.RetainBytes = e.SnapshotBytes, e.RetainBytes
	r.Extra = map[string]string{"segment_bytes": strconv.FormatInt(e.SegmentBytes, 10)}
	if c.Encrypt {
		r.Extra["encrypt"] = "true"
	}
	if e.Quorums != "majority" {
		r.Extra["quorum"] = e.Quorums
	}
	if len(e.AuxiliaryNodes()) > 0 {
		r.Extra["auxiliary"] = e.Auxiliary
	}
	if c.Load.Conflict.On {
		r.Extra["conflict"] = c.Load.Conflict.String()
	}
	if e.Lease > 0 {
		r.Extra["lease"] = e.Lease.String()
	}
	if r.Mode != "multi" || e.Learn != "one" {
		r.Extra["backoff"], r.Extra["learn"], r.Extra["one_node"] = e.Backoff, e.Learn, strconv.FormatBool(c.Load.OneNode)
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

// ErrInterrupted: the run was told to end before there was anything to report.
var ErrInterrupted = errors.New("bench: interrupted")

// UntilStopped returns a context that ends with ctx, and with ErrInterrupted when stop is closed.
func UntilStopped(ctx context.Context, stop <-chan struct{}) (context.Context, context.CancelFunc) {
	return AfterStop(ctx, stop, 0)
}

// AfterStop returns a context that ends with ctx, and with ErrInterrupted limit after stop is closed.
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

// newClusterID draws an id, so that no frame of one run is ever taken for another's.
func newClusterID() wire.ClusterID { return wire.ClusterID(rand.Uint64() | 1) }
