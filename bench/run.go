package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// Timeouts for the steps before and after the load.
const (
	convergeLimit = 120 * time.Second
	leaderLimit   = 30 * time.Second
	groupLimit    = 20 * time.Millisecond // added to leaderLimit for each group
	auditLimit    = 5 * time.Minute
	drainDefault  = 15 * time.Second // longer than the client's timeout, so every operation gets an outcome
)

// clusterDir is the subdirectory of a run's directory that holds the nodes' data.
const clusterDir = "cluster"

// run holds the state of a run in progress.
type run struct {
	config      *Config
	own         *ownDir          // the run's directory; holds only the history if the cluster is remote
	dir         string           // same as own.path
	cluster     *cluster.Cluster // nil for a remote cluster
	nodes       cluster.Nodes
	credentials string            // client certificate for the generators; see Config.TLS
	members     []cluster.Replica // members of a remote cluster, in the order of nodes.Addrs
	env         env.Info
	limits      Limits

	filled    filled
	measuring time.Time // the end of warm-up
	loaded    *load.Result
	resent    uint64 // number of resends by the clients
	busy      uint64
	spent     spent
	span      env.Span  // CPU usage during the measurement window
	syncs     env.Times // latency of a bare fdatasync in dir
	injected  []cluster.Injected
	recording *recording
	final     [][]engine.Status // per group, the nodes' statuses after they converged
	verdict   verdict
}

// Run performs one benchmark run. It returns an error if there is no result; a safety violation is reported in the
// result, not as an error. If ctx is canceled, Run kills all its processes immediately.
func Run(ctx context.Context, c Config) (*result.Result, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.Load.Bursts = append(slices.Clone(c.Load.Bursts), cluster.Bursts(c.Faults)...)
	c.fillDefaults()
	if c.Load.Seed == 0 {
		c.Load.Seed = uint64(newClusterID())
	}
	r := &run{config: &c}
	out, err := r.all(ctx)
	if errors.Is(err, context.Canceled) {
		err = ErrInterrupted
	}
	interrupted := errors.Is(err, ErrInterrupted)
	good := err == nil && out.Safety.Verdict != result.Violated && r.verdict.apart == ""
	return out, errors.Join(err, r.clean(good || interrupted))
}

func (r *run) all(user context.Context) (*result.Result, error) {
	// There is nothing to report before the load starts, so a stop request aborts the run.
	early, release := UntilStopped(user, r.config.Stop)
	defer release()
	if err := r.prepare(early); err != nil {
		return nil, causeOf(early, err)
	}
	if err := r.start(early); err != nil {
		return nil, causeOf(early, err)
	}
	// Abort if a node exits unexpectedly, because the rest of the run would measure a different cluster.
	ctx, cancel := context.WithCancelCause(user)
	defer cancel(nil)
	if r.cluster != nil {
		go func() {
			select {
			case err := <-r.cluster.Failed():
				cancel(err)
			case <-ctx.Done():
			}
		}()
	}
	base, targets, err := r.connect(early)
	if err != nil {
		return nil, causeOf(ctx, causeOf(early, err))
	}
	ctx, release = AfterStop(ctx, r.config.Stop, stoppedChecks)
	defer release()
	if err = r.drive(ctx, targets); r.loaded != nil {
		err = errors.Join(err, r.filled.addTo(r.loaded.Ledger))
		for key, version := range base {
			r.loaded.Ledger.Baseline(key, version)
		}
	}
	if err == nil {
		err = r.check(ctx)
	}
	if err != nil {
		if err = r.salvage(user, causeOf(ctx, err)); err != nil {
			return nil, err
		}
	}
	r.recording.deliver(r.config)
	return r.result(), nil
}

// causeOf returns the cause of ctx if ctx is done, and err otherwise. This hides the secondary errors that a
// cancellation produces.
func causeOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// connect reads the keys' initial versions, fills the store and opens the load's sessions.
func (r *run) connect(ctx context.Context) (base map[uint32]uint64, targets []load.Target, err error) {
	if base, err = r.baseline(ctx); err != nil {
		return nil, nil, err
	}
	if err = r.fill(ctx, base); err != nil {
		return nil, nil, err
	}
	if r.config.Generators <= 1 { // separate generator processes open their own sessions
		over := r.config.waiting(func() string { return "the cluster to open the clients' sessions" })
		targets, err = dial(ctx, r.clientView(), r.config.Load)
		if over(); err != nil {
			return nil, nil, r.refused(ctx, err)
		}
	}
	if hook := r.config.hooks.cluster; hook != nil {
		hook(r.cluster)
	}
	if hook := r.config.hooks.target; hook != nil {
		for i, t := range targets {
			targets[i] = hook(t)
		}
	}
	return base, targets, nil
}

// clientView returns the nodes at the addresses that the load uses, which may be fault-injecting proxies. The
// benchmark's own queries bypass the proxies.
func (r *run) clientView() cluster.Nodes {
	if r.cluster == nil {
		return r.nodes
	}
	clientView := r.nodes
	clientView.Addrs = r.cluster.ClientAddrs()
	return clientView
}

// prepare makes the data directory, reads the environment and probes the limits.
func (r *run) prepare(ctx context.Context) error {
	c := r.config
	r.env = env.Collect(c.DataDir)
	if c.Cluster == Remote {
		r.env.Disk = env.Disk{} // the local disk does not hold the remote cluster's logs
		var err error
		if r.own, err = makeOwnDir(os.TempDir(), "paxbench-load-*"); err != nil {
			return fmt.Errorf("bench: directory for the history: %w", err)
		}
		r.dir = r.own.path
		return nil
	}
	if err := checkDisk(c, r.env.Disk); err != nil {
		return err
	}
	if err := os.MkdirAll(c.DataDir, 0o755); err != nil {
		return fmt.Errorf("bench: data directory: %w", err)
	}
	var err error
	if r.own, err = makeOwnDir(c.DataDir, time.Now().Format("run-20060102-150405-*")); err != nil {
		return fmt.Errorf("bench: data directory: %w", err)
	}
	r.dir = r.own.path
	c.debug("data and logs in %s", r.dir)
	if r.syncs, err = env.SyncCalls(ctx, r.dir, briefSyncs); err != nil || c.NoProbe {
		return err
	}
	r.limits, err = Probe(ctx, ProbeConfig{Dir: r.dir, Binary: c.Binary, Log: c.Debug})
	return err
}

// briefSyncs is how long to time fdatasync before a run. It is just long enough to detect a no-op fsync.
const briefSyncs = 10 * time.Millisecond

// MemoryDiskError reports that a run with fsync enabled has its data directory on an in-memory file system.
type MemoryDiskError struct{ Disk env.Disk }

func (e *MemoryDiskError) Error() string {
	return fmt.Sprintf("%s is on %s, in memory: fsync means nothing there, so the results would not reflect a disk. "+
		"Choose a --data-dir on a disk, or --fsync never, or --allow-tmpfs to run anyway", e.Disk.Path, e.Disk.Type)
}

func checkDisk(c *Config, disk env.Disk) error {
	if disk.Memory() && c.Engine.Fsync != "never" && !c.AllowMemory {
		return &MemoryDiskError{disk}
	}
	return nil
}

// start starts the cluster, or connects to the remote one, and waits for a leader.
func (r *run) start(ctx context.Context) error {
	c := r.config
	r.nodes, r.credentials = cluster.Nodes{Cluster: wire.ClusterID(c.ClusterID), Addrs: c.Targets}, c.TLS
	if c.TLS != "" {
		var err error
		if r.nodes.TLS, err = certs.Beside(c.TLS).Load(); err != nil {
			return fmt.Errorf("--tls %s: %w", c.TLS, err)
		}
	}
	if c.Cluster == Remote {
		return r.reach(ctx)
	}
	var err error
	r.cluster, err = cluster.Start(ctx, cluster.Config{
		Nodes: c.Nodes, Dir: filepath.Join(r.dir, clusterDir), InProcess: c.Cluster == InProc, Binary: c.Binary,
		NodeBinary: c.NodeBinary, Settings: c.Engine, Procs: c.Procs, Pprof: c.ProfileDir != "", Encrypt: c.Encrypt,
		Network: cluster.NeedNetwork(c.Faults), Disks: cluster.NeedDisk(c.Faults),
	})
	if err != nil {
		return err
	}
	r.nodes, r.credentials = r.cluster.Nodes(), r.cluster.Credentials()
	waiting, cancel := context.WithTimeout(ctx, leaderLimit+time.Duration(c.Load.Groups)*groupLimit)
	defer cancel()
	leaders, err := r.nodes.Leaders(waiting)
	if err != nil {
		return err
	}
	c.log("nodes up: %d; %s", len(r.nodes.Addrs), leadWords(leaders))
	return nil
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
	var words []string
	for _, node := range slices.Sorted(maps.Keys(led)) {
		words = append(words, fmt.Sprintf("node %d leads %d", node, led[node]))
	}
	return fmt.Sprintf("groups: %d; %s", len(leaders), strings.Join(words, ", "))
}

// drive runs the load and its background tasks, then closes the targets.
func (r *run) drive(ctx context.Context, targets []load.Target) error {
	background := r.background(ctx)
	l := r.config.Load
	draining, enough := AfterStop(ctx, r.config.Stop, stoppedDrain)
	defer enough()
	l.Abort, l.Progress, l.Started = draining.Done(), r.config.Progress, background.started
	loading, release := UntilStopped(ctx, r.config.Stop)
	defer release()
	var err error
	if r.config.Generators > 1 {
		r.loaded, err = r.generate(ctx, loading, l)
	} else {
		err = r.load(loading, l, targets)
	}
	err = errors.Join(err, background.end(ctx))
	r.injected, r.spent, r.measuring, r.span = background.injected, background.spent, background.measuring,
		background.span
	err = errors.Join(err, closeTargets(targets))
	if err == nil && ctx.Err() != nil { // the load does not return an error when it is aborted
		err = ctx.Err()
	}
	return err
}

// load generates the load in this process and records its history.
func (r *run) load(ctx context.Context, l load.Config, targets []load.Target) (err error) {
	if r.recording, err = r.record(); err != nil {
		return err
	}
	l.History = r.recording.writer
	r.loaded, err = load.Run(ctx, l, targets)
	r.recording.end()
	r.resent, r.busy = retries(targets)
	return err
}

// background runs the tasks that accompany the load after warm-up: fault injection, metrics collection and profiling.
type background struct {
	run       *run
	collector collector
	injector  *cluster.Injector
	hard      context.Context // canceled when the whole run is aborted
	ctx       context.Context // canceled when the load ends
	over      context.CancelFunc
	wait      sync.WaitGroup
	begun     bool // whether the measurement window was reached

	measuring time.Time
	err       error // the injector's error
	injected  []cluster.Injected
	spent     spent
	usage     env.Usage // CPU counters at the start of the measurement window
	span      env.Span  // CPU usage during the measurement window
}

func (r *run) background(ctx context.Context) *background {
	b := &background{run: r, hard: ctx,
		collector: collector{nodes: r.nodes, members: r.members, shared: r.config.Cluster == InProc}}
	if r.members != nil {
		b.collector.log = r.config.log
	}
	b.ctx, b.over = context.WithCancel(ctx)
	if r.cluster != nil {
		for _, m := range r.cluster.Members() {
			b.collector.dirs = append(b.collector.dirs, m.Dir())
		}
		if len(r.config.Faults) > 0 {
			b.injector = &cluster.Injector{Cluster: r.cluster, Faults: r.config.Faults, Seed: r.config.Load.Seed,
				Log: r.config.log}
		}
	}
	return b
}

// started starts the background tasks. It is the load.Config.Started callback.
func (b *background) started(measuring time.Time) {
	b.measuring = measuring
	b.wait.Go(func() {
		// Read the CPU counters a little early, because the reading takes milliseconds and would inflate the first
		// latencies.
		if pause(b.ctx, time.Until(measuring)-usageAhead) == nil {
			b.usage = env.ReadUsage()
		}
	})
	b.wait.Go(func() {
		if pause(b.ctx, time.Until(measuring)) != nil {
			return
		}
		b.begun = true
		b.collector.begin(b.ctx)
		b.profile()
		b.collector.run(b.ctx)
	})
	if b.injector != nil {
		b.wait.Go(func() { b.err = b.injector.Run(b.hard, measuring, b.ctx.Done()) })
	}
}

// usageAhead is how long before the end of warm-up the CPU counters are read.
const usageAhead = 100 * time.Millisecond

// end stops the background tasks after the load and collects their results.
func (b *background) end(ctx context.Context) error {
	var usage env.Usage
	b.wait.Go(func() { usage = env.ReadUsage() })
	b.over()
	b.wait.Wait()
	if b.begun {
		b.span = usage.Since(b.usage)
		b.spent = b.collector.end(ctx)
	}
	if b.injector != nil {
		waiting, cancel := context.WithTimeout(ctx, convergeLimit)
		defer cancel()
		b.injected = b.injector.Done(waiting)
		if b.begun {
			b.collector.installs(ctx, b.spent.nodes)
		}
	}
	return b.err
}
