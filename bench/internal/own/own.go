// Package own is this project's engine as a subject of the benchmark. Beyond what every system gets, it sends commands
// in blocks, collects the nodes' metrics, reads back every replica, and compares their logs.
package own

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// Config holds the settings of a run of the engine. The fields are described in bench.Config.
type Config struct {
	*runner.Config
	Engine      nodeconfig.Settings
	Procs       int
	Leader      int
	Fill        string
	FillBytes   float64 // the largest store that FillAuto fills
	CleanUp     bool
	Targets     []string
	ClusterID   uint64
	TLS         string
	Encrypt     bool
	History     string
	Workload    string // the path of a program, or ""
	NodeBinary  string
	ServeBinary string
	ProfileDir  string
	Unwritten   func(error) // never nil
	Hooks       Hooks
}

// Hooks lets tests inject bugs that the audit must detect.
type Hooks struct {
	Target  func(load.Target) load.Target        // wraps the target of each load client
	Query   func(node int, answer []byte) []byte // rewrites each audit answer; node is zero-based
	Cluster func(*launch.Cluster)                // called once the cluster has a leader
	// Converge, if not 0, replaces runner.ConvergeLimit as the time that replicas may take to converge.
	Converge time.Duration
}

// ByLease reports whether the load has reads that are served under the leader's lease.
func ByLease(l *load.Config) bool { return l.Reads > 0 && l.ReadMode == load.ReadLease }

// Timeouts for the steps before and after the load.
const (
	leaderLimit = 30 * time.Second
	groupLimit  = 20 * time.Millisecond // added to leaderLimit for each group
	auditLimit  = 5 * time.Minute
)

// auditRateMin, in bytes per second, extends auditLimit for a large store.
const auditRateMin = 10 << 20

// scarceMemory is the GOMEMLIMIT below which not even a node's smallest memory budget fits.
const scarceMemory = 64 << 20

// Subject implements runner.Subject.
type Subject struct {
	config      *Config
	site        *host.Site
	cluster     *launch.Cluster // nil for a cluster that was already running
	nodes       admin.Nodes
	surveyor    admin.Surveyor  // remembers which cluster the run has found
	credentials string          // client certificate for the generators; see Config.TLS
	members     []admin.Replica // members of a running cluster, in the order of nodes.Addrs
	elsewhere   map[int]bool    // by ID, whether a member runs on another machine

	machine    machineKind // what a running cluster runs
	base       baseline
	guard      guard
	filled     filled
	program    *program           // nil unless a user's program supplies the workload
	clients    *clients           // nil if generator processes drive the load
	generators *runner.Generators // nil if this process does
	ran        bool               // a load was completed
	traffic    traffic
	collector  *collector
	spent      spent
	duels      duelWatch

	loaded     *load.Result
	recordings []*recording      // one for each clock that timed operations
	final      [][]engine.Status // per group, the nodes' statuses after they converged
	verdict    verdict
}

// New returns the subject for c. It keeps c, and updates it with what it learns about a running cluster.
func New(c *Config) *Subject { return &Subject{config: c} }

// Cluster returns the cluster that Start started.
func (r *Subject) Cluster() *launch.Cluster { return r.cluster }

// Start starts the cluster, or connects to the running one, and waits for a leader.
func (r *Subject) Start(ctx context.Context, site *host.Site) (err error) {
	c := r.config
	r.site = site
	r.nodes, r.credentials = admin.Nodes{Cluster: wire.ClusterID(c.ClusterID), Addrs: c.Targets}, c.TLS
	if c.TLS != "" {
		if r.nodes.TLS, err = certs.Beside(c.TLS).Load(); err != nil {
			return fmt.Errorf("--tls %s: %w", c.TLS, err)
		}
	}
	if c.Running {
		return r.reach(ctx)
	}
	// Tearing a write syncs the log, which would hide what the other fsync policies lose.
	tears := c.Load.Values.Sizes.Max() >= 8<<10 && cmp.Or(c.Engine.Fsync, "always") == "always" &&
		slices.ContainsFunc(c.Faults, func(f fault.Fault) bool { return f.Kind == fault.PowerLoss })
	r.cluster, err = launch.StartAt(ctx, launch.Config{
		Nodes: c.Nodes, Dir: filepath.Join(c.Dir, runner.ClusterDir), InProcess: c.InProcess,
		Binary: cmp.Or(c.ServeBinary, c.Binary), Links: c.Network,
		NodeBinary: c.NodeBinary, Settings: c.Engine, Procs: c.Procs, Pprof: c.ProfileDir != "", Encrypt: c.Encrypt,
		Network: c.ProxyFaults(), Disks: fault.NeedDisk(c.Faults) || tears || c.engineSyncTime() > 0, Tears: tears,
		SyncTime: c.engineSyncTime(), Prefer: wire.NodeID(c.Leader), Placed: len(c.Load.Places) > 0,
		Replacements: fault.Replacements(c.Faults),
	}, site)
	if err != nil {
		return err
	}
	if share, ok := launch.MemoryShare(r.cluster); ok && share < scarceMemory {
		c.Log("the cgroup's memory limit leaves each node only %s, so the run may stall or be killed; raise the limit",
			result.Bytes(float64(share)))
	}
	r.nodes, r.credentials = r.cluster.Nodes(), r.cluster.Credentials()
	waiting, cancel := context.WithTimeout(ctx, leaderLimit+time.Duration(c.Load.Groups)*groupLimit)
	defer cancel()
	leaders, err := r.nodes.Leaders(waiting)
	if err == nil && c.Leader != 0 {
		if err := launch.Lead(waiting, r.cluster); err != nil {
			return fmt.Errorf("--leader %d: %w", c.Leader, err)
		}
		leaders, err = r.nodes.Leaders(waiting)
	}
	if err != nil {
		return err
	}
	c.Log("nodes up: %d; %s", len(r.nodes.Addrs), leadWords(leaders))
	return r.adoptSettings(waiting)
}

// engineSyncTime returns SyncTime if the nodes must apply it themselves, and otherwise 0.
func (c *Config) engineSyncTime() time.Duration {
	if c.NoSeccomp == nil {
		return 0
	}
	return c.SyncTime
}

// Durable implements runner.Subject.
func (r *Subject) Durable() bool { return r.describe().Durable }

// Failed implements runner.Subject.
func (r *Subject) Failed() <-chan error {
	if r.cluster == nil {
		return nil
	}
	return r.cluster.Failed()
}

// Nodes implements runner.Subject.
func (r *Subject) Nodes() fault.Cluster { return launch.Faults(r.cluster) }

// Watch samples the nodes' counters, and takes the profiles.
func (r *Subject) Watch(ctx context.Context) func(context.Context, uint64) result.Cost {
	c := &collector{nodes: r.nodes, members: r.members, places: r.site.Nodes, shared: r.config.InProcess}
	if r.members != nil {
		c.log = r.config.Log
	}
	r.collector = c
	c.begin(ctx)
	ctx, over := context.WithCancel(ctx)
	var wait sync.WaitGroup
	if !r.config.Sliced {
		r.profile(ctx, &wait)
		wait.Go(func() { c.run(ctx) })
	}
	return func(ctx context.Context, ops uint64) result.Cost {
		over()
		wait.Wait()
		r.spent = c.end(ctx)
		r.spent.ops = ops
		return r.spent.perOp(ops)
	}
}

// Close stops the clients and the nodes, and delivers the history.
func (r *Subject) Close(good bool) error {
	if r.ran && r.loaded == nil && r.generators != nil && r.config.History != "" { // the run failed before its audit
		ctx, cancel := context.WithTimeout(context.Background(), pageLimit)
		defer cancel()
		if err := r.endLoad(ctx); err != nil {
			r.config.Unwritten(fmt.Errorf("history: %w", err))
		}
	}
	err := r.disconnect()
	r.cleanUp()
	for _, rec := range r.recordings {
		rec.deliver(r.config)
		err = errors.Join(err, rec.clean(good))
		r.config.KeepDir = r.config.KeepDir || !rec.spare()
	}
	if r.cluster != nil {
		err = errors.Join(err, r.cluster.Close())
	}
	return err
}

// leadWords describes how many groups each node leads.
func leadWords(leaders []wire.NodeID) string {
	if len(leaders) == 1 {
		return fmt.Sprintf("node %d leads", leaders[0])
	}
	led := map[wire.NodeID]int{}
	for _, node := range leaders {
		led[node]++
	}
	leads := func(node wire.NodeID) string { return fmt.Sprintf("node %d leads %d", node, led[node]) }
	return fmt.Sprintf("groups: %d; %s", len(leaders), units.List(slices.Sorted(maps.Keys(led)), ", ", leads))
}
