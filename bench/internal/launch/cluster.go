// Package launch starts and stops the nodes of a cluster of the engine, as `paxbench serve` processes on a site's hosts
// or inside this process.
//
// Package child keeps the nodes from outliving the parent. A node also exits when its standard input is closed, and only
// the parent holds the other end of that pipe.
package launch

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// Timeouts for starting and stopping a node.
const (
	// readyLimit is how long a node may take to start listening. It leaves enough time to replay a long log.
	readyLimit = 60 * time.Second
	// stopLimit is how long a node may take to exit after SIGTERM.
	stopLimit = 15 * time.Second
)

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
	Settings nodeconfig.Settings
	// Procs is the GOMAXPROCS of each child process. If it is zero, children inherit it from the environment.
	Procs int
	// Network routes every link, including the clients' links, through a proxy so that network faults can be injected.
	// Without it, nodes and clients connect directly.
	Network bool
	// Links shapes the links between the nodes, which then go through proxies even without Network.
	Links proxy.Network
	// Disks enables each node's disk control channel so that disk faults can be injected.
	Disks bool
	// SyncTime is the least time that a sync of the log or of a snapshot takes. It needs Disks.
	SyncTime time.Duration
	// Prefer is the preferred leader, or 0.
	Prefer wire.NodeID
	// Placed makes the nodes advertise addresses at which nothing listens, as behind a NAT. A redirection then cannot lead
	// a client past the proxies of AddrsFrom. It needs Links.
	Placed bool
	// Replacements is the number of times that a node will be replaced.
	Replacements int
	// Tears makes a power loss tear a write. It needs Disks.
	Tears bool
	// Encrypt makes all connections use TLS, with certificates generated for this cluster.
	Encrypt bool
	// Pprof makes every child serve its profiles on its own loopback port (see Member.Pprof).
	Pprof bool
}

// Cluster is a running cluster. It is safe for concurrent use.
type Cluster struct {
	config   Config
	site     *host.Site
	ownsSite bool // Close closes the site
	id       wire.ClusterID
	members  []*Member   // members[i] is node i+1, or the node that has replaced it
	replaced int         // the number of replacements so far
	mesh     *proxy.Mesh // nil unless Config.Network or Config.Links is set
	tls      *tls.Config // the clients' TLS configuration, or nil without Config.Encrypt
	failed   chan error  // holds the error for the first node that exits unexpectedly
}

// Start starts the cluster and returns when every node is listening. If it fails, it leaves no node running, but it
// does not remove the files.
func Start(ctx context.Context, config Config) (*Cluster, error) {
	if config.Nodes < 1 || config.Nodes > wire.NodesMax {
		return nil, fmt.Errorf("cluster: %d nodes; there can be 1 to %d", config.Nodes, wire.NodesMax)
	}
	site, err := host.Open(ctx, host.Plan{Nodes: config.Nodes, Dir: config.Dir})
	if err != nil {
		return nil, err
	}
	c, err := StartAt(ctx, config, site)
	if err != nil {
		return nil, errors.Join(err, site.Close(true))
	}
	c.ownsSite = true
	return c, nil
}

// StartAt is like Start, but runs the nodes at site.Nodes. The caller closes the site after the cluster.
func StartAt(ctx context.Context, config Config, site *host.Site) (*Cluster, error) {
	config.Binary = cmp.Or(config.Binary, host.SelfBinary)
	c := &Cluster{config: config, site: site, id: wire.ClusterID(rand.Uint64() | 1), failed: make(chan error, 1)}
	err := c.prepare(ctx)
	if err == nil {
		err = c.StartAll(ctx)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// prepare reserves the ports and creates the certificates and proxies.
func (c *Cluster) prepare(ctx context.Context) (err error) {
	for i, place := range c.site.Nodes {
		m := &Member{cluster: c, node: wire.NodeID(i + 1), place: place}
		m.id.Store(uint32(m.node))
		if c.config.Placed {
			if m.advertised, err = place.Host.ReservePort(ctx); err != nil {
				return err
			}
		}
		if m.addr, err = place.Host.ReservePort(ctx); err != nil {
			return err
		}
		if m.forwarded, err = c.site.Load[0].Forward(ctx, m.addr); err != nil {
			return err
		}
		c.members = append(c.members, m)
	}
	if c.config.Encrypt {
		if err := c.encrypt(ctx); err != nil {
			return err
		}
	}
	if c.config.Network || c.config.Links.Shaped() {
		c.mesh, err = c.config.Links.NewMesh(c.Addrs(), uint64(c.id))
	}
	return err
}

// certDir is the subdirectory of the cluster's directory that holds the certificates. certLife is their validity
// period.
const (
	certDir  = "certs"
	certLife = 30 * 24 * time.Hour
)

// encrypt issues a certificate for each node, and one with the admin role for clients.
func (c *Cluster) encrypt(ctx context.Context) error {
	dir := filepath.Join(c.config.Dir, certDir)
	ca, err := certs.OpenAuthority(dir, certLife)
	if err != nil {
		return err
	}
	for id := range c.ids() {
		name := fmt.Sprintf("node-%d", id)
		if err := ca.Issue(name, certs.Identity{Node: id}, certLife); err != nil {
			return err
		}
	}
	if err := ca.Issue("client", certs.Identity{Role: certs.Admin}, certLife); err != nil {
		return err
	}
	for _, m := range c.members {
		there, err := m.place.Host.Install(ctx, dir)
		if err != nil {
			return err
		}
		m.certs = there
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
	return errors.Join(await.Each(c.members, func(_ int, m *Member) error { return fn(m) })...)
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
	if c.config.Network {
		for i := range addrs {
			addrs[i] = c.mesh.Addr(proxy.Clients, i+1)
		}
	}
	return addrs
}

// AddrsFrom returns the addresses for a client beside the given node. It reaches the others over that node's links.
func AddrsFrom(c *Cluster, node int) []string {
	addrs := c.ClientAddrs()
	for i := range addrs {
		if i+1 != node {
			addrs[i] = c.mesh.Addr(node, i+1)
		}
	}
	return addrs
}

// Nodes returns a Nodes that queries this cluster from this process.
func (c *Cluster) Nodes() admin.Nodes {
	n := admin.Nodes{Cluster: c.id, TLS: c.tls, Groups: c.config.Settings.Groups}
	for _, m := range c.members {
		n.Addrs = append(n.Addrs, m.forwarded)
	}
	return n
}

// Members returns the nodes, ordered by node ID.
func (c *Cluster) Members() []*Member { return c.members }

// Member returns the node with the given ID. It panics if there is no such node.
func (c *Cluster) Member(node wire.NodeID) *Member { return c.members[node-1] }

// Failed returns a channel that receives an error when the first node exits unexpectedly. For a child process, the
// error includes the tail of its log.
func (c *Cluster) Failed() <-chan error { return c.failed }

func (c *Cluster) fail(err error) {
	await.Offer(c.failed, err) // keep the first failure, which is the root cause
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
	if c.ownsSite {
		err = errors.Join(err, c.site.Close(true))
	}
	return err
}

// InProcess reports whether the nodes run in this process.
func (c *Cluster) InProcess() bool { return c.config.InProcess }
