package foreign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Limits for questions to the nodes.
const (
	statusLimit = 2 * time.Second
	pollPause   = 25 * time.Millisecond
	// secondClaimLimit is how long Leader waits for a second node that claims to lead.
	secondClaimLimit = 100 * time.Millisecond
	stopLimit        = 30 * time.Second
)

// cluster is the fault.Cluster of the nodes that a run has started.
type cluster struct {
	local, remote *controller // on this machine, and where the nodes can be reached
	question      Question
	nodes         []*node
	mesh          *proxy.Mesh // nil unless the network is shaped, or a fault needs proxies

	failed chan error // has room for one error
	// faulted is set by the first fault on a process. From then on, a node that exits is a finding of the run, such as
	// a node that cannot recover its data, and no reason to abort it.
	faulted atomic.Bool
	// testbed is set if the nodes are suspended and restarted only to take turns. No exit is expected then.
	testbed bool
}

// node is one node, across restarts.
type node struct {
	cluster *cluster
	index   int
	place   host.Place
	files   []string

	mu     sync.Mutex
	daemon *host.Daemon // the latest run, or nil before the first
	starts int
	spent  time.Duration // CPU time of the earlier runs
	crash  error         // why the latest run exited on its own, or nil
}

// start places the nodes and starts them.
func (c *cluster) start(ctx context.Context, run *runner.Config, places []host.Place, setup Setup) error {
	c.testbed = run.Sliced
	for i, place := range places {
		addrs := make([]string, setup.Ports)
		for k := range addrs {
			var err error
			if addrs[k], err = place.Host.ReservePort(ctx); err != nil {
				return err
			}
		}
		c.question.Cluster.Nodes = append(c.question.Cluster.Nodes, addrs)
		c.nodes = append(c.nodes, &node{cluster: c, index: i, place: place})
	}
	if run.Network.Shaped() || run.ProxyFaults() {
		if err := c.shape(run.Network, run.Load.Seed); err != nil {
			return err
		}
	}
	err := c.each(func(n *node) error {
		for _, file := range setup.Files {
			installed, err := n.place.Host.Install(ctx, file)
			if err != nil {
				return err
			}
			n.files = append(n.files, installed)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.each(func(n *node) error { return n.Start(ctx) })
}

// each calls fn for all nodes concurrently, and returns the first error. The others are usually the same.
func (c *cluster) each(fn func(*node) error) error {
	return cmp.Or(await.Each(c.nodes, func(_ int, n *node) error { return fn(n) })...)
}

func (c *cluster) Node(id wire.NodeID) fault.Node { return c.nodes[id-1] }

func (c *cluster) Leader(ctx context.Context) (wire.NodeID, error) {
	leader, _, err := c.leader(ctx)
	return wire.NodeID(leader + 1), err
}

// leader waits until exactly one node claims to lead, and returns its index and position. The index is -1 after an
// error.
func (c *cluster) leader(ctx context.Context) (index int, applied uint64, err error) {
	for begun := time.Now(); ; {
		if crashes := c.crashes(); 2*len(crashes) >= len(c.nodes) {
			return -1, 0, fmt.Errorf("%d of %d nodes have exited, so no leader can be elected", len(crashes), len(c.nodes))
		}
		if index, applied, err = c.poll(ctx); err == nil {
			return index, applied, nil
		}
		if time.Since(begun) > giveUpLimit || errors.Is(err, errAdapterExited) {
			return -1, 0, fmt.Errorf("no leader after %s: %w", time.Since(begun).Round(time.Second), err)
		}
		if err := await.Sleep(ctx, pollPause); err != nil {
			return -1, 0, err
		}
	}
}

// poll asks all nodes once. It does not wait for a hung node after another has claimed to lead.
func (c *cluster) poll(ctx context.Context) (index int, applied uint64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	statuses := make([]system.Status, len(c.nodes))
	err = c.each(func(n *node) (err error) {
		if statuses[n.index], err = n.status(ctx); statuses[n.index].Leader {
			time.AfterFunc(secondClaimLimit, cancel)
		}
		return err
	})
	leaders := 0
	for i, s := range statuses {
		if s.Leader {
			leaders, index = leaders+1, i
		}
	}
	if leaders != 1 {
		return -1, 0, errors.Join(fmt.Errorf("%d nodes claim to lead", leaders), err)
	}
	return index, statuses[index].Applied, nil
}

// CaughtUp gives up on a node whose position does not advance for giveUpLimit.
func (c *cluster) CaughtUp(ctx context.Context, id wire.NodeID) error {
	_, goal, err := c.leader(ctx)
	if err != nil {
		return err
	}
	n := c.nodes[id-1]
	for reached, advanced := uint64(0), time.Now(); ; {
		s, err := n.status(ctx)
		if s.Applied > reached {
			reached, advanced = s.Applied, time.Now()
		}
		switch {
		case err == nil && s.Applied >= goal:
			return nil
		case n.crashed() != nil:
			return fmt.Errorf("node %d has exited", id)
		case errors.Is(err, errAdapterExited):
			return err
		case time.Since(advanced) > giveUpLimit || await.Sleep(ctx, pollPause) != nil:
			return errors.Join(fmt.Errorf("node %d has been at position %d of %d for %s", id, reached, goal,
				time.Since(advanced).Round(time.Second)), context.Cause(ctx), err)
		}
	}
}

// crashes describes the nodes that are down because they exited on their own.
func (c *cluster) crashes() (all []error) {
	for _, n := range c.nodes {
		if err := n.crashed(); err != nil {
			all = append(all, err)
		}
	}
	return all
}

func (n *node) crashed() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.crash
}

func (n *node) status(ctx context.Context) (system.Status, error) {
	q := n.cluster.question
	q.Node.Index = n.index
	s, err := ask[system.Status](ctx, n.cluster.remote, "Status", q, statusLimit)
	if err != nil {
		return system.Status{}, fmt.Errorf("node %d: %w", n.index+1, err)
	}
	return s, nil
}

// Start returns without waiting for the node to serve, which may depend on other nodes that are still down.
func (n *node) Start(ctx context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.daemon != nil && !await.Closed(n.daemon.Exited()) {
		return nil
	}
	c, h := n.cluster, n.place.Host
	q := c.question
	q.Node = system.Node{Index: n.index, Restart: n.daemon != nil, DataDir: n.place.Dir, Files: n.files,
		ConfigDir: path.Join(h.Dir(), fmt.Sprintf("config%d", n.index+1))}
	command, err := ask[system.Command](ctx, c.local, "Command", q, statusLimit)
	if err != nil {
		return err
	}
	for name, text := range command.Write {
		if err := h.WriteFile(ctx, name, []byte(text)); err != nil {
			return err
		}
	}
	run := n.starts + 1
	d, err := host.StartDaemon(ctx, h, fmt.Sprintf("%s node %d", q.System, n.index+1), host.Command{
		Path: command.Args[0], Args: command.Args, Env: command.Env, CleanEnv: command.CleanEnv,
		Log: n.place.Log, LogOutput: true, Node: n.index + 1,
	}, func(err error) { n.exited(run, err) })
	if err != nil {
		if program := command.Args[0]; !strings.Contains(program, "/") {
			err = fmt.Errorf("%w; install %s on each host that runs a node", err, program)
		}
		return err
	}
	if n.daemon != nil {
		n.spent += time.Duration(n.daemon.Exit().CPU)
	}
	n.daemon, n.starts, n.crash = d, run, nil
	return nil
}

// flush writes out the node's volume, if it has one. Some servers do not sync the files that they create at their first
// start, and cannot start without them. The kernel would write them within a minute, so losing them would be an
// artifact of a short run.
func (n *node) flush(ctx context.Context) error {
	v := n.place.Volume
	if v == nil {
		return nil
	}
	return errors.Join(v.Freeze(ctx), v.Thaw(context.WithoutCancel(ctx)))
}

// exited handles an unexpected exit of the node's given run.
func (n *node) exited(run int, err error) {
	n.mu.Lock()
	if run == n.starts {
		n.crash = err
	}
	n.mu.Unlock()
	if n.cluster.testbed || !n.cluster.faulted.Load() {
		await.Offer(n.cluster.failed, err)
	}
}

// signal applies a fault to the node's process, if it was ever started.
func (n *node) signal(do func(*host.Daemon) error) error {
	n.cluster.faulted.Store(true)
	n.mu.Lock()
	d := n.daemon
	n.mu.Unlock()
	if d == nil {
		return nil
	}
	return do(d)
}

// Kill fails in a testbed if the node has already exited, because the restart would hide that.
func (n *node) Kill() error {
	if err := n.crashed(); err != nil && n.cluster.testbed {
		return err
	}
	return n.signal((*host.Daemon).Kill)
}

func (n *node) Pause() error  { return n.signal((*host.Daemon).Pause) }
func (n *node) Resume() error { return n.signal((*host.Daemon).Resume) }

// Stop ignores the exit status, because many servers report SIGTERM as a failure.
func (n *node) Stop() error {
	return n.signal(func(d *host.Daemon) error {
		_, err := d.Stop(stopLimit)
		return err
	})
}

// usage returns each node's CPU time and restarts so far. ok is false if they are not all known.
func (c *cluster) usage(ctx context.Context) (all []result.Node, ok bool) {
	all = make([]result.Node, len(c.nodes))
	err := c.each(func(n *node) error {
		used, ok := n.cpu(ctx)
		if !ok {
			return errors.ErrUnsupported
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		all[n.index] = result.Node{Node: n.index + 1, CPU: int64(used), Restarts: uint64(n.starts - 1)}
		return nil
	})
	return all, err == nil
}

// cpu returns the CPU time that all runs of the node have used. ok is false if it is not known.
func (n *node) cpu(ctx context.Context) (used time.Duration, ok bool) {
	n.mu.Lock()
	d, spent := n.daemon, n.spent
	n.mu.Unlock()
	if await.Closed(d.Exited()) {
		return spent + time.Duration(d.Exit().CPU), true
	}
	f, err := n.place.Host.Open(ctx, fmt.Sprintf("/proc/%d/stat", d.PID()), 0)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	text, _ := io.ReadAll(f)
	used, ok = parseCPU(string(text))
	return spent + used, ok
}

// parseCPU returns the sum of utime and stime in the text of /proc/PID/stat. They are the 12th and 13th fields after
// the command's name, and count hundredths of a second.
func parseCPU(stat string) (time.Duration, bool) {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 13 {
		return 0, false
	}
	user, err1 := strconv.ParseInt(fields[11], 10, 64)
	kernel, err2 := strconv.ParseInt(fields[12], 10, 64)
	return time.Duration(user+kernel) * 10 * time.Millisecond, err1 == nil && err2 == nil
}
