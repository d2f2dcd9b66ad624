package members

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// misdialing returns a cluster that node 1 leads, and in which node 3 dials node 4 at a wrong address.
func misdialing(t *testing.T) *rig.Cluster {
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) {
		c.Prefer = 1
		c.ElectionTicks = 250 // on a busy machine, a change's no-ops can delay a heartbeat by more than the usual 80 ms
		c.KeepSlowLeader = true
		if c.Node == 3 {
			c.PeerAddrs = map[wire.NodeID]string{4: c.Members[2]}
		}
	})
	testcluster.Eventually(t, "node 1 leads", func() bool { return c.Leader() == c.Nodes[1] })
	c.Propose("before")
	return c
}

// TestNewVoterMustBeReached checks that neither an addition nor a promotion gives a vote to a node whose link with a
// follower is broken in one direction, unless that follower is down.
func TestNewVoterMustBeReached(t *testing.T) {
	c := misdialing(t)
	start := func(id wire.NodeID, addrs map[wire.NodeID]string) wire.Member {
		cfg := newcomer(t, id)
		cfg.Join = true
		cfg.Unattended = true
		cfg.PeerAddrs = addrs
		return wire.Member{Node: id, Addr: openForTest(t, cfg).Addr().String()}
	}
	change := func(ch paxos.Change, want string) {
		t.Helper()
		_, err := c.Nodes[2].Group(1).EnsureMembers(t.Context(), ch)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("%+v: %v, want %s", ch, err, want)
		}
	}
	change(paxos.Change{Add: start(5, map[wire.NodeID]string{2: c.Members[3]})}, "node 5 cannot reach node 2")
	four := start(4, nil)
	change(paxos.Change{Add: four}, "node 3 cannot reach node 4")
	change(paxos.Change{Add: four, ReadReplica: true}, "<nil>")
	change(paxos.Change{Promote: 4}, "node 3 cannot reach node 4")
	c.Nodes[3].Close()
	change(paxos.Change{Promote: 4}, "<nil>")
}

// TestCancelJoin checks that every member reports a node that cannot join, and that its removal keeps it out even after the
// obstacle has gone. A removal must also end an addition that is in progress.
func TestCancelJoin(t *testing.T) {
	c := misdialing(t)
	cfg := newcomer(t, 4, c.Members[2])
	n := openForTest(t, cfg)
	for _, member := range c.Nodes {
		testcluster.Eventually(t, "a member names node 4", func() bool {
			return strings.Contains(fmt.Sprint(rig.Parts(member).Sponsor.List()), "node 3 cannot reach node 4")
		})
	}
	g := c.Nodes[1].Group(1)
	remove := func(id wire.NodeID) {
		t.Helper()
		if _, err := g.EnsureMembers(t.Context(), paxos.Change{Remove: id}); err != nil {
			t.Fatal(err)
		}
		if left := rig.Parts(c.Nodes[1]).Sponsor.List(); left != nil {
			t.Errorf("still joining: %v", left)
		}
	}
	remove(4)
	c.Nodes[3].Close()
	cfg = closeForRestart(t, n, cfg)
	cfg.Dir = t.TempDir()
	n = openForTest(t, cfg)
	testcluster.Eventually(t, "node 4 learns of its removal", func() bool { return n.Group(1).Status().Removed })
	if err := n.Ready(); !strings.Contains(fmt.Sprint(err), "removed") {
		t.Errorf("Ready of the removed node returns %v", err)
	}

	added := make(chan error)
	silent := testcluster.Listen(t).Addr().String()
	go func() {
		_, err := g.AddVoter(t.Context(), 5, silent)
		added <- err
	}()
	testcluster.Eventually(t, "the leader adds node 5", func() bool { return rig.Parts(c.Nodes[1]).Sponsor.List() != nil })
	remove(5)
	if err := <-added; !errors.Is(err, engine.ErrMembers) || !strings.Contains(err.Error(), "cancelled") {
		t.Errorf("the addition returns %v", err)
	}
}

// TestInitialMembersTakeJoinVia restarts a whole cluster with JoinVia instead of Members, so that no node can ask another
// for the addresses. One node then loses its directory, although no log entry lists the members.
func TestInitialMembersTakeJoinVia(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	c.Propose("before")
	configs := map[wire.NodeID]engine.Config{}
	for _, n := range c.Nodes {
		testcluster.Eventually(t, "the UUID is confirmed", func() bool {
			_, confirmed := rig.Parts(n).Admission.UUID()
			return confirmed
		})
	}
	for id, n := range c.Nodes {
		cfg := newcomer(t, id, c.Members[1], c.Members[2])
		cfg.Dir = rig.ConfigOf(n).Dir
		configs[id] = closeForRestart(t, n, cfg)
	}
	nodes := map[wire.NodeID]*engine.Node{}
	for id, cfg := range configs {
		nodes[id] = openForTest(t, cfg)
	}
	for _, n := range nodes {
		awaitReady(t, n, "<nil>")
	}
	if err := errors.Join(nodes[1].Close(), os.RemoveAll(configs[1].Dir)); err != nil {
		t.Fatal(err)
	}
	n := openForTest(t, configs[1])
	awaitReady(t, n, "<nil>")
	if n.Group(1).Status().Incarnation == 0 {
		t.Error("node 1 votes again without a recovery")
	}

	// Node 3 loses only its log, and starts before its peers.
	c.Must(errors.Join(n.Close(), nodes[2].Close(), nodes[3].Close(), os.RemoveAll(configs[3].Dir+"/wal")))
	for _, id := range []wire.NodeID{3, 2, 1} {
		nodes[id] = openForTest(t, configs[id])
	}
	awaitReady(t, nodes[3], "<nil>")

	// After a membership change, it recovers as a joining node. Its original Config must still work.
	awaitReady(t, openForTest(t, newcomer(t, 4, c.Members[1])), "<nil>")
	cfg := configs[3]
	c.Must(errors.Join(nodes[3].Close(), os.RemoveAll(cfg.Dir)))
	n = openForTest(t, cfg)
	awaitReady(t, n, "<nil>")
	c.Must(n.Close())
	cfg.JoinVia = nil
	cfg.Members = c.Members
	awaitReady(t, openForTest(t, cfg), "<nil>")
}

// TestJoinViaWithAnotherClustersData checks that a node that was bootstrapped alone by mistake does not seem to have joined.
func TestJoinViaWithAnotherClustersData(t *testing.T) {
	own, other := rig.NewCluster(t, 1, true, nil), rig.NewCluster(t, 1, true, nil)
	testcluster.Eventually(t, "both have UUIDs", func() bool {
		return own.Leader().ClusterUUID() != "" && other.Leader().ClusterUUID() != ""
	})
	cfg := closeForRestart(t, own.Nodes[1], newcomer(t, 1, other.Members[1]))
	cfg.Dir = rig.ConfigOf(own.Nodes[1]).Dir
	if _, err := engine.Open(cfg); !strings.Contains(fmt.Sprint(err), "leads to another cluster") {
		t.Fatal(err)
	}
}
