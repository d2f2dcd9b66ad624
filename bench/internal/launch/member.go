package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Member is one node of a cluster. It remains valid across restarts of the node.
type Member struct {
	cluster    *Cluster
	node       wire.NodeID   // the ID of the first node in this place
	id         atomic.Uint32 // the ID of the current one
	advertised string        // see Config.Placed; "" without it
	addr       string
	forwarded  string // the address at which this process reaches addr
	place      host.Place
	certs      string // the directory of the certificate files, or "" without TLS

	mu     sync.Mutex
	run    runner // nil while the node is down
	booted bool   // the node has run before, so the next start must not bootstrap
	paused bool
	starts int // the number of successful starts
	pprof  string
}

// runner controls one run of a node, from its start to its exit.
type runner interface {
	Kill() error
	stop(limit time.Duration) error
	Pause() error
	Resume() error
	// setDisk applies new conditions to the node's disk and returns the disk's counters. If mayEnd is true, the node is
	// allowed to exit because of the conditions, and such an exit is not reported as a cluster failure.
	setDisk(ctx context.Context, c faultdisk.Conditions, mayEnd bool) (faultdisk.Counts, error)
	// exited waits up to limit for the node to exit on its own, and returns its exit status and last log line. It
	// returns "" if the node is still running.
	exited(ctx context.Context, limit time.Duration) (lastWords string)
}

// Node returns the member's node ID.
func (m *Member) Node() wire.NodeID { return wire.NodeID(m.id.Load()) }

// Addr returns the member's address, which does not change across restarts.
func (m *Member) Addr() string { return m.addr }

// Dir returns the member's data directory.
func (m *Member) Dir() string {
	if id := m.Node(); id != m.node { // below the first node's, so that it is on the same volume
		return filepath.Join(m.place.Dir, fmt.Sprint("node", id))
	}
	return m.place.Dir
}

// Start starts the node and returns when it is listening. The first start bootstraps the data directory, and later
// starts reuse it. Start does nothing if the node is already running.
func (m *Member) Start(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.run != nil {
		return nil
	}
	joins := m.Node() != m.node
	nc := nodeconfig.NodeConfig{
		Node: m.Node(), Cluster: m.cluster.id, Listen: m.addr, Dir: m.Dir(), Bootstrap: !m.booted, Join: joins,
		Peers: map[wire.NodeID]string{}, PeerAddrs: m.cluster.peerAddrs(m.node), Settings: m.cluster.config.Settings,
		Prefer: m.cluster.config.Prefer,
	}
	if m.certs != "" {
		nc.TLS = filepath.Join(m.certs, fmt.Sprint("node-", nc.Node))
	}
	for _, peer := range m.cluster.members {
		id := peer.node // an initial member always starts with the initial members
		if joins {
			id = peer.Node()
		}
		nc.Peers[id] = peer.advertisedAddr()
	}
	run, err := m.launch(ctx, nc)
	if err != nil {
		return err
	}
	m.run, m.booted, m.paused = run, true, false
	m.starts++
	return nil
}

func (m *Member) advertisedAddr() string {
	return cmp.Or(m.advertised, m.cluster.ClientAddrs()[m.node-1])
}

// peerAddrs returns the proxy addresses at which node from reaches its peers. It returns nil if the cluster has no
// proxies.
func (c *Cluster) peerAddrs(from wire.NodeID) map[wire.NodeID]string {
	if c.mesh == nil {
		return nil
	}
	addrs := map[wire.NodeID]string{}
	for id, place := range c.ids() {
		if place != from {
			addrs[id] = c.mesh.Addr(int(from), int(place))
		}
	}
	return addrs
}

func (m *Member) launch(ctx context.Context, nc nodeconfig.NodeConfig) (runner, error) {
	if m.cluster.config.InProcess {
		return startInProcess(m, nc)
	}
	return startChild(ctx, m, nc)
}

// Kill kills the node with SIGKILL. It does nothing if the node is down.
func (m *Member) Kill() error { return m.end(runner.Kill) }

// Stop shuts the node down gracefully with SIGTERM. It does nothing if the node is down.
func (m *Member) Stop() error { return m.end(func(r runner) error { return r.stop(stopLimit) }) }

func (m *Member) end(how func(runner) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.run == nil {
		return nil
	}
	run := m.run
	m.run = nil
	return how(run)
}

// Pause suspends the node's process with SIGSTOP.
func (m *Member) Pause() error { return m.freeze(true) }

// Resume continues a paused process with SIGCONT.
func (m *Member) Resume() error { return m.freeze(false) }

func (m *Member) freeze(on bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.run == nil {
		return fmt.Errorf("cluster: node %d is down", m.node)
	}
	m.paused = on
	if on {
		return m.run.Pause()
	}
	return m.run.Resume()
}

// Running reports whether the node is up and not paused. It also returns how many times the node has been started,
// which lets the caller detect that a restart has reset the node's counters.
func (m *Member) Running() (bool, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.run != nil && !m.paused, m.starts
}

// Pprof returns the address at which the node serves profiles, or "" if it serves none.
func (m *Member) Pprof() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pprof
}

// PID returns the node's process ID, or 0 if the node is down or runs in this process.
func (m *Member) PID() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p, ok := m.run.(*Process); ok {
		return p.PID()
	}
	return 0
}

// BreakDisk applies the conditions to the node's disk and returns the disk's counters so far. The conditions are in
// effect when it returns. Failing syncs or a full disk may make the node exit. Such an exit is not a cluster failure;
// MendDisk reports it.
func (m *Member) BreakDisk(ctx context.Context, c faultdisk.Conditions) (faultdisk.Counts, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.run == nil {
		return faultdisk.Counts{}, fmt.Errorf("cluster: node %d is down", m.node)
	}
	mayEnd := c.FailSync || c.Full != ""
	counts, err := m.run.setDisk(ctx, c, mayEnd)
	if err != nil && mayEnd && m.run.exited(ctx, goneLimit) != "" {
		return faultdisk.Counts{}, nil // the conditions took effect and the node exited before we read its reply
	}
	return counts, err
}

// goneLimit is how long BreakDisk waits for a node that did not reply to be reaped.
const goneLimit = time.Second

// MendDisk repairs the node's disk by clearing all conditions, and returns the disk's counters. If the node has exited,
// or a sync has failed so that it should exit, MendDisk waits up to limit for the exit and returns the exit status and
// last log line in lastWords. Otherwise lastWords is "".
func (m *Member) MendDisk(ctx context.Context, limit time.Duration) (counts faultdisk.Counts, lastWords string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.run == nil {
		return counts, "", fmt.Errorf("cluster: node %d is down", m.node)
	}
	counts, err = m.run.setDisk(ctx, faultdisk.Conditions{}, true)
	if err == nil && counts.Failed == 0 {
		_, err = m.run.setDisk(ctx, faultdisk.Conditions{}, false)
		return counts, "", err
	}
	if lastWords = m.run.exited(ctx, limit); lastWords == "" {
		return counts, "", errors.Join(err, context.Cause(ctx))
	}
	m.run = nil
	return counts, lastWords, nil
}

// TearsWrites reports whether the node is up, and Config.Tears is set.
func (m *Member) TearsWrites() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cluster.config.Tears && m.run != nil && !m.paused
}
