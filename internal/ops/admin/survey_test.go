package admin

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// TestFindReusedAddress checks that a dead member does not count as answering when another node has taken its address.
func TestFindReusedAddress(t *testing.T) {
	configs := []engine.Membership{{Members: map[wire.NodeID]string{3: "a:1", 4: "a:1"}}}
	m := newSurvey(Conns{{Addr: "a:1", Welcome: client.Welcome{Node: 4}, configs: configs}}, "").Members
	if len(m) != 2 || m[0].Err == nil || m[0].Why() != "node 4 answers at its address" || m[1].Err != nil {
		t.Errorf("%+v", m)
	}
}

// TestRule checks which cluster is the real one, and when a command may act on it. A wrong choice would change or back
// up a leftover cluster.
func TestRule(t *testing.T) {
	node := func(id wire.NodeID, uuid string) *Conn {
		return &Conn{Welcome: client.Welcome{Node: id, Founding: uuid}}
	}
	target := func(c *Conn) *Conn { c.Target = true; return c }
	leader := func(c *Conn) *Conn { c.Leader = c.Node; return c }
	for name, x := range map[string]struct {
		conns   Conns
		want    string
		certain bool
	}{
		"no UUID":           {Conns{target(node(1, "")), node(2, "")}, "", true},
		"a new node":        {Conns{target(node(4, "")), node(1, "a")}, "a", true},
		"a lone leader":     {Conns{leader(node(3, "b")), target(node(1, "a")), node(2, "a")}, "a", true},
		"a tie":             {Conns{target(node(1, "a")), target(leader(node(3, "b")))}, "b", false},
		"two addresses":     {Conns{target(node(3, "b")), target(node(3, "b")), node(1, "a")}, "b", false},
		"a stray leader":    {Conns{target(node(1, "b")), leader(node(3, "a"))}, "b", false},
		"the wrong targets": {Conns{target(node(3, "b")), node(1, "a"), node(2, "a")}, "a", false},
	} {
		if got := x.conns.Census().Largest(); got != x.want || x.conns.Census().Certain(got) != x.certain {
			t.Errorf("%s: %q, certain %v", name, got, x.conns.Census().Certain(got))
		}
	}
}

// listen returns n loopback listeners and their addresses.
func listen(t *testing.T, n int) (all []net.Listener, addrs []string) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		all, addrs = append(all, l), append(addrs, l.Addr().String())
	}
	return all, addrs
}

// start bootstraps a cluster with ID 7 whose members are the nodes first to last, and runs the first up of them. Node i
// listens on at[i-1]. start returns once they all have the cluster UUID.
func start(t *testing.T, at []net.Listener, first, last, up wire.NodeID) (nodes []*engine.Node) {
	members := map[wire.NodeID]string{}
	for id := first; id <= last; id++ {
		members[id] = at[id-1].Addr().String()
	}
	for id := first; id < first+up; id++ {
		n, err := engine.Open(engine.Config{Node: id, Cluster: 7, Members: members, Listener: at[id-1], Dir: t.TempDir(),
			Bootstrap: true, SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) engine.StateMachine {
				return &engine.Simple{Do: func([]byte) []byte { return nil }}
			}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		nodes = append(nodes, n)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range nodes {
		for n.ClusterUUID() == "" {
			if err := await.Sleep(ctx, pollEvery); err != nil {
				t.Fatal("no cluster UUID:", err)
			}
		}
	}
	return nodes
}

func surveyor(targets ...string) *Surveyor {
	return &Surveyor{Nodes: Nodes{Cluster: 7, Addrs: targets}}
}

// look takes a survey and searches for the leader. It fails the test unless both find the cluster with the given UUID.
func look(t *testing.T, v *Surveyor, uuid string) *Survey {
	t.Helper()
	s, err := v.Survey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.Conns.Close()
	c, err := v.FindLeader(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if s.UUID != uuid || c.Founding != uuid {
		t.Fatalf("the survey has found %s and the search %s, want %s", s.UUID, c.Founding, uuid)
	}
	return s
}

// TestLoneNode covers a member that has lost its data and bootstrapped on its own. It leads, and answers at the member's
// address. It must not count as the member, and a command must not move on to it when the real cluster fails.
func TestLoneNode(t *testing.T) {
	t.Parallel()
	at, addrs := listen(t, 3)
	nodes := start(t, at, 1, 3, 2)
	start(t, at, 3, 3, 1)
	v := surveyor(addrs[2], addrs[0])
	s := look(t, v, nodes[0].ClusterUUID())
	if leader, _ := s.Leader(); len(s.Members) != 3 || s.Members[2].Err != ErrForeign || leader == 3 {
		t.Errorf("leader %d of %+v", leader, s.Members)
	}

	nodes[1].Close()
	if _, err := surveyor(addrs...).FindLeader(t.Context(), 1); !errors.Is(err, ErrSeveralClusters) {
		t.Errorf("one node of each cluster: %v", err)
	}
	nodes[0].Close()
	if c, err := v.FindLeader(t.Context(), 1); err == nil {
		t.Errorf("the search has moved on to %v", c)
	}
	if points, err := v.ReadPoints(t.Context(), addrs, nil); err == nil {
		t.Errorf("%v has confirmed a slot", points[0].By)
	}
}

// TestStrayNode checks that a node of a larger cluster at a member's address does not lead the search to that cluster.
func TestStrayNode(t *testing.T) {
	t.Parallel()
	at, addrs := listen(t, 5)
	nodes := start(t, at, 1, 3, 2)
	start(t, at, 3, 5, 3)
	look(t, surveyor(addrs[0]), nodes[0].ClusterUUID())
}

// TestAgreedLeader checks that a deposed leader does not count while a majority is required.
func TestAgreedLeader(t *testing.T) {
	views := []view{{node: 1, leader: 1, role: roleLeader}, {node: 2, leader: 3}, {}}
	if majority, claim := agreedLeader(views, 2), agreedLeader(views, 1); majority != 0 || claim != 1 {
		t.Errorf("node %d with a majority, node %d by its own claim", majority, claim)
	}
	if views[1].leader = 1; agreedLeader(views, 2) != 1 {
		t.Error("a majority follows node 1, but it does not count")
	}
}
