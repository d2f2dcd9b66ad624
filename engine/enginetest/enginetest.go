// Package enginetest runs a cluster inside a test, and checks the state machine that it replicates.
//
//	c := enginetest.New(t, 3, func(c *engine.Config) {
//		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return newStore() }
//	})
//	c.Do([]byte("put a 1"))
//	c.Crash(c.Leader())
//	c.Do([]byte("put a 2"))
//
// The nodes are real engines with real files, on a network in memory. The test fails if the state machine
//
//   - returns different results for a command on two nodes, or when a restarted node replays it;
//   - answers a query differently, or has a different [engine.Hasher] hash or typed state, on two nodes;
//   - keeps the bytes of a command after Apply returns;
//   - leaves state out of a snapshot, or lets later commands change one;
//   - keeps a part of its old state in Restore; or
//   - is an [engine.DiskStateMachine] that makes writes durable before Commit, or loses state or the mark after it.
//
// The checks see only what the test's commands and queries reveal. Overwrite and delete some of what you write, and
// read it back. When the test ends, they execute each command many more times, on new state machines.
//
// A cluster also runs inside testing/synctest.Test, where elections, leases and timeouts take no real time. The virtual
// clock stops while any goroutine is busy, so each frame then takes a millisecond to arrive. A cluster of one node
// sends no frames, and a goroutine that writes to it in a loop must sleep to let time pass.
package enginetest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/clock"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// timeout limits each operation, so that a cluster without a quorum fails the test instead of hanging it.
const timeout = 30 * time.Second

// Cluster is a cluster of nodes with the IDs 1 to n, and those that AddNode adds. Call its methods from the test's
// goroutine; they fail the test on an error. The nodes and groups that it returns are safe for concurrent use.
type Cluster struct {
	t         testing.TB
	configure func(*engine.Config)          // the latest build, which new nodes run
	builds    map[wire.NodeID]build         // the build of each node
	started   []build                       // the build of every start so far
	upgraded  bool                          // Upgrade has restarted a node
	configs   map[wire.NodeID]engine.Config // what configure received at each node's latest start
	nodes     *testcluster.Cluster[*engine.Node]
	cutOff    []wire.NodeID              // the nodes that Partition has separated from the others
	logs      map[wire.GroupID]*observed // what the replicas of each group have done
	machines  map[replica]*machine       // each replica's latest state machine
}

type replica struct {
	node  wire.NodeID
	group wire.GroupID
}

// New starts a cluster of n nodes, which stops when the test ends. It calls configure at every start of a node, after
// it has set Node, Cluster, Members, Dir, Transport and Logger. configure must set NewStateMachine. If it
// sets StateMachineVersion, New returns once that version is in force.
//
// At the end of the test, the cluster runs [Cluster.Check]. It then executes the latest commands once more, because
// their results may reveal state that a snapshot left out. Finally it stops the nodes, and replays the test's commands
// and queries on new state machines, with a snapshot, a restore or a crash at up to 32 points. It calls configure for
// each of those too.
func New(t testing.TB, n int, configure func(*engine.Config)) *Cluster {
	t.Helper()
	c := &Cluster{t: t, configure: configure, configs: map[wire.NodeID]engine.Config{},
		logs: map[wire.GroupID]*observed{}, machines: map[replica]*machine{},
		builds: map[wire.NodeID]build{}}
	dir := t.TempDir()
	t.Cleanup(func() { c.replay(dir) })
	c.nodes = testcluster.New(t, n, false, func(s testcluster.NodeConfig) (*engine.Node, error) {
		members := maps.Clone(s.Members) // a node always starts with the members that it first had
		maps.DeleteFunc(members, func(id wire.NodeID, _ string) bool { return int(id) > n && id > s.Node })
		config := engine.Config{Node: s.Node, Cluster: 1, Members: members, Dir: s.Dir, Bootstrap: s.Bootstrap,
			Join: int(s.Node) > n, Transport: s.Transport, Logger: slog.New(slog.DiscardHandler)}
		c.configs[s.Node] = config
		b, ok := c.builds[s.Node]
		if !ok {
			b.configure = c.configure
		}
		b.configure(&config)
		b.lowest, b.highest = config.StateMachineVersionMin, config.StateMachineVersion
		c.builds[s.Node] = b
		c.started = append(c.started, b)
		if create := config.NewStateMachine; create != nil {
			config.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
				return c.watch(replica{s.Node, g}, create(g))
			}
		}
		return engine.Open(config)
	})
	if clock.Virtual() {
		c.nodes.Net.SetFault(transport.Fault{DelayMin: time.Millisecond, DelayMax: time.Millisecond})
	}
	t.Cleanup(func() {
		if !t.Failed() {
			c.Check()
			c.repeatCommands()
		}
	})
	c.awaitVersion()
	return c
}

// Node returns a running node.
func (c *Cluster) Node(id wire.NodeID) *engine.Node {
	c.t.Helper()
	n := c.nodes.Nodes[id]
	if n == nil {
		c.t.Fatalf("enginetest: node %d is not running", id)
	}
	return n
}

// Leader waits until a quorum confirms a leader of group 1, and returns its ID.
func (c *Cluster) Leader() wire.NodeID {
	c.t.Helper()
	return c.leader(1)
}

// Group waits until a quorum confirms a leader of group g, and returns the leader's replica.
func (c *Cluster) Group(g wire.GroupID) *engine.Group {
	c.t.Helper()
	return c.Node(c.leader(g)).Group(g)
}

// ping is a query that does not reach the state machine. A barrier would commit a store, and leave a crash nothing to
// lose.
const ping = "\x00enginetest ping"

func (c *Cluster) leader(g wire.GroupID) (leader wire.NodeID) {
	c.t.Helper()
	testcluster.Eventually(c.t, "a quorum confirms a leader", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		confirmed := make(chan wire.NodeID, len(c.nodes.Nodes))
		for id, n := range c.nodes.Nodes {
			go func() {
				if _, err := n.Group(g).Query(ctx, []byte(ping)); err != nil {
					id = 0
				}
				confirmed <- id
			}()
		}
		for range c.nodes.Nodes {
			if leader = <-confirmed; leader != 0 {
				return true
			}
		}
		return false
	})
	return leader
}

// Do executes a command in group 1 and returns its result.
func (c *Cluster) Do(cmd []byte) []byte {
	c.t.Helper()
	return c.call(1, "command", (*engine.Group).Do, cmd)
}

// Read returns the answer of group 1 to a linearizable query.
func (c *Cluster) Read(req []byte) []byte {
	c.t.Helper()
	return c.call(1, "query", (*engine.Group).Read, req)
}

func (c *Cluster) call(g wire.GroupID, what string, method func(*engine.Group, context.Context, []byte) ([]byte, error),
	arg []byte) []byte {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	result, err := method(c.Group(g), ctx, arg)
	if err != nil {
		c.t.Fatalf("enginetest: %s %.60q: %v", what, arg, err)
	}
	return result
}

// Partition separates the given nodes from the others. It replaces an earlier partition.
func (c *Cluster) Partition(ids ...wire.NodeID) {
	c.cutOff = slices.Clone(ids)
	others := slices.DeleteFunc(c.ids(), func(id wire.NodeID) bool { return slices.Contains(ids, id) })
	c.nodes.Net.Partition(ids, others)
}

// Heal ends the partition.
func (c *Cluster) Heal() { c.Partition() }

// Crash stops a node without a word to its peers, and discards its state machines. It keeps the node's files as they
// are, so it does not model a power loss.
func (c *Cluster) Crash(id wire.NodeID) {
	c.t.Helper()
	c.Node(id)
	c.nodes.Net.Isolate(id, true)
	for r, m := range c.machines {
		if r.node == id {
			m.crashed.Store(true)
		}
	}
	c.nodes.Stop(id)
	c.Partition(c.cutOff...)
}

// Restart starts a node on its directory, with new state machines. It first crashes the node if it is running.
func (c *Cluster) Restart(id wire.NodeID) {
	c.t.Helper()
	if _, ok := c.nodes.Members[id]; !ok {
		c.t.Fatalf("enginetest: there is no node %d", id)
	}
	if c.nodes.Nodes[id] != nil {
		c.Crash(id)
	}
	c.nodes.Start(id)
}

// AddNode starts an empty node with the next ID, and returns that ID once the node votes in every group. During a
// partition, it joins the nodes that Partition did not name.
func (c *Cluster) AddNode() wire.NodeID {
	c.t.Helper()
	id := slices.Max(c.ids()) + 1
	c.nodes.Members[id] = fmt.Sprint("node-", id)
	if _, err := c.nodes.Open(id, true, nil); err != nil {
		c.t.Fatalf("enginetest: start node %d: %v", id, err)
	}
	c.Partition(c.cutOff...)
	for _, g := range slices.Sorted(maps.Keys(c.logs)) {
		c.call(g, "add", func(g *engine.Group, ctx context.Context, addr []byte) ([]byte, error) {
			_, err := g.EnsureMembers(ctx, paxos.Change{Add: wire.Member{Node: id, Addr: string(addr)}})
			return nil, err
		}, []byte(c.nodes.Members[id]))
	}
	return id
}

func (c *Cluster) ids() []wire.NodeID { return slices.Sorted(maps.Keys(c.nodes.Members)) }
