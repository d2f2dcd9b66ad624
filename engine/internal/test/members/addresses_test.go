package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// again restarts a node with its current Config, at a new address if ln is not nil. The other nodes' configurations
// don't change.
func again(c *rig.Cluster, id wire.NodeID, ln net.Listener) {
	c.T.Helper()
	cfg := *rig.ConfigOf(c.Nodes[id])
	c.Stop(id)
	cfg.Bootstrap, cfg.Listener, cfg.Transport = false, ln, nil
	if ln != nil {
		c.Moved, cfg.Members = id, maps.Clone(cfg.Members)
		cfg.Members[id], cfg.Listen = ln.Addr().String(), ln.Addr().String()
	}
	n, err := engine.Open(cfg)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Nodes[id] = n
}

// joins starts node 4 with Config.Join and the address of only one existing member.
func joins(c *rig.Cluster, knows wire.NodeID) (addr string) {
	c.T.Helper()
	initialMembers, config := c.Members, c.Config
	defer func() { c.Members, c.Config = initialMembers, config }()
	ln := testcluster.Listen(c.T)
	c.Members = map[wire.NodeID]string{4: ln.Addr().String(), knows: initialMembers[knows]}
	c.Config = func(cfg *engine.Config) {
		if config != nil {
			config(cfg)
		}
		cfg.Join = true
	}
	if _, err := c.Open(4, true, ln); err != nil {
		c.T.Fatal(err)
	}
	return ln.Addr().String()
}

// TestJoinWithoutLeaderAddress checks that a node can join without knowing the leader's address, that a mistyped
// address does not break a later attempt, and that another member's address is rejected immediately.
func TestJoinWithoutLeaderAddress(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, nil)
	c.Propose("a")
	leader := c.Leader()
	addr := joins(c, rig.ID(c.Followers(leader)[0]))
	nobody := testcluster.Listen(t)
	nobody.Close()
	add := func(addr string) error { return c.Change(paxos.Change{Add: wire.Member{Node: 4, Addr: addr}}) }
	if err := add(nobody.Addr().String()); !errors.Is(err, engine.ErrMembers) ||
		!strings.Contains(err.Error(), "node 4 does not answer at") {
		t.Fatalf("with an unreachable address: %v", err)
	}
	_, port, _ := net.SplitHostPort(c.Members[2])
	start := time.Now()
	for _, addr := range []string{c.Members[2], "localhost:" + port} {
		if err := add(addr); !errors.Is(err, engine.ErrMembers) || !strings.Contains(err.Error(), "node 2 is at") ||
			time.Since(start) > time.Minute/2 {
			t.Errorf("%s is node 2's: %v", addr, err)
		}
	}
	if err := add(addr); err != nil {
		t.Fatal(err)
	}
	c.Propose("b")
	c.Equal(1)
}

// TestMemberMoves checks that members can move to a new address and back, that a mistyped address does not disconnect a
// working member, and that new addresses survive log trimming and restarts.
func TestMemberMoves(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, func(cfg *engine.Config) { cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1 })
	c.Propose("a")
	if err := c.Add(4); err != nil {
		t.Fatal(err)
	}
	old := c.Nodes[4].Addr().String()
	move := func(id wire.NodeID, addr string) error {
		return c.Change(paxos.Change{Move: wire.Member{Node: id, Addr: addr}})
	}
	at := func(id wire.NodeID, addr string) {
		t.Helper()
		testcluster.Eventually(t, fmt.Sprintf("all know that node %d is at %s", id, addr), func() bool {
			for _, n := range c.Nodes {
				list := n.Group(1).Members()
				if list[len(list)-1].Members[id] != addr || rig.Stages(n.Group(1)).Addr(id) != addr {
					return false
				}
			}
			return true
		})
		c.Equal(1) // the moved node receives chosen slots
	}
	nobody := testcluster.Listen(t)
	nobody.Close()
	leader := c.Leader()
	lost := rig.Parts(leader).TCP.Stats().Disconnects
	if err := move(4, nobody.Addr().String()); !errors.Is(err, engine.ErrMembers) ||
		!strings.Contains(err.Error(), "node 4 does not answer at") {
		t.Errorf("with an unreachable address: %v", err)
	}
	if now := rig.Parts(leader).TCP.Stats().Disconnects; now != lost {
		t.Errorf("the leader has lost %d connections over a mistyped address", now-lost)
	}
	at(4, old)

	ln := testcluster.Listen(t)
	here := ln.Addr().String()
	again(c, 4, ln)
	c.Propose("b")
	if err := move(4, here); err != nil {
		t.Fatal(err)
	}
	at(4, here)
	if err := move(4, here); err != nil {
		t.Errorf("moved there twice: %v", err)
	}

	// Move an initial member, preferably the leader. The other nodes' Config.Members still has its old address.
	initialMember := rig.ID(c.Leader())
	if initialMember == 4 {
		initialMember = 1
	}
	ln = testcluster.Listen(t)
	there := ln.Addr().String()
	again(c, initialMember, ln)
	if err := move(initialMember, there); err != nil {
		t.Fatal(err)
	}
	at(initialMember, there)

	for i := range 40 {
		c.Propose(fmt.Sprint(i, strings.Repeat("y", 400)))
	}
	c.Trimmed(10) // now only snapshots contain the changes
	for id := range wire.NodeID(4) {
		again(c, 1+id, nil)
	}
	at(4, here)
	at(initialMember, there)

	back, err := net.Listen("tcp", old)
	if err != nil {
		t.Skip("the old port was taken meanwhile: ", err)
	}
	again(c, 4, back)
	if err := move(4, old); err != nil {
		t.Fatal(err)
	}
	at(4, old)
}

// TestInitialMembersMoveByConfig checks that initial members can be moved by restarting every node with new
// Config.Members, even though the log has their old addresses.
func TestInitialMembersMoveByConfig(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, nil)
	c.Propose("a")
	if err := c.Add(4); err != nil { // this change writes the initial members' addresses to the log
		t.Fatal(err)
	}
	configs := map[wire.NodeID]engine.Config{}
	for id, n := range maps.Clone(c.Nodes) {
		configs[id] = *rig.ConfigOf(n)
		c.Stop(id)
	}
	listeners := map[wire.NodeID]net.Listener{4: nil}
	for id := range c.Members {
		listeners[id] = testcluster.Listen(t)
	}
	for id, cfg := range configs {
		cfg.Members = maps.Clone(cfg.Members)
		for n, ln := range listeners {
			if ln != nil {
				cfg.Members[n] = ln.Addr().String()
			}
		}
		cfg.Bootstrap, cfg.Listen, cfg.Listener = false, cfg.Members[id], listeners[id]
		n, err := engine.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		c.Nodes[id] = n
	}
	c.Propose("b")
	c.Equal(1)
	leader := rig.ID(c.Leader())
	for _, f := range c.Nodes {
		if ln := listeners[leader]; rig.ID(f) != leader && ln != nil &&
			rig.Stages(f.Group(1)).Addr(leader) != ln.Addr().String() {
			t.Errorf("node %d sends clients to %s, the leader is at %s", rig.ID(f), rig.Stages(f.Group(1)).Addr(leader),
				ln.Addr())
		}
	}
}

// TestRemovedFollower checks that a follower learns of its removal, and reports it in its status and to its
// subscribers.
func TestRemovedFollower(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	// The leader refuses the change until the follower that stays has answered it. This write needs its vote.
	id := rig.ID(c.Followers(c.Leader())[0])
	c.Stop(id)
	c.Propose("a")
	gone := c.Start(id)
	c.Equal(1)
	ended := make(chan error, 1)
	go func() {
		for _, err := range gone.Group(1).Subscribe(context.Background(), 1) {
			if err != nil {
				ended <- err
			}
		}
	}()
	if err := c.Change(paxos.Change{Remove: rig.ID(gone)}); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, engine.ErrRemoved) {
		t.Errorf("its subscriber is told: %v", err)
	}
	if !gone.Group(1).Status().Removed {
		t.Error("its status does not say so")
	}
	for _, err := range gone.Group(1).Subscribe(context.Background(), 1<<20) {
		if !errors.Is(err, engine.ErrRemoved) {
			t.Errorf("a later subscriber is told: %v", err)
		}
	}
	c.Stop(rig.ID(gone))
}

// TestTooManyHaveMoved checks that Config.PeerAddrs revives a cluster in which so many members have moved that no
// leader can be elected.
func TestTooManyHaveMoved(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 1, true, nil)
	c.Propose("a")
	addr := joins(c, 1)
	if err := c.Change(paxos.Change{Add: wire.Member{Node: 4, Addr: addr}}); err != nil {
		t.Fatal(err)
	}
	ln := testcluster.Listen(t)
	here := ln.Addr().String()
	again(c, 4, ln)
	cfg := *rig.ConfigOf(c.Nodes[1])
	c.Stop(1)
	cfg.Bootstrap, cfg.Listener, cfg.PeerAddrs = false, nil, map[wire.NodeID]string{4: here}
	n, err := engine.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes[1] = n
	c.Propose("b")
	if err := c.Change(paxos.Change{Move: wire.Member{Node: 4, Addr: here}}); err != nil {
		t.Fatal(err)
	}
	rig.ConfigOf(n).PeerAddrs = nil
	again(c, 1, nil)
	c.Propose("c")
	c.Equal(1)
}

// A node must not dial spare or removed IDs, and warn that they are unreachable. The exception is removed nodes that could
// bootstrap a second cluster, which it must find.
func TestOnlyMembersAreExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, nil)
		c.Propose("a")
		n := c.Leader()
		wants := func(id wire.NodeID, dial, expected bool) {
			t.Helper()
			testcluster.Eventually(t, fmt.Sprintf("node %d is dialed: %v, expected: %v", id, dial, expected), func() bool {
				d, e := rig.Parts(n).Addrs.Wants(id)
				return d == dial && e == expected
			})
		}
		for i, f := range c.Followers(n) {
			wants(rig.ID(f), true, true)
			c.Must(c.Change(paxos.Change{Remove: rig.ID(f)}))
			wants(rig.ID(f), i == 1, false)
			wants(4, false, false)
		}
	})
}
