package members

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestRiseWaitsForEveryGroup removes a node with an old build from group 1 first. If the version rose then, it would lock
// out a voter of group 2.
func TestRiseWaitsForEveryGroup(t *testing.T) {
	for name, tcp := range map[string]bool{"handshake": true, "no handshake": false} {
		t.Run(name, rig.VirtualUnless(tcp, func(t *testing.T) {
			b := newBuilds(t, 0)
			c := rig.NewCluster(t, 3, tcp, b.config(func(c *engine.Config) { c.Groups = 2 }))
			c.Commit("a")
			b.swap(c, 1, 1, 2)
			remove := func(g wire.GroupID) { // a leader refuses until it has heard from the restarted nodes
				testcluster.Eventually(t, "the removal of node 3", func() bool {
					_, err := c.Nodes[1].Group(g).EnsureMembers(t.Context(), paxos.Change{Remove: 3})
					return err == nil
				})
			}
			remove(1)
			time.Sleep(time.Second) // five chances to rise
			for id, n := range c.Nodes {
				if levels := rig.Parts(n).Admission.Levels(); levels.Version != 0 {
					t.Fatalf("node %d has risen to %+v while node 3 votes in group 2", id, levels)
				}
			}
			remove(2)
			c.Stop(3)
			awaitVersion(c, 1)
		}))
	}
}

// TestAdditionsReachGroup1First checks that another group refuses a role that a node lacks in group 1. It must not refuse
// it merely because its leader has yet to learn of the change in group 1.
func TestAdditionsReachGroup1First(t *testing.T) { synctest.Test(t, testAdditionsReachGroup1First) }

func testAdditionsReachGroup1First(t *testing.T) {
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) {
		cfg.Groups = 2
		cfg.Members = maps.Clone(cfg.Members)
		cfg.Members[cfg.Node] = fmt.Sprint("node-", cfg.Node)
		cfg.Join = cfg.Node == 4
	})
	for _, n := range c.Nodes {
		testcluster.Eventually(t, "a ready node", func() bool { return n.Ready() == nil })
	}
	_, err := c.Open(4, true, nil)
	c.Must(err)
	refused := func(ch paxos.Change, why string) {
		t.Helper()
		_, err := c.Nodes[1].Group(2).EnsureMembers(t.Context(), ch)
		if !errors.Is(err, engine.ErrMembers) || errors.Is(err, engine.ErrUnknown) || !strings.Contains(err.Error(), why) {
			t.Fatalf("%+v: %v", ch, err)
		}
	}
	voter := paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}}
	replica := paxos.Change{Add: voter.Add, ReadReplica: true}
	refused(voter, "not a member of group 1")
	refused(replica, "not a member of group 1")
	ensure(c, 1, 1, replica)
	refused(voter, "only a read replica in group 1")
	ensure(c, 1, 2, replica)
	refused(paxos.Change{Promote: 4}, "only a read replica in group 1")
	ensure(c, 1, 1, paxos.Change{Remove: 4})
	refused(paxos.Change{Promote: 4}, "group 1 has removed node 4")
}

// TestJoinerLosesDirectoryHalfway empties a node that two of four groups have added. It must recover its votes in those
// two, and join the others.
func TestJoinerLosesDirectoryHalfway(t *testing.T) {
	const groups = 4
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Groups = groups })
	c.Propose("a")
	c.AwaitUUID()
	cfg := newcomer(t, 4)
	cfg.Groups = groups
	cfg.Join = true
	cfg.Bootstrap = true
	self := wire.Member{Node: 4, Addr: cfg.Listener.Addr().String()}
	cfg.Members = map[wire.NodeID]string{1: c.Members[1], 4: self.Addr}
	n := openForTest(t, cfg) // without JoinVia, so that the join stops where the test wants
	ensure(c, 1, 1, paxos.Change{Add: self})
	ensure(c, 1, 2, paxos.Change{Add: self})
	closeForRestart(t, n, cfg)

	cfg = newcomer(t, 4, c.Members[1])
	cfg.Groups = groups
	c.Must(cfg.Listener.Close())
	cfg.Listener = nil
	cfg.Listen = self.Addr
	n = openForTest(t, cfg)
	awaitReady(t, n, "<nil>")
	for i, g := range rig.Groups(n) {
		if !rig.Stages(g).Loop.Members().Newest().Has(4) {
			t.Errorf("group %d has the members %v", i+1, g.Members())
		}
		if i < 2 && g.Status().Incarnation == 0 {
			t.Errorf("the node votes again in group %d without a recovery", i+1)
		}
	}
}
