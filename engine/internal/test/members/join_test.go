package members

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// newcomer returns the least Config with which a node joins a test cluster.
func newcomer(t *testing.T, id wire.NodeID, via ...string) engine.Config {
	return engine.Config{Node: id, Cluster: 77, Dir: t.TempDir(), Listener: testcluster.Listen(t), JoinVia: via,
		NewStateMachine: fake.NewTally, Logger: slog.New(slog.DiscardHandler), SegmentBytes: 1 << 20}
}

func openForTest(t *testing.T, c engine.Config) *engine.Node {
	t.Helper()
	n, err := engine.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// awaitReady waits until the result of Ready contains text, which is "<nil>" for a ready node.
func awaitReady(t *testing.T, n *engine.Node, text string) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("node %d: %v", rig.ID(n), n.Ready())
		}
	}()
	testcluster.Eventually(t, "Ready says "+text, func() bool { return strings.Contains(fmt.Sprint(n.Ready()), text) })
}

// closeForRestart closes n, which was opened with c, and returns a Config for the same address.
func closeForRestart(t *testing.T, n *engine.Node, c engine.Config) engine.Config {
	t.Helper()
	c.Listener, c.Listen = nil, n.Addr().String()
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestJoinVia grows a cluster of two groups with nodes that know one address and arrive in descending order. They must
// become members, restart without that address, and stay out once they are removed.
func TestJoinVia(t *testing.T) {
	c := rig.NewCluster(t, 1, true, func(c *engine.Config) { c.Groups = 2 })
	c.Propose("before")
	nodes, configs := map[wire.NodeID]*engine.Node{}, map[wire.NodeID]engine.Config{}
	join := func(id wire.NodeID, via net.Addr) {
		cfg := newcomer(t, id, via.String())
		cfg.Groups = 2
		cfg.JoinAsReplica = id == 2
		configs[id], nodes[id] = cfg, openForTest(t, cfg)
	}
	join(9, c.Nodes[1].Addr())
	join(5, nodes[9].Addr()) // which is not a member yet
	join(2, nodes[9].Addr())
	for id, n := range nodes {
		awaitReady(t, n, "<nil>")
		for _, g := range rig.Groups(n) {
			if m := rig.Stages(g).Loop.Members().Newest(); m.Has(id) == (id == 2) || m.HasReadReplica(id) != (id == 2) {
				t.Errorf("node %d is ready with the members %v", id, m)
			}
		}
	}

	cfg := closeForRestart(t, nodes[5], configs[5])
	cfg.JoinVia = nil
	nodes[5] = openForTest(t, cfg)
	awaitReady(t, nodes[5], "<nil>")
	if got, err := nodes[5].Group(1).Read(t.Context(), []byte("before")); string(got) != "1" {
		t.Errorf("after a restart: %q, %v", got, err)
	}

	wipe := func(id wire.NodeID) {
		cfg := closeForRestart(t, nodes[id], configs[id])
		if err := os.RemoveAll(cfg.Dir); err != nil {
			t.Fatal(err)
		}
		nodes[id] = openForTest(t, cfg)
	}
	wipe(2)
	awaitReady(t, nodes[2], "<nil>")
	for _, g := range []wire.GroupID{2, 1} {
		if _, err := nodes[9].Group(g).EnsureMembers(t.Context(), paxos.Change{Remove: 2}); err != nil {
			t.Fatal(err)
		}
	}
	wipe(2)
	testcluster.Eventually(t, "node 2 learns of its removal", func() bool { return nodes[2].Group(1).Status().Removed })

	wipe(5)
	awaitReady(t, nodes[5], "<nil>")
	if nodes[5].Group(1).Status().Incarnation == 0 {
		t.Error("node 5 votes again without a recovery")
	}
}

// TestJoinViaRebuild deletes a joined node's snapshots, which held the only list of its peers. JoinVia must then supply
// the peer to rebuild the state from.
func TestJoinViaRebuild(t *testing.T) {
	c := rig.NewCluster(t, 1, true, nil)
	cfg := newcomer(t, 2, c.Members[1])
	cfg.SnapshotBytes = 64 << 10
	cfg.RetainBytes = 1
	cfg.SegmentBytes = 64 << 10
	n := openForTest(t, cfg)
	awaitReady(t, n, "<nil>")
	segments, _ := filepath.Glob(cfg.Dir + "/wal/seg-*")
	testcluster.Eventually(t, "the log no longer has the change", func() bool {
		c.Propose(strings.Repeat("x", 16<<10))
		_, err := os.Stat(segments[len(segments)-1])
		return err != nil
	})
	cfg = closeForRestart(t, n, cfg)
	if err := os.RemoveAll(cfg.Dir + "/snap"); err != nil {
		t.Fatal(err)
	}
	cfg.RebuildStore = true
	awaitReady(t, openForTest(t, cfg), "<nil>")
}

// TestJoinViaMistakes checks that a node that cannot join says why, and leaves the members as they are.
func TestJoinViaMistakes(t *testing.T) {
	c := rig.NewCluster(t, 1, true, nil)
	c.Propose("before")
	for want, mistake := range map[string]func(*engine.Config){
		"node 1 is a member already": func(c *engine.Config) { c.Node = 1 },
		"node 2 has groups 3":        func(c *engine.Config) { c.Groups = 3 },
		"no member answers":          func(c *engine.Config) { c.Cluster++ },
		"is not a member either":     func(c *engine.Config) { c.JoinVia[0] = c.Listener.Addr().String() },
	} {
		cfg := newcomer(t, 2, c.Members[1])
		mistake(&cfg)
		n := openForTest(t, cfg)
		awaitReady(t, n, want)
		n.Close()
	}
	if m := c.Leader().Group(1).Members(); len(m) != 1 || m[0].Slot != 0 {
		t.Errorf("the members are %v", m)
	}
}

// TestJoinViaStaleAddress lists a node of another cluster with the same ID first. An emptied voter must return to its own
// cluster, and a new node must join neither.
func TestJoinViaStaleAddress(t *testing.T) {
	own := rig.NewCluster(t, 1, true, nil)
	own.Propose("own")
	first := newcomer(t, 1)
	first.Bootstrap = true
	first.Members = map[wire.NodeID]string{1: first.Listener.Addr().String()}
	other := openForTest(t, first)
	testcluster.Eventually(t, "the other cluster has a UUID", func() bool { return other.ClusterUUID() != "" })

	cfg := newcomer(t, 2, own.Members[1])
	n := openForTest(t, cfg)
	awaitReady(t, n, "<nil>")
	cfg = closeForRestart(t, n, cfg)
	cfg.Dir = t.TempDir()
	cfg.JoinVia = []string{first.Members[1], own.Members[1]}
	n = openForTest(t, cfg)
	awaitReady(t, n, "<nil>")
	if n.ClusterUUID() != own.Nodes[1].ClusterUUID() {
		t.Error("the emptied voter has joined the other cluster")
	}

	n, err := engine.Open(newcomer(t, 3, cfg.JoinVia...))
	if err == nil {
		n.Close()
	}
	if !strings.Contains(fmt.Sprint(err), "leads to different clusters") {
		t.Errorf("a new node opens with %v", err)
	}
}

// TestJoinViaTLS checks that a node's certificate lets it add itself, but make no other request of an administrator.
func TestJoinViaTLS(t *testing.T) {
	ca := rig.NewAuthority(t)
	secure := func(c *engine.Config) { c.TLS = ca.Holds(certs.Identity{Node: c.Node}, time.Hour) }
	c := rig.NewCluster(t, 1, true, secure)
	cfg := newcomer(t, 2, c.Members[1])
	secure(&cfg)
	conn, err := client.NodeConfig{Addr: c.Members[1], Cluster: 77, TLS: cfg.TLS, AsNode: true}.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, op := range []string{"members add 3=" + cfg.Listener.Addr().String(), "members remove 1", "members promote 2",
		"transfer 2"} {
		if _, err := conn.Admin(t.Context(), op); !errors.Is(err, client.ErrForbidden) {
			t.Errorf("%s: %v", op, err)
		}
	}
	awaitReady(t, openForTest(t, cfg), "<nil>")
}
