package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/peers/node"
	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/netutil"
)

const (
	startLimit   = 30 * time.Second
	leaderLimit  = 30 * time.Second
	agreeLimit   = 20 * time.Second
	stopLimit    = 10 * time.Second
	pollInterval = 10 * time.Millisecond
	stateLimit   = 5 * time.Second
	loadMargin   = 30 * time.Second // how long a load may overrun its length
)

// clusterConfig describes the cluster to start.
type clusterConfig struct {
	Engine   peer.Engine
	Replicas int
	Single   bool   // run all replicas in one process
	Dir      string // an existing directory, in which the cluster creates a temporary one
	Device   string // the block device under Dir, for disk counters; may be empty
	Fsync    bool
	GOGC     int
	Fast     bool   // use short election timeouts; see peer.Config
	Groups   int    // see peer.Config
	Profile  string // directory for CPU profiles, or "" for no profiling

	// Delay is the one-way latency between replicas, added by proxies in this process. If it is zero, replicas connect
	// directly.
	Delay time.Duration
}

// procs returns the GOMAXPROCS for each process, or 0 to leave it to the environment and the runtime.
func procs(e peer.Engine, replicas int, single bool) int {
	all := runtime.GOMAXPROCS(0)
	switch {
	case single || !e.ShareCores:
		return 0
	case os.Getenv(host.ProcsVariable) != "":
		return all
	}
	return (all + replicas - 1) / replicas
}

// cluster is a set of processes that run one engine's replicas. It is not safe for concurrent use.
type cluster struct {
	config    clusterConfig
	dir       string
	ports     []*netutil.Port
	links     *proxy.Mesh // nil unless config.Delay is set
	processes []*process
	acked     uint64 // number of acknowledged write commands
	base      uint64 // number of the next operation
}

// process is a child process that runs one or more replicas.
type process struct {
	*host.Daemon
	ids    []int
	calls  *rpc.Client // RPC client for the child's node.Node
	killed bool
}

func startCluster(ctx context.Context, c clusterConfig) (_ *cluster, err error) {
	if !c.Fsync && !c.Engine.NoFsync {
		return nil, fmt.Errorf("%s cannot run without fsync", c.Engine.Name)
	}
	k := &cluster{config: c, base: 1}
	if k.dir, err = os.MkdirTemp(c.Dir, "peers-data-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			k.stop()
		}
	}()
	if k.dir, err = filepath.Abs(k.dir); err != nil {
		return nil, err
	}
	var addrs []string
	var ids []int
	for i := range c.Replicas {
		p, err := netutil.ReservePort()
		if err != nil {
			return nil, err
		}
		k.ports = append(k.ports, p)
		addrs = append(addrs, p.Addr)
		ids = append(ids, i+1)
	}
	if err := k.delay(addrs, c.Delay); err != nil {
		return nil, err
	}
	groups := [][]int{ids}
	if !c.Single {
		groups = nil
		for _, id := range ids {
			groups = append(groups, []int{id})
		}
	}
	for _, g := range groups {
		nc := node.Config{Engine: c.Engine.Name, IDs: g, Addrs: k.seenFrom(g[0], addrs), Dir: k.dir, Fsync: c.Fsync,
			Fast: c.Fast, Groups: c.Groups}
		if c.Profile != "" {
			nc.Profile = filepath.Join(c.Profile, c.Engine.Name+"-"+node.IDList(g)+".pprof")
		}
		p, err := k.spawn(ctx, nc)
		if err != nil {
			return nil, err
		}
		k.processes = append(k.processes, p)
	}
	for _, p := range k.processes {
		if err := p.ask(ctx, startLimit, "State", 0, new([]node.ReplicaState)); err != nil {
			return nil, err
		}
	}
	_, err = k.leader(ctx)
	return k, err
}

// delay routes every link through a proxy that adds a latency of d. It does nothing if d is zero.
func (k *cluster) delay(addrs []string, d time.Duration) (err error) {
	if d == 0 {
		return nil
	}
	if k.config.Single {
		return errors.New("replicas in one process have no links that could be delayed")
	}
	if k.links, err = proxy.NewMesh(addrs, 1); err != nil {
		return err
	}
	for from := 1; from <= len(addrs); from++ {
		for to := 1; to <= len(addrs); to++ {
			k.links.Path(from, to).Set(proxy.Conditions{Latency: d})
		}
	}
	return nil
}

// seenFrom returns the address list for replica id: its own listen address, and the addresses at which it reaches the
// others.
func (k *cluster) seenFrom(id int, addrs []string) []string {
	if k.links == nil {
		return addrs
	}
	seen := slices.Clone(addrs)
	for i := range seen {
		if i+1 != id {
			seen[i] = k.links.Addr(id, i+1)
		}
	}
	return seen
}

func (k *cluster) spawn(ctx context.Context, nc node.Config) (*process, error) {
	name := "process-" + strings.ReplaceAll(node.IDList(nc.IDs), ",", "-")
	work := filepath.Join(k.dir, name)
	if err := os.Mkdir(work, 0o755); err != nil {
		return nil, err
	}
	if files := k.config.Engine.Files; files != nil {
		for file, text := range files(nc.Groups) {
			if err := os.WriteFile(filepath.Join(work, file), []byte(text), 0o644); err != nil {
				return nil, err
			}
		}
	}
	program := os.Executable
	if k.config.Engine.Program != nil {
		program = k.config.Engine.Program
	}
	self, err := program()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(nc)
	if err != nil {
		return nil, err
	}
	env := host.WithProcs([]string{node.Variable + "=" + string(text), fmt.Sprintf("GOGC=%d", k.config.GOGC)},
		procs(k.config.Engine, k.config.Replicas, k.config.Single))
	command := host.Command{Path: self, Args: []string{self}, Env: env, CleanEnv: true, Dir: work,
		Log: filepath.Join(work, "log")}
	p := &process{ids: nc.IDs}
	// The next call reports an unexpected exit.
	if p.Daemon, err = host.StartDaemon(ctx, host.NewLocal(work), name, command, func(error) {}); err != nil {
		return nil, err
	}
	p.calls = rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{p.Out(), p.In()})
	return p, nil
}

// ask calls a method of node.Node.
func (p *process) ask(ctx context.Context, limit time.Duration, method string, args, reply any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %s", limit))
	defer cancel()
	call := p.calls.Go("Node."+method, args, reply, make(chan *rpc.Call, 1))
	var err error
	select {
	case <-call.Done:
		err = call.Error
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("replica %s: %s: %w%s", node.IDList(p.ids), method, err, p.Tail())
}

// replica is a replica's reported state, together with its process.
type replica struct {
	*process
	node.ReplicaState
}

// until polls the state of all live replicas until done returns true. If that does not happen within limit, it returns
// the error from what.
func (k *cluster) until(ctx context.Context, limit time.Duration, done func([]replica) bool, what func() error) error {
	for deadline := time.Now().Add(limit); ; {
		var all []replica
		for _, p := range k.processes {
			if p.killed {
				continue
			}
			var some []node.ReplicaState
			if err := p.ask(ctx, stateLimit, "State", 0, &some); err != nil {
				return err
			}
			for _, s := range some {
				all = append(all, replica{p, s})
			}
		}
		if done(all) {
			return nil
		}
		if time.Now().After(deadline) {
			return what()
		}
		if err := await.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// leader waits until exactly one replica is the leader and returns its process.
func (k *cluster) leader(ctx context.Context) (leader *process, err error) {
	leaders := 0
	err = k.until(ctx, leaderLimit, func(all []replica) bool {
		leaders = 0
		for _, r := range all {
			if r.Leads {
				leaders++
				leader = r.process
			}
		}
		return leaders == 1
	}, func() error { return fmt.Errorf("%d leaders after %s", leaders, leaderLimit) })
	return leader, err
}

// usage holds resource usage counters.
type usage struct {
	node.Counters
	Disk diskCounters
}

// usage returns the cumulative counters of all live processes and of the disk.
func (k *cluster) usage(ctx context.Context) (u usage, err error) {
	for _, p := range k.processes {
		var c node.Counters
		if p.killed {
			continue
		}
		if err := p.ask(ctx, stateLimit, "Counters", 0, &c); err != nil {
			return u, err
		}
		u.Counters = u.Plus(c)
	}
	u.Disk, err = diskstat(k.config.Device)
	return u, err
}

// load runs a load on the leader and returns its result and resource usage.
func (k *cluster) load(ctx context.Context, l peer.Load) (r peer.Result, used usage, err error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return r, used, err
	}
	return k.account(ctx, l, func() (peer.Result, error) {
		var r peer.Result
		if err := leader.ask(ctx, l.Length+loadMargin, "Load", node.Order{Load: l, Base: k.base}, &r); err != nil {
			return peer.Result{}, err // do not return r, because a late reply may still write to it
		}
		return r, nil
	})
}

// account calls run, which runs the load l. It counts the acknowledged commands, and returns the resources that the
// cluster used meanwhile.
func (k *cluster) account(ctx context.Context, l peer.Load, run func() (peer.Result, error)) (r peer.Result, used usage,
	err error) {
	before, err := k.usage(ctx)
	if err != nil {
		return r, used, err
	}
	if r, err = run(); err != nil {
		return r, used, err
	}
	after, err := k.usage(ctx)
	if err != nil {
		return r, used, err
	}
	k.base += (r.Commands+r.Failed)/uint64(l.Count) + 1
	k.acked += r.Commands - r.Reads
	if r.Failed > 0 {
		return r, used, fmt.Errorf("%d commands failed: %s", r.Failed, r.Error)
	}
	disk := diskCounters{after.Disk.WriteBytes - before.Disk.WriteBytes, after.Disk.Flushes - before.Disk.Flushes}
	return r, usage{after.Counters.Minus(before.Counters), disk}, nil
}

// errDisagree reports that the replicas did not apply exactly the acknowledged commands.
var errDisagree = errors.New("replicas disagree")

// verify waits until every replica has applied exactly as many commands as were acknowledged, and all have the same
// digest.
func (k *cluster) verify(ctx context.Context) error {
	applied := ""
	return k.until(ctx, agreeLimit, func(all []replica) bool {
		applied = ""
		for _, r := range all {
			applied += fmt.Sprintf(" %+v", r.State)
		}
		return !slices.ContainsFunc(all, func(r replica) bool { return r.Commands != k.acked || r.Digest != all[0].Digest })
	}, func() error {
		return fmt.Errorf("%w: %d commands acknowledged, applied%s", errDisagree, k.acked, applied)
	})
}

// kill kills a process with SIGKILL.
func (k *cluster) kill(p *process) {
	p.killed = true
	_ = p.Kill()
	_ = p.Out().Close()
}

// stop shuts down all processes, kills those that do not exit in time, and removes the data.
func (k *cluster) stop() {
	for _, p := range k.processes {
		_ = p.calls.Close() // a node exits when its standard input is closed
	}
	waiting, cancel := context.WithTimeout(context.Background(), stopLimit)
	defer cancel()
	for _, p := range k.processes {
		select {
		case <-p.Exited():
		case <-waiting.Done():
		}
		k.kill(p)
	}
	k.processes = nil
	if k.links != nil {
		k.links.Close()
	}
	for _, p := range k.ports {
		p.Release()
	}
	if err := os.RemoveAll(k.dir); err != nil {
		fmt.Fprintf(os.Stderr, "peers: %v\n", err)
	}
}
