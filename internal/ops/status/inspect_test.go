package status

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// healthyAnswers builds the answers that the nodes of a healthy cluster would give, lets the function change modify
// them, and returns the resulting diagnosis.
func healthyAnswers(size int, change func(m []admin.Replica, n []*inspected, in *inspection)) *Status {
	found, in := &admin.Found{Groups: 1}, &inspection{uuid: "aa", nodes: map[string]*inspected{}, states: make([]adminapi.Comparison, 1)}
	addr := func(id wire.NodeID) string { return fmt.Sprintf("n%d:7001", id) }
	var nodes []*inspected
	for id := wire.NodeID(1); int(id) <= size; id++ {
		found.Members = append(found.Members, admin.Replica{Node: id, Addr: addr(id), Status: engine.Status{
			Node: id, Role: "follower", Leader: 1, Ballot: wire.NewBallot(4, 1), Mode: "multi", Heard: 9, Applied: 9}})
		n := &inspected{Conn: &admin.Conn{Welcome: client.Welcome{Node: id, Leader: 1, Founding: "aa"}},
			report: &adminapi.Report{Run: uint64(id), Groups: []adminapi.Group{{Samples: []adminapi.Sample{{Slot: 9, Hash: 1}}}}}}
		for peer := wire.NodeID(1); int(peer) <= size; peer++ {
			if peer != id {
				n.report.Links = append(n.report.Links, adminapi.Link{Peer: peer, Addr: addr(peer), Inbound: true})
			}
		}
		nodes, in.nodes[addr(id)] = append(nodes, n), n
	}
	found.Members[0].Status.Role = "leader"
	change(found.Members, nodes, in)
	for i, n := range nodes {
		if m := &found.Members[i]; n.Foreign(in.uuid) { // as in a survey
			n.Status, m.Status, m.Err = m.Status, engine.Status{}, admin.ErrForeign
		} else if n.report != nil {
			in.states[0].Add(n.Node, n.report.Groups[0].Samples)
		}
	}
	return diagnose(found, in, 7, "")
}

// TestStatusBlamesOddNode covers nodes that reject each other because their settings differ. The status command must
// advise repairing the misconfigured node, and must never blame the only node that has data.
func TestStatusBlamesOddNode(t *testing.T) {
	type (
		members = []admin.Replica
		nodes   = []*inspected
	)
	// differs makes n[0] and each of the other nodes report that they reject each other for different settings.
	differs := func(origin, others string, n ...*inspected) {
		set := func(from, to *inspected, origin string) {
			i := slices.IndexFunc(from.report.Links, func(l adminapi.Link) bool { return l.Peer == to.Node })
			from.report.Links[i] = adminapi.Link{Peer: to.Node, Error: "no", Reason: "wrong_settings", Origin: origin}
		}
		for _, other := range n[1:] {
			set(n[0], other, origin)
			set(other, n[0], others)
		}
	}
	leaderless := func(m members, applied ...wire.Slot) {
		for i := range m {
			m[i].Status.Role, m[i].Status.Leader, m[i].Status.Applied = "follower", 0, applied[i]
		}
	}
	for _, x := range []struct {
		want   string
		blamed []wire.NodeID // the nodes named by the findings whose text contains want
		change func(members, nodes)
	}{
		{"whose setting differs", []wire.NodeID{1, 1}, func(m members, n nodes) {
			leaderless(m, 0, 0, 0)
			differs("", "", n...)
		}},
		{"whose setting differs", []wire.NodeID{0, 0}, func(m members, n nodes) { // only node 1 has data
			leaderless(m, 9, 0, 0)
			differs("", "", n...)
		}},
		{"same backup as on node", []wire.NodeID{3, 3}, func(m members, n nodes) {
			leaderless(m, 9, 9, 0)
			differs("none", "aa", n[2], n[0], n[1])
		}},
		{"same backup as on node 1", []wire.NodeID{2, 3}, func(m members, n nodes) {
			leaderless(m, 9, 0, 0)
			differs("aa", "none", n...)
		}},
		{"same backup as on node", []wire.NodeID{1, 1}, func(m members, n nodes) {
			leaderless(m, 12, 9, 9)
			differs("bb", "aa", n...)
		}},
		{"To keep the cluster's data", []wire.NodeID{3, 3}, func(m members, n nodes) {
			m[2].Status.Leader = 0
			differs("aa", "none", n[2], n[0], n[1])
		}},
		{"correct --peers or --peer-addrs on node 1", []wire.NodeID{1}, func(_ members, n nodes) {
			n[0].report.Links[1] = adminapi.Link{Peer: 3, Error: "no", Addr: "wrong:1"} // so node 1 cannot recover
			n[2].report.Links[0] = adminapi.Link{Peer: 1, Error: "no", Reason: "forgotten_votes"}
		}},
		{"node 2 runs the older build: upgrade", []wire.NodeID{2}, func(m members, n nodes) {
			m[0].Status.StateMachineVersionSupported = 1
			n[0].report.Links[0] = adminapi.Link{Peer: 2, Error: "no", Reason: "wrong_version"}
			n[1].report.Links[0] = adminapi.Link{Peer: 1, Error: "no", Reason: "wrong_version"}
		}},
		{"held below level 6", []wire.NodeID{2}, func(m members, n nodes) {
			for i, supported := range []int{feature.Highest, feature.Lowest} {
				m[i].Status.Level = feature.Lowest - 1
				m[i].Status.LevelSupported = supported
				n[i].report.Links[0] = adminapi.Link{Peer: wire.NodeID(2 - i), Error: "no", Reason: "wrong_version"}
			}
		}},
		{"members remove 3", []wire.NodeID{3}, func(_ members, n nodes) {
			n[0].report.Changed = true
			n[0].report.NeedsAll = true
			n[2].report.Waits = "why"
			n[0].report.Links[1] = adminapi.Link{Peer: 3, Error: "no", Reason: "forgotten_votes"}
		}},
	} {
		s := healthyAnswers(3, func(m members, n nodes, _ *inspection) { x.change(m, n) })
		var blamed []wire.NodeID
		for _, f := range s.Attention {
			if strings.Contains(f.Do, x.want) {
				blamed = append(blamed, f.Node)
			}
		}
		if !slices.Equal(blamed, x.blamed) {
			t.Errorf("want %q for nodes %v, got it for %v:\n%s", x.want, x.blamed, blamed, s.Text())
		}
	}
}

// TestStatusMayStopOne checks that the status command says "one node may be stopped" only if no node reports a problem
// that makes it unsafe. It also checks that the advice fits the cluster.
func TestStatusMayStopOne(t *testing.T) {
	type (
		members = []admin.Replica
		nodes   = []*inspected
	)
	sample := func(n *inspected) *adminapi.Sample { return &n.report.Groups[0].Samples[0] }
	for _, x := range []struct {
		size        int
		state, want string
		change      func(members, nodes, *inspection)
	}{
		{3, StateOK, "and any one node may be stopped", func(members, nodes, *inspection) {}},
		{1, StateOK, "no failure is tolerated", func(members, nodes, *inspection) {}},
		{2, StateOK, "no failure is tolerated", func(members, nodes, *inspection) {}},
		{3, StateAttention, "a quorum needs all 3 members", func(m members, _ nodes, _ *inspection) { m[0].Status.Needed = 3 }},
		{3, StateAttention, "the node whose setting differs", func(m members, n nodes, _ *inspection) {
			m[2].Status.Needed, n[2].report.Links[0] = 3, adminapi.Link{Peer: 1, Error: "no", Reason: "wrong_settings"}
		}},
		{3, StateAttention, "x:1 may belong to another cluster", func(_ members, _ nodes, in *inspection) {
			in.nodes["x:1"] = &inspected{Conn: &admin.Conn{}, err: transport.ErrNoTLS}
		}},
		{5, StateOK, "any one node may", func(m members, _ nodes, _ *inspection) { m[0].Status.Needed = 4 }},
		{3, StateAttention, "node 3 dials node 2 at n9:1, but node 2 answers this machine at n2:7001", func(_ members, n nodes, _ *inspection) {
			n[2].report.Links[1] = adminapi.Link{Peer: 2, Addr: "n9:1", Error: "refused"}
			n[1].report.Links[1] = adminapi.Link{Peer: 3, Addr: "n3:7001", Error: "twin", Reason: "twin"}
		}},
		{3, StateAttention, "node 2 cannot reach node 3: it does not know", func(_ members, n nodes, _ *inspection) {
			n[1].report.Links = n[1].report.Links[:1]
		}},
		{3, StateAttention, "node 3 cannot reach node 2: the receiving node gets no data", func(_ members, n nodes, _ *inspection) {
			n[1].report.Links[1].Inbound = false
		}},
		{3, StateAttention, "node 2 runs the older build: upgrade", func(m members, _ nodes, _ *inspection) {
			m[1].Err = admin.ErrOldRelease
		}},
		{3, StateAttention, "node 2 could not be checked", func(_ members, n nodes, _ *inspection) {
			n[1].report, n[1].err = nil, errors.New("no")
		}},
		{3, StateAttention, "node 2 is not ready: why", func(_ members, n nodes, _ *inspection) { n[1].report.NotReady = "why" }},
		{3, StateAttention, "from Apply in group 2", func(_ members, n nodes, _ *inspection) {
			n[1].report.Groups = append(n[1].report.Groups, adminapi.Group{Busy: "Apply"})
		}},
		{3, StateAttention, "in the middle of a membership change", func(_ members, n nodes, _ *inspection) {
			n[0].report.Groups[0].Changing = true
		}},
		{3, StateAttention, "node 3 has not learned the latest membership", func(_ members, n nodes, _ *inspection) {
			n[0].report.Groups[0].Members, n[1].report.Groups[0].Members = 5, 5
		}},
		{3, StateAttention, "node 1: stop it, move its data directory aside, and start it again",
			func(_ members, n nodes, _ *inspection) { sample(n[0]).Hash = 2 }},
		{3, StateAttention, "members remove 2", func(_ members, n nodes, _ *inspection) {
			sample(n[1]).Hash = 2
			n[0].report.Changed = true
			n[0].report.NeedsAll = true
		}},
		{2, StateAttention, "No majority agrees", func(_ members, n nodes, _ *inspection) { sample(n[1]).Hash = 2 }},
		{2, StateAttention, "is right. Then stop all nodes", func(_ members, n nodes, _ *inspection) { sample(n[1]).Hash = 2 }},
		{5, StateAttention, "paxbench transfer --to 3 ", func(_ members, n nodes, _ *inspection) {
			sample(n[0]).Hash, sample(n[1]).Hash = 2, 2
		}},
		{3, StateAttention, "node 2 has not reached the same slot", func(_ members, n nodes, _ *inspection) { sample(n[1]).Slot = 8 }},
		{3, StateOK, "delete state/1/*.lost state/2/*.lost", func(_ members, n nodes, _ *inspection) {
			n[1].report.Repairs = []adminapi.Repair{{What: "x", Files: "state/1/*.lost"}, {What: "x", Files: "state/2/*.lost"}}
		}},
		{3, StateOK, "reports no hash", func(_ members, n nodes, _ *inspection) { n[1].report.Groups[0].Samples = nil }},
		{3, StateAttention, "its cluster UUID is bb, not aa", func(_ members, n nodes, _ *inspection) { n[2].Founding = "bb" }},
		{3, StateAttention, "x:1 belongs to another cluster", func(_ members, _ nodes, in *inspection) {
			in.nodes["x:1"] = &inspected{Conn: &admin.Conn{}, err: &transport.DeniedError{Reason: transport.RejectCluster}}
		}},
		{3, StateAttention, "its node 4 has dialed", func(_ members, n nodes, _ *inspection) {
			n[1].report.Dialer = &adminapi.Dialer{Node: 4, UUID: "bb"}
		}},
		{3, StateOK, "lacks the address of node 3.", func(_ members, n nodes, _ *inspection) {
			n[0].report.Start.AloneVia = []string{"n1:7001", "n2:7001"}
		}},
		{3, StateAttention, "empty; it has yet to learn the present members", func(m members, n nodes, _ *inspection) {
			n[0].report.Groups[0].Members, n[1].report.Groups[0].Members = 5, 5
			m[0].Status.Needed = 2
			m[2].Status.Needed = 1
			m[2].Status.Suspect = "empty"
			n[2].report.Links = nil
			n[2].report.Groups[0].Changing = true
		}},
		{2, StateNoWrites, "no leader; no member answers;", func(m members, n nodes, _ *inspection) {
			for i := range m {
				m[i].Status = engine.Status{Role: "follower"}
				n[i].report.NoMembers = true
				n[i].report.Links = nil
			}
		}},
		{3, StateAttention, "two processes run as node 2", func(_ members, n nodes, in *inspection) {
			in.nodes["x:1"] = &inspected{Conn: n[1].Conn, report: &adminapi.Report{Run: 99}}
		}},
		{3, StateOK, "any one node may", func(_ members, n nodes, in *inspection) { in.nodes["alias:7001"] = n[1] }},
	} {
		s := healthyAnswers(x.size, x.change)
		if s.State != x.state || !strings.Contains(s.Text(), x.want) || len(s.Attention) > 1 ||
			s.MayStopOne != (x.state == StateOK && x.size > 2) {
			t.Errorf("want %s and %q:\n%s", x.state, x.want, s.Text())
		}
	}
}

// TestStatusIgnoresOutdatedLeader covers a recovering node that still names a leader that has stepped down. The status
// command must not conclude from this that the cluster accepts writes.
func TestStatusIgnoresOutdatedLeader(t *testing.T) {
	s := healthyAnswers(2, func(m []admin.Replica, _ []*inspected, _ *inspection) {
		m[0].Status.Role, m[0].Status.Leader, m[1].Status.Suspect = "probing", 0, "its data directory is empty"
	})
	if s.State != StateNoWrites {
		t.Error(s.Text())
	}
}

// counter is a state machine that counts commands. newCounter(true) returns one that diverges from the others, because
// it does not count the command "new".
type counter struct {
	engine.Simple
	n uint64
}

func newCounter(skips bool) *counter {
	c := &counter{}
	c.Do = func(cmd []byte) []byte {
		if !skips || string(cmd) != "new" {
			c.n++
		}
		return nil
	}
	return c
}

func (c *counter) StateHash() uint64 { return c.n }

// embeddedCluster starts three nodes in this process. It returns them, and the address of one.
func embeddedCluster(t *testing.T, change func(*engine.Config)) ([]*engine.Node, admin.Nodes) {
	members, listeners := map[wire.NodeID]string{}, map[wire.NodeID]net.Listener{}
	for id := range wire.NodeID(3) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		members[id+1], listeners[id+1] = l.Addr().String(), l
	}
	var nodes []*engine.Node
	for id := range wire.NodeID(3) {
		c := engine.Config{Node: id + 1, Cluster: 7, Members: members, Listener: listeners[id+1], Dir: t.TempDir(),
			Bootstrap: true, SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return newCounter(false) }}
		change(&c)
		n, err := engine.Open(c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		nodes = append(nodes, n)
	}
	return nodes, admin.Nodes{Cluster: 7, Addrs: []string{members[1]}}
}

// pollUntil polls until the output of status contains want. It fails the test after a minute.
func pollUntil(t *testing.T, c admin.Nodes, want string) *Status {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		s, err := Cluster(t.Context(), c, "")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(s.Text(), want) {
			return s
		}
		if time.Now().After(deadline) {
			t.Fatalf("after a minute, no %q in\n%s", want, s.Text())
		}
	}
}

// An operator must see which node keeps the cluster at its version, and that is no reason for attention.
func TestStatusShowsVersions(t *testing.T) {
	t.Parallel()
	s := healthyAnswers(3, func(m []admin.Replica, _ []*inspected, _ *inspection) {
		for i := range m {
			st := &m[i].Status
			st.Level, st.LevelSupported, st.StateMachineVersion, st.StateMachineVersionSupported = 1, 2, 3, 4
			st.HoldUpgrade = i == 1
		}
	})
	const line = "level 1 (supports 2), state machine version 3 (supports 4)"
	if want := "\n\n  node 1, 3: " + line + "\n  node 2: " + line + ", holds the upgrade back\n"; s.State != StateOK ||
		!strings.HasSuffix(s.Text(), want) {
		t.Error(s.Text())
	}
}

const mayStopOne = "any one node may be stopped"

// TestStatusSeesFollowersApart checks that the status command reports a broken link between two followers, although the
// cluster does not need that link until the leader stops.
func TestStatusSeesFollowersApart(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	nowhere := l.Addr().String()
	_, c := embeddedCluster(t, func(c *engine.Config) {
		if c.Groups = 3; c.Node == 3 {
			c.PeerAddrs = map[wire.NodeID]string{2: nowhere}
		}
	})
	if s := pollUntil(t, c, "node 3 dials node 2 at "+nowhere); s.State == StateOK || s.MayStopOne {
		t.Error(s.Text())
	}
}

// TestStatusComparesStatesUnderLoad checks that the status command compares the replicas' states in group 2 while that
// group is taking writes. It must report no problem while the states are equal, and must name the node that diverges.
func TestStatusComparesStatesUnderLoad(t *testing.T) {
	t.Parallel()
	nodes, c := embeddedCluster(t, func(c *engine.Config) {
		c.Groups = 2
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return newCounter(c.Node == 3) }
	})
	propose := func(ctx context.Context, cmd string) {
		for i := 0; ctx.Err() == nil; i++ {
			if _, err := nodes[i%3].Group(2).Propose(ctx, []byte(cmd)); err == nil {
				return
			}
			time.Sleep(time.Millisecond)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for range 2 {
		load.Go(func() {
			for ctx.Err() == nil {
				propose(ctx, "old")
			}
		})
	}
	pollUntil(t, c, mayStopOne)
	propose(ctx, "new")
	if s := pollUntil(t, c, "nodes 1, 2 differs from the state of node 3"); !strings.Contains(s.Text(), "group 2 is inconsistent") {
		t.Error(s.Text())
	}
}

// TestStatusKeepsItsPromise waits until the status command says that any one node may be stopped, and then stops the
// leader. In every mode, the cluster must still accept writes.
func TestStatusKeepsItsPromise(t *testing.T) {
	testutil.Long(t)
	for name, change := range map[string]func(*engine.Config){
		"basic":     func(c *engine.Config) { c.Mode = paxos.ModeBasic },
		"fast":      func(c *engine.Config) { c.Mode = paxos.ModeFast },
		"auxiliary": func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} },
		"groups":    func(c *engine.Config) { c.Groups = 40 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, c := embeddedCluster(t, change)
			s := pollUntil(t, c, mayStopOne)
			nodes[s.Leader-1].Close()
			cl, err := client.Dial(t.Context(), client.Config{Cluster: 7, Timeout: time.Minute,
				Addrs: []string{s.Members[0].Addr, s.Members[1].Addr, s.Members[2].Addr}})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			if _, err := cl.Do(t.Context(), []byte("x")); err != nil {
				t.Error(err)
			}
		})
	}
}
