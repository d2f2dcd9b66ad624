package main

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/ops/serve"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// stored is a stored cluster whose nodes run today's code, in this process and on new ports.
type stored struct {
	facts
	t       *testing.T
	ctx     context.Context
	dir     string
	log     *slog.Logger
	addrs   map[wire.NodeID]string
	network *transport.Loopback
	nodes   map[wire.NodeID]*engine.Node // the running nodes

	restored bool // the cluster comes from a backup, so the versions of deleted keys have jumped
}

func load(t *testing.T, dir string) *stored {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	c := &stored{t: t, ctx: ctx, dir: dir, log: testcluster.Logger(t), addrs: map[wire.NodeID]string{},
		network: transport.NewLoopback(1), nodes: map[wire.NodeID]*engine.Node{}}
	readJSON(t, filepath.Join(dir, factsFile), &c.facts)
	for id := range slices.Max(c.Nodes) {
		port, err := netutil.ReservePort()
		check(t, err)
		t.Cleanup(port.Release)
		c.addrs[id+1] = port.Addr
	}
	t.Cleanup(c.stopAll)
	return c
}

func (c *stored) dirOf(id wire.NodeID) string { return filepath.Join(c.dir, fmt.Sprint(id)) }

func (c *stored) open(id wire.NodeID) (*engine.Node, error) {
	if c.Flags != nil {
		return c.serve(id)
	}
	var config engine.Config
	if c.Stock != nil {
		config = shopConfig(c.dir, id, c.addrs)
	} else {
		config = storeConfig(c.dir, id, c.network)
	}
	config.Logger = c.log
	return engine.Open(config)
}

// serve opens a node as the serve command does.
func (c *stored) serve(id wire.NodeID) (*engine.Node, error) {
	s := nodeconfig.DefaultSettings()
	s.SegmentBytes = 128 << 10
	for name, field := range map[string]*string{
		"mode": &s.Mode, "store": &s.Store, "auxiliary": &s.Auxiliary, "compress": &s.Compress, "fsync": &s.Fsync,
	} {
		if value, ok := c.Flags[name]; ok {
			*field = value
		}
	}
	s.Groups = c.groups()
	s.Lease, _ = time.ParseDuration(c.Flags["lease"])
	config := nodeconfig.NodeConfig{
		Node: id, Cluster: clusterID, Dir: c.dirOf(id), Listen: c.addrs[id], Join: int(id) > c.Initial, Settings: s,
		Peers: maps.Clone(c.addrs), PeerAddrs: maps.Clone(c.addrs), // the log has the ports of the release's nodes
	}
	maps.DeleteFunc(config.Peers, func(peer wire.NodeID, _ string) bool { return peer != id && int(peer) > c.Initial })
	start, err := serve.Begin(config, false, givenFlags(c.Flags), c.log)
	if err != nil {
		return nil, err
	}
	return start.Open(config, false, c.log)
}

// givenFlags implements serve.Flags for a node that inherits nothing.
type givenFlags map[string]string

func (f givenFlags) Given(string) bool        { return true }
func (f givenFlags) Get(name string) string   { return f[name] }
func (f givenFlags) Set(name, _ string) error { return fmt.Errorf("--%s was given", name) }

func (c *stored) groups() int {
	n, _ := strconv.Atoi(c.Flags["groups"])
	return max(n, 1)
}

func (c *stored) start(ids ...wire.NodeID) {
	c.t.Helper()
	for _, id := range ids {
		n, err := c.open(id)
		if err != nil {
			c.t.Fatalf("node %d: %v", id, err)
		}
		c.nodes[id] = n
	}
}

func (c *stored) stopAll() {
	var closing sync.WaitGroup
	for id, n := range c.nodes {
		closing.Go(func() {
			if err := n.Close(); err != nil {
				c.t.Errorf("node %d: %v", id, err)
			}
		})
	}
	closing.Wait()
	clear(c.nodes)
}

// upgrade takes the cluster through an upgrade for which all nodes were stopped, and a later restart. It calls verify
// whenever nodes have started, and use once, while the spare voter is still away.
func (c *stored) upgrade(verify, use func()) {
	for _, id := range c.Nodes {
		// With this file, the node would know that unpacking has copied its directory.
		check(c.t, os.RemoveAll(filepath.Join(c.dirOf(id), "home")))
		if id != c.Spare {
			c.start(id)
		}
	}
	verify()
	use()
	if c.Spare != 0 {
		c.start(c.Spare)
	}
	verify()
	c.stopAll()
	c.start(c.Nodes...)
	verify()
	for id, n := range c.nodes {
		testcluster.Eventually(c.t, fmt.Sprintf("node %d votes, and knows the voters %v", id, c.Voters), func() bool {
			voters := slices.Sorted(maps.Keys(n.Group(1).Members()[0].Members))
			return n.Group(1).Status().Suspect == "" && slices.Equal(voters, c.Voters)
		})
	}
}

// replicas returns the running nodes that have a state machine.
func (c *stored) replicas() map[wire.NodeID]*engine.Node {
	nodes := maps.Clone(c.nodes)
	maps.DeleteFunc(nodes, func(id wire.NodeID, _ *engine.Node) bool { return fmt.Sprint(id) == c.Flags["auxiliary"] })
	return nodes
}

// anyReplica returns the last of the running replicas, which is the one that lags or has joined, if there is one.
func (c *stored) anyReplica() *engine.Node {
	return c.nodes[slices.Max(slices.Collect(maps.Keys(c.replicas())))]
}
