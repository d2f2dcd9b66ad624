// Package rig starts whole clusters for the tests in the folders beside it, and has the steps that several of them share.
//
// Each cluster checks that it has released its buffers, which are counted for the whole process. The tests of one folder
// therefore run one after another, and the folders run side by side.
package rig

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// Virtual returns a subtest that runs in virtual time.
func Virtual(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { synctest.Test(t, test) }
}

// VirtualUnless is like Virtual, but keeps the real clock for a test over TCP.
func VirtualUnless(tcp bool, test func(*testing.T)) func(*testing.T) {
	if tcp {
		return test
	}
	return Virtual(test)
}

// Cluster is a test cluster of Nodes.
type Cluster struct {
	*testcluster.Cluster[*engine.Node]
	Config func(*engine.Config) // adjusts each node's Config; may be nil
	Logger *slog.Logger
	Moved  wire.NodeID // the last node to change its address; its pre-votes get no answer until the others know it
}

// NewCluster starts a cluster of size nodes. If config is not nil, it is applied to a node's Config before every start.
//
// Without TCP, call it inside synctest.Test, so that a busy machine cannot cause an election or a timeout. Virtual time
// stops while any goroutine computes, waits for a mutex or does I/O.
func NewCluster(t testing.TB, size int, tcp bool, config func(*engine.Config)) *Cluster {
	t.Helper()
	c := &Cluster{Config: config, Logger: testcluster.Logger(t)}
	testcluster.CheckReleased(t)
	c.Cluster = testcluster.New(t, size, tcp, c.OpenNode)
	return c
}

// OpenNode opens a node with the settings of the cluster, without adding it to Nodes.
func (c *Cluster) OpenNode(s testcluster.NodeConfig) (*engine.Node, error) {
	cfg := engine.Config{
		Node: s.Node, Cluster: 77, Members: s.Members, Dir: s.Dir, Bootstrap: s.Bootstrap,
		NewStateMachine: fake.NewTally, Logger: c.Logger, Listener: s.Listener, Transport: s.Transport,
		SegmentBytes: 1 << 20,
		Tick:         4 * time.Millisecond, ElectionTicks: 20, Seed: uint64(s.Node),
	}
	if c.Config != nil {
		c.Config(&cfg)
	}
	if cfg.FS == nil { // on a real disk, tolerate slow syncs so that the leader does not step down
		*Settings(&cfg).StallTicks = 1000
	}
	return engine.Open(cfg)
}

// Trimmed writes until every running node has trimmed its log past the given slot. A peer that needs that slot can then
// catch up only from a snapshot.
//
// Waiting is not enough: a node keeps its log for a peer that has fetched from it recently, and does not try to trim it
// again before its next snapshot or commit.
func (c *Cluster) Trimmed(at wire.Slot) {
	c.T.Helper()
	testcluster.Eventually(c.T, "the logs are trimmed", func() bool {
		for _, n := range c.Nodes {
			if n.Group(1).Status().Trimmed <= at {
				c.Propose(strings.Repeat("t", 1<<10))
				return false
			}
		}
		return true
	})
	for _, n := range c.Nodes {
		Parts(n).Links.Discard() // the queue for a node that has only just stopped may still hold the slots
	}
}

// Leader waits until a node leads group 1 and no other node is campaigning with a higher ballot, and returns that node.
// Over TCP it also waits for pre-votes to end, because a node whose connections came up late may still win its own.
func (c *Cluster) Leader() *engine.Node { return c.LeaderOf(1) }

func (c *Cluster) LeaderOf(g wire.GroupID) (leader *engine.Node) {
	c.T.Helper()
	testcluster.Eventually(c.T, "a leader", func() bool {
		leader = nil
		var ballot, rival wire.Ballot
		for _, n := range c.Nodes {
			switch s := n.Group(g).Status(); {
			case s.Role == "leader" && s.Ballot > ballot:
				leader, ballot = n, s.Ballot
			case s.Role == "preparing":
				rival = max(rival, s.Ballot)
			case s.Role == "probing" && c.Net == nil && ID(n) != c.Moved:
				return false
			}
		}
		return ballot > rival
	})
	return leader
}

// Followers returns the running nodes other than n.
func (c *Cluster) Followers(n *engine.Node) (f []*engine.Node) {
	for id := range c.Members {
		if m := c.Nodes[id]; m != nil && m != n {
			f = append(f, m)
		}
	}
	return f
}

// Propose retries cmd on the current leader until it succeeds. The command may be executed more than once.
func (c *Cluster) Propose(cmd string) string {
	c.T.Helper()
	var result []byte
	testcluster.Eventually(c.T, "proposing "+cmd, func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		var err error
		result, err = c.Leader().Group(1).Propose(ctx, []byte(cmd))
		return err == nil
	})
	return string(result)
}

// DoInEveryGroup executes cmd once in each group, through the given node.
func (c *Cluster) DoInEveryGroup(id wire.NodeID, cmd string) {
	c.T.Helper()
	for _, g := range Groups(c.Nodes[id]) {
		_, err := g.Do(c.T.Context(), []byte(cmd))
		c.Must(err)
	}
}

// Equal waits until all running replicas of a group have the same state at the same slot, and returns it.
func (c *Cluster) Equal(g wire.GroupID) (s engine.Status) {
	c.T.Helper()
	testcluster.Eventually(c.T, "equal replicas", func() bool {
		first := true
		for _, n := range c.Nodes {
			st := n.Group(g).Status()
			if first {
				s, first = st, false
			}
			if st.Applied != s.Applied || st.StateHash != s.StateHash || st.Commands != s.Commands ||
				st.Sessions != s.Sessions {
				return false
			}
		}
		return true
	})
	return s
}

// Halt stops a node and returns the settings with which to start it again.
func (c *Cluster) Halt(id wire.NodeID) engine.Config {
	cfg := *ConfigOf(c.Nodes[id])
	c.Stop(id)
	cfg.Listener, cfg.Bootstrap, cfg.Rejoin = nil, false, false
	return cfg
}

func (c *Cluster) DirOf(id wire.NodeID) string { return filepath.Join(c.Dir, fmt.Sprint(id)) }

func (c *Cluster) StopAll() {
	for id := range c.Nodes {
		c.Stop(id)
	}
}

func (c *Cluster) StartAll() {
	c.T.Helper()
	for id := range c.Members {
		c.Start(id)
	}
}

func (c *Cluster) Must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}
