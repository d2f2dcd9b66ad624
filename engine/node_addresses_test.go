package engine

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

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// again restarts a node with its current Config, at a new address if ln is not nil. The other nodes' configurations
// don't change.
func (c *cluster) again(id wire.NodeID, ln net.Listener) {
	c.T.Helper()
	cfg := c.Nodes[id].c
	c.Stop(id)
	cfg.Bootstrap, cfg.Listener, cfg.Transport = false, ln, nil
	if ln != nil {
		c.moved, cfg.Members = id, maps.Clone(cfg.Members)
		cfg.Members[id], cfg.Listen = ln.Addr().String(), ln.Addr().String()
	}
	n, err := Open(cfg)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Nodes[id] = n
}

// joins starts node 4 with Config.Join and the address of only one existing member.
func (c *cluster) joins(knows wire.NodeID) (addr string) {
	c.T.Helper()
	initialMembers, config := c.Members, c.config
	defer func() { c.Members, c.config = initialMembers, config }()
	ln := testcluster.Listen(c.T)
	c.Members = map[wire.NodeID]string{4: ln.Addr().String(), knows: initialMembers[knows]}
	c.config = func(cfg *Config) {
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
	testlong.Slow(t)
	c := newCluster(t, 3, true, nil)
	c.propose("a")
	leader := c.leader()
	addr := c.joins(c.followers(leader)[0].c.Node)
	nobody := testcluster.Listen(t)
	nobody.Close()
	add := func(addr string) error { return c.change(paxos.Change{Add: wire.Member{Node: 4, Addr: addr}}) }
	if err := add(nobody.Addr().String()); !errors.Is(err, ErrMembers) ||
		!strings.Contains(err.Error(), "node 4 does not answer at") {
		t.Fatalf("with an unreachable address: %v", err)
	}
	_, port, _ := net.SplitHostPort(c.Members[2])
	start := time.Now()
	for _, addr := range []string{c.Members[2], "localhost:" + port} {
		if err := add(addr); !errors.Is(err, ErrMembers) || !strings.Contains(err.Error(), "node 2 is at") ||
			time.Since(start) > time.Minute/2 {
			t.Errorf("%s is node 2's: %v", addr, err)
		}
	}
	if err := add(addr); err != nil {
		t.Fatal(err)
	}
	c.propose("b")
	c.equal(1)
}

// TestMemberMoves checks that members can move to a new address and back, that a mistyped address does not disconnect a
// working member, and that new addresses survive log trimming and restarts.
func TestMemberMoves(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 3, true, func(cfg *Config) { cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1 })
	c.propose("a")
	if err := c.add(4); err != nil {
		t.Fatal(err)
	}
	old := c.Nodes[4].Addr().String()
	move := func(id wire.NodeID, addr string) error {
		return c.change(paxos.Change{Move: wire.Member{Node: id, Addr: addr}})
	}
	at := func(id wire.NodeID, addr string) {
		t.Helper()
		eventually(t, fmt.Sprintf("all know that node %d is at %s", id, addr), func() bool {
			for _, n := range c.Nodes {
				list := n.Group(1).Members()
				if list[len(list)-1].Members[id] != addr || n.Group(1).addr(id) != addr {
					return false
				}
			}
			return true
		})
		c.equal(1) // the moved node receives chosen slots
	}
	nobody := testcluster.Listen(t)
	nobody.Close()
	leader := c.leader()
	lost := leader.tcp.Stats().Disconnects
	if err := move(4, nobody.Addr().String()); !errors.Is(err, ErrMembers) ||
		!strings.Contains(err.Error(), "node 4 does not answer at") {
		t.Errorf("with an unreachable address: %v", err)
	}
	if now := leader.tcp.Stats().Disconnects; now != lost {
		t.Errorf("the leader has lost %d connections over a mistyped address", now-lost)
	}
	at(4, old)

	ln := testcluster.Listen(t)
	here := ln.Addr().String()
	c.again(4, ln)
	c.propose("b")
	if err := move(4, here); err != nil {
		t.Fatal(err)
	}
	at(4, here)
	if err := move(4, here); err != nil {
		t.Errorf("moved there twice: %v", err)
	}

	// Move an initial member, preferably the leader. The other nodes' Config.Members still has its old address.
	initialMember := c.leader().c.Node
	if initialMember == 4 {
		initialMember = 1
	}
	ln = testcluster.Listen(t)
	there := ln.Addr().String()
	c.again(initialMember, ln)
	if err := move(initialMember, there); err != nil {
		t.Fatal(err)
	}
	at(initialMember, there)

	for i := range 40 {
		c.propose(fmt.Sprint(i, strings.Repeat("y", 400)))
	}
	c.trimmed(10) // now only snapshots contain the changes
	for id := range wire.NodeID(4) {
		c.again(1+id, nil)
	}
	at(4, here)
	at(initialMember, there)

	back, err := net.Listen("tcp", old)
	if err != nil {
		t.Skip("the old port was taken meanwhile: ", err)
	}
	c.again(4, back)
	if err := move(4, old); err != nil {
		t.Fatal(err)
	}
	at(4, old)
}

// TestInitialMembersMoveByConfig checks that initial members can be moved by restarting every node with new
// Config.Members, even though the log has their old addresses.
func TestInitialMembersMoveByConfig(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 3, true, nil)
	c.propose("a")
	if err := c.add(4); err != nil { // this change writes the initial members' addresses to the log
		t.Fatal(err)
	}
	configs := map[wire.NodeID]Config{}
	for id, n := range maps.Clone(c.Nodes) {
		configs[id] = n.c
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
		n, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		c.Nodes[id] = n
	}
	c.propose("b")
	c.equal(1)
	leader := c.leader().c.Node
	for _, f := range c.Nodes {
		if ln := listeners[leader]; f.c.Node != leader && ln != nil && f.Group(1).addr(leader) != ln.Addr().String() {
			t.Errorf("node %d sends clients to %s, the leader is at %s", f.c.Node, f.Group(1).addr(leader), ln.Addr())
		}
	}
}

// TestRemovedFollower checks that a follower learns of its removal, and reports it in its status and to its
// subscribers.
func TestRemovedFollower(t *testing.T) {
	c := newCluster(t, 3, true, nil)
	// The leader refuses the change until the follower that stays has answered it. This write needs its vote.
	id := c.followers(c.leader())[0].c.Node
	c.Stop(id)
	c.propose("a")
	gone := c.Start(id)
	c.equal(1)
	ended := make(chan error, 1)
	go func() {
		for _, err := range gone.Group(1).Subscribe(context.Background(), 1) {
			if err != nil {
				ended <- err
			}
		}
	}()
	if err := c.change(paxos.Change{Remove: gone.c.Node}); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, ErrRemoved) {
		t.Errorf("its subscriber is told: %v", err)
	}
	if !gone.Group(1).Status().Removed {
		t.Error("its status does not say so")
	}
	for _, err := range gone.Group(1).Subscribe(context.Background(), 1<<20) {
		if !errors.Is(err, ErrRemoved) {
			t.Errorf("a later subscriber is told: %v", err)
		}
	}
	c.Stop(gone.c.Node)
}

// TestTooManyHaveMoved checks that Config.PeerAddrs revives a cluster in which so many members have moved that no
// leader can be elected.
func TestTooManyHaveMoved(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 1, true, nil)
	c.propose("a")
	addr := c.joins(1)
	if err := c.change(paxos.Change{Add: wire.Member{Node: 4, Addr: addr}}); err != nil {
		t.Fatal(err)
	}
	ln := testcluster.Listen(t)
	here := ln.Addr().String()
	c.again(4, ln)
	cfg := c.Nodes[1].c
	c.Stop(1)
	cfg.Bootstrap, cfg.Listener, cfg.PeerAddrs = false, nil, map[wire.NodeID]string{4: here}
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes[1] = n
	c.propose("b")
	if err := c.change(paxos.Change{Move: wire.Member{Node: 4, Addr: here}}); err != nil {
		t.Fatal(err)
	}
	n.c.PeerAddrs = nil
	c.again(1, nil)
	c.propose("c")
	c.equal(1)
}

// A node must not dial spare or removed IDs, and warn that they are unreachable. The exception is removed nodes that could
// bootstrap a second cluster, which it must find.
func TestOnlyMembersAreExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, false, nil)
		c.propose("a")
		n := c.leader()
		wants := func(id wire.NodeID, dial, expected bool) {
			t.Helper()
			eventually(t, fmt.Sprintf("node %d is dialed: %v, expected: %v", id, dial, expected), func() bool {
				d, e := n.addrs.Wants(id)
				return d == dial && e == expected
			})
		}
		for i, f := range c.followers(n) {
			wants(f.c.Node, true, true)
			c.must(c.change(paxos.Change{Remove: f.c.Node}))
			wants(f.c.Node, i == 1, false)
			wants(4, false, false)
		}
	})
}
