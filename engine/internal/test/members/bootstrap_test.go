package members

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestBootstrap checks that nodes without a start flag vote for nothing until one of them is asked to create the cluster,
// also in the settings in which a node needs no peer to vote.
func TestBootstrap(t *testing.T) {
	for name, x := range map[string]struct {
		size   int
		config func(*engine.Config)
	}{
		"three":        {3, func(*engine.Config) {}},
		"groups":       {3, func(c *engine.Config) { c.Groups = 4 }},
		"auxiliary":    {3, func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} }},
		"small quorum": {3, func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 1, Accept: 3} }},
		"fast":         {3, func(c *engine.Config) { c.Mode = paxos.ModeFast }},
		"alone":        {1, func(*engine.Config) {}},
		"alone, basic": {1, func(c *engine.Config) { c.Mode = paxos.ModeBasic }},
	} {
		t.Run(name, func(t *testing.T) {
			c := rig.NewCluster(t, x.size, true, func(c *engine.Config) {
				c.Bootstrap = false
				x.config(c)
			})
			first := c.Nodes[1]
			waits := func() bool {
				err := first.Ready()
				return err != nil && strings.Contains(err.Error(), "there is no cluster yet")
			}
			testcluster.Eventually(t, "the node waits for init", waits)
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			go first.Group(1).Read(ctx, nil)
			if _, err := first.Group(1).Do(ctx, []byte("early")); err == nil {
				t.Fatal("a command was executed before the cluster was created")
			}
			if err := first.Bootstrap(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("with a context that has ended: %v", err)
			}
			for id, n := range c.Nodes {
				if s := n.Group(1).Status(); s.Chosen != 0 || s.Promised != 0 || !waits() {
					t.Fatalf("node %d has promised %v and reached slot %d; node 1: %v", id, s.Promised, s.Chosen, first.Ready())
				}
			}

			ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := c.Nodes[wire.NodeID(x.size)].Bootstrap(ctx); err != nil {
				t.Fatal(err)
			}
			uuid := c.Nodes[wire.NodeID(x.size)].ClusterUUID()
			for id, n := range c.Nodes {
				testcluster.Eventually(t, "the node is ready", func() bool { return n.Ready() == nil })
				if err := n.Bootstrap(ctx); err != nil || n.ClusterUUID() != uuid {
					t.Errorf("again, on node %d: %v, and UUID %s after %s", id, err, n.ClusterUUID(), uuid)
				}
			}
		})
	}
}

// TestFirstNodeWithJoinVia checks that nodes which all have JoinVia form a cluster, and that the first creates no second one
// after it has lost its directory, even if it is asked to. It must not be fenced either, because it has created nothing.
func TestFirstNodeWithJoinVia(t *testing.T) {
	var via, dirs []string
	for range 3 {
		port, err := netutil.ReservePort()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(port.Release)
		via = append(via, port.Addr)
		dirs = append(dirs, t.TempDir())
	}
	nodes := make([]*engine.Node, 3)
	open := func(i int, changes ...func(*engine.Config)) {
		t.Helper()
		c := engine.Config{
			Node: wire.NodeID(i + 1), Cluster: 77, Dir: dirs[i], Listen: via[i], JoinVia: via, Unattended: i == 0, Bootstrap: i == 0,
			NewStateMachine: fake.NewTally, SegmentBytes: 1 << 20, Logger: testcluster.Logger(t),
		}
		for _, change := range changes {
			change(&c)
		}
		n, err := engine.Open(c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		nodes[i] = n
	}
	awaitCluster := func() {
		t.Helper()
		for _, n := range nodes {
			testcluster.Eventually(t, "the node is one of three voters", func() bool {
				configs := n.Group(1).Members()
				return n.Ready() == nil && len(configs) == 1 && len(configs[0].Members) == 3
			})
		}
	}
	for i := range nodes {
		open(i)
	}
	awaitCluster()
	uuid := nodes[0].ClusterUUID()
	awaitReason := func(text string) {
		t.Helper()
		testcluster.Eventually(t, "the first node says: "+text, func() bool {
			err := nodes[0].Ready()
			return err != nil && strings.Contains(err.Error(), text)
		})
	}
	refuses := func(text string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := nodes[0].Bootstrap(ctx); err == nil || !strings.Contains(err.Error(), text) || nodes[0].Err() != nil {
			t.Fatalf("Bootstrap: %v; the node: %v", err, nodes[0].Err())
		}
	}

	// As the only initial member, without a start flag, it hears of its cluster only by being dialed.
	nodes[0].Close()
	dirs[0] = t.TempDir()
	open(0, func(c *engine.Config) {
		c.Members = map[wire.NodeID]string{1: via[0]}
		c.JoinVia, c.Unattended, c.Bootstrap = nil, false, false
	})
	awaitReason("has dialed it")
	refuses("has dialed this node")

	for _, n := range nodes {
		n.Close()
	}
	dirs[0] = t.TempDir()
	open(0)
	nodes[0].Close()
	open(0) // the directory of a node that has only waited must not count as a cluster's
	awaitReason("does not answer")
	refuses("does not answer")
	open(1)
	open(2)
	testcluster.Eventually(t, "the first node stops", func() bool { return nodes[0].Err() != nil })
	if err := nodes[0].Close(); !strings.Contains(err.Error(), "open the node again") || nodes[0].ClusterUUID() != "" {
		t.Fatalf("%v, with UUID %q", err, nodes[0].ClusterUUID())
	}
	open(0)
	awaitCluster()
	if got := nodes[0].ClusterUUID(); got != uuid {
		t.Errorf("UUID %s, want %s", got, uuid)
	}
}
