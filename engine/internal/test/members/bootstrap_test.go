package members

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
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
