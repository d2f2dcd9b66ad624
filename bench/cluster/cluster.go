// Package cluster is plumbing for the benchmark: it runs a cluster on one machine and injects faults into it.
//
// A cluster is N nodes that talk over loopback TCP and write real files. Normally each node is a separate process,
// started by running `paxbench serve` from the current binary. An in-process cluster runs all nodes inside the calling
// process. It does not support faults, because part of a process cannot be killed.
//
// Faults form a timeline of entries such as partition:leader@10s+5s. See Fault and ParseFault; WriteFaultHelp describes
// every kind. Process faults are delivered as signals. Network faults need Config.Network, which routes every link
// through its own proxy (bench/proxy). Disk faults need Config.Disks, which makes each child wrap its file system in a
// fault layer (bench/disk) that it controls with requests read from standard input. Without these options, neither the
// proxies nor the fault layer is present.
//
// Two independent mechanisms keep children from outliving the parent. The kernel kills a child when the thread that
// forked it exits (Pdeathsig). A child also exits when its standard input is closed, and only the parent holds the
// other end of that pipe.
package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// Timeouts for starting and stopping a node.
const (
	// readyLimit is how long a node may take to start listening. It leaves enough time to replay a long log.
	readyLimit = 60 * time.Second
	// stopLimit is how long a node may take to exit after SIGTERM.
	stopLimit = 15 * time.Second
)

// SelfBinary is the path of the running program. The path from os.Executable would name a different file after a
// rebuild, whereas this link always refers to the running binary.
const SelfBinary = "/proc/self/exe"

// ErrNeedsProcess is returned when a fault is injected into an in-process cluster.
var ErrNeedsProcess = errors.New("cluster: only --cluster process can kill or pause a node")

// Config describes the cluster to start.
type Config struct {
	// Nodes is the number of replicas, 1 to wire.NodesMax.
	Nodes int
	// Dir holds a data directory and a log file for each node. Start creates it. If it already exists, it must be
	// empty.
	Dir string
	// InProcess runs the nodes in this process.
	InProcess bool
	// Binary is the paxbench binary that child processes run. The default is the running program.
	Binary string
	// NodeBinary, if set, is a program that calls custom.Main. The nodes run it instead of Binary.
	NodeBinary string
	// Settings are the engine settings that all nodes use.
	Settings Settings
	// Procs is the GOMAXPROCS of each child process. If it is zero, children inherit it from the environment.
	Procs int
	// Network routes every link, including the clients' links, through a proxy so that network faults can be injected.
	// Without it, nodes and clients connect directly.
	Network bool
	// Disks enables each node's disk control channel so that disk faults can be injected.
	Disks bool
	// Encrypt makes all connections use TLS, with certificates generated for this cluster.
	Encrypt bool
	// Pprof makes every child serve its profiles on its own loopback port (see Member.Pprof).
	Pprof bool
}

// Cluster is a running cluster. It is safe for concurrent use.
type Cluster struct {
	config  Config
	id      wire.ClusterID
	members []*Member   // members[i] is node i+1
	mesh    *proxy.Mesh // nil unless Config.Network is set
	tls     *tls.Config // the clients' TLS configuration, or nil without Config.Encrypt
	failed  chan error  // holds the error for the first node that exits unexpectedly
}

// Start starts the cluster and returns when every node is listening. If it fails, it leaves no node running, but it
// does not remove the files.
func Start(ctx context.Context, config Config) (*Cluster, error) {
	if config.Nodes < 1 || config.Nodes > wire.NodesMax {
		return nil, fmt.Errorf("cluster: %d nodes; there can be 1 to %d", config.Nodes, wire.NodesMax)
	}
	if config.Binary == "" {
		config.Binary = SelfBinary
	}
	c := &Cluster{config: config, id: wire.ClusterID(rand.Uint64() | 1), failed: make(chan error, 1)}
	if err := c.prepare(); err != nil {
		c.Close()
		return nil, err
	}
	if err := c.StartAll(ctx); err != nil {
		c.Kill()
		c.Close()
		return nil, err
	}
	return c, nil
}

// prepare reserves the ports and creates the data directories, certificates and proxies.
func (c *Cluster) prepare() error {
	for i := range c.config.Nodes {
		port, err := ReservePort()
		if err != nil {
			return err
		}
		node := wire.NodeID(i + 1)
		m := &Member{cluster: c, node: node, addr: port.Addr, port: port,
			dir: filepath.Join(c.config.Dir, fmt.Sprintf("node%d", node))}
		c.members = append(c.members, m)
		if err := os.MkdirAll(m.dir, 0o700); err != nil {
			return fmt.Errorf("cluster: data directory of node %d: %w", node, err)
		}
	}
	if c.config.Encrypt {
		if err := c.encrypt(); err != nil {
			return err
		}
	}
	if !c.config.Network {
		return nil
	}
	var err error
	c.mesh, err = proxy.NewMesh(c.Addrs(), uint64(c.id))
	return err
}

// certDir is the subdirectory of the cluster's directory that holds the certificates. certLife is their validity
// period.
const (
	certDir  = "certs"
	certLife = 30 * 24 * time.Hour
)

// encrypt issues a certificate for each node, and one with the admin role for clients.
func (c *Cluster) encrypt() error {
	dir := filepath.Join(c.config.Dir, certDir)
	ca, err := certs.OpenAuthority(dir, certLife)
	if err != nil {
		return err
	}
	for _, m := range c.members {
		name := fmt.Sprintf("node-%d", m.node)
		if err := ca.Issue(name, certs.Identity{Node: m.node}, certLife); err != nil {
			return err
		}
		m.tls = filepath.Join(dir, name)
	}
	if err := ca.Issue("client", certs.Identity{Role: certs.Admin}, certLife); err != nil {
		return err
	}
	c.tls, err = certs.Beside(c.Credentials()).Load()
	return err
}

// Credentials returns the path prefix of the clients' certificate files, in the form that certs.Beside takes. It
// returns "" if the cluster does not use TLS.
func (c *Cluster) Credentials() string {
	if !c.config.Encrypt {
		return ""
	}
	return filepath.Join(c.config.Dir, certDir, "client")
}

// each calls fn for all members concurrently and joins the errors.
func (c *Cluster) each(fn func(*Member) error) error {
	errs := make([]error, len(c.members))
	var wait sync.WaitGroup
	for i, m := range c.members {
		wait.Go(func() { errs[i] = fn(m) })
	}
	wait.Wait()
	return errors.Join(errs...)
}

// ID returns the cluster ID. It is random, so that a frame from one run is never accepted by the nodes of another.
func (c *Cluster) ID() wire.ClusterID { return c.id }

// Addrs returns the nodes' listen addresses, ordered by node ID. They bypass the proxies, so network faults do not
// affect them.
func (c *Cluster) Addrs() []string {
	addrs := make([]string, len(c.members))
	for i, m := range c.members {
		addrs[i] = m.addr
	}
	return addrs
}

// ClientAddrs returns the addresses that clients should dial. With Config.Network, these are the proxies' addresses.
func (c *Cluster) ClientAddrs() []string {
	addrs := c.Addrs()
	if c.mesh != nil {
		for i := range addrs {
			addrs[i] = c.mesh.Addr(proxy.Clients, i+1)
		}
	}
	return addrs
}

// Members returns the nodes, ordered by node ID.
func (c *Cluster) Members() []*Member { return c.members }

// Member returns the node with the given ID. It panics if there is no such node.
func (c *Cluster) Member(node wire.NodeID) *Member { return c.members[node-1] }

// Failed returns a channel that receives an error when the first node exits unexpectedly. For a child process, the
// error includes the tail of its log.
func (c *Cluster) Failed() <-chan error { return c.failed }

func (c *Cluster) fail(err error) {
	select {
	case c.failed <- err:
	default: // keep the first failure, which is the root cause
	}
}

// StartAll starts the nodes that are down and returns when every node is listening.
func (c *Cluster) StartAll(ctx context.Context) error {
	return c.each(func(m *Member) error { return m.Start(ctx) })
}

// Stop shuts down all nodes gracefully, so that their logs can be read. StartAll starts them again.
func (c *Cluster) Stop() error { return c.StopWithin(stopLimit) }

// StopWithin is like Stop with a custom timeout. If a node is still running after limit, StopWithin kills it and
// returns an error.
func (c *Cluster) StopWithin(limit time.Duration) error {
	return c.each(func(m *Member) error { return m.end(func(r runner) error { return r.stop(limit) }) })
}

// Kill kills all nodes.
func (c *Cluster) Kill() error {
	return c.each(func(m *Member) error { return m.Kill() })
}

// Close kills any nodes that are still running and releases the ports. It is safe to call more than once.
func (c *Cluster) Close() error {
	err := c.Kill()
	if c.mesh != nil {
		err = errors.Join(err, c.mesh.Close())
	}
	for _, m := range c.members {
		m.port.Release()
	}
	return err
}

// InProcess reports whether the nodes run in this process.
func (c *Cluster) InProcess() bool { return c.config.InProcess }
