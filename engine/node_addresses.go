package engine

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// This file tracks the addresses of other nodes, for dialing peers and for redirecting clients.
//
// Addresses come from the log (Group.ChangeMembers) and from Config.Members. The log takes precedence, because Members
// normally keeps its bootstrap value. However, an operator may also move initial members by restarting every node with
// new Members, which the log does not record. A node that does not answer at its address from the log is therefore
// tried at its address from Members. Config.PeerAddrs overrides both.

// addressBook holds the addresses from each group's configuration. Writers hold mu; get needs no lock.
type addressBook struct {
	mu     sync.Mutex
	logged sync.Map                    // wire.GroupID -> map[wire.NodeID]string; the inner maps are immutable
	places map[wire.NodeID][]addrCount // each node's distinct addresses; guarded by mu
}

// addrCount is one of a node's addresses and the number of groups that use it.
type addrCount struct {
	addr   string
	groups int
}

func (b *addressBook) get(g wire.GroupID, n wire.NodeID) string {
	if logged, ok := b.logged.Load(g); ok {
		return logged.(map[wire.NodeID]string)[n]
	}
	return ""
}

func (b *addressBook) set(g wire.GroupID, n wire.NodeID, addr string) {
	logged := map[wire.NodeID]string{}
	if was, ok := b.logged.Load(g); ok {
		logged = maps.Clone(was.(map[wire.NodeID]string))
	}
	if logged[n] == addr {
		return
	}
	if b.places == nil {
		b.places = map[wire.NodeID][]addrCount{}
	}
	all := slices.Clone(b.places[n])
	count := func(addr string, by int) {
		i := slices.IndexFunc(all, func(m addrCount) bool { return m.addr == addr })
		if i < 0 && by > 0 {
			all = append(all, addrCount{addr, by})
		} else if i >= 0 {
			all[i].groups += by
		}
	}
	count(logged[n], -1)
	count(addr, 1)
	b.places[n] = slices.DeleteFunc(all, func(m addrCount) bool { return m.groups == 0 })
	logged[n] = addr
	b.logged.Store(g, logged)
}

// connector is a transport to which peers can be added.
type connector interface {
	// Connect adds node id at addr as a peer. It does nothing if the node is already a peer.
	Connect(id wire.NodeID, addr string)
}

// reacher is a transport that can change a peer's address.
type reacher interface {
	// Reach adds or updates peer id. The transport uses the first of addrs at which the peer answers.
	Reach(id wire.NodeID, addrs ...string)
}

// contact records that group g reaches node id at addr, and passes the address to the transport. If trial is set, the
// group is only testing a new address. The transport then dials only that address, and clients are not redirected to
// it.
func (n *Node) contact(g wire.GroupID, id wire.NodeID, addr string, trial bool) {
	if addr == "" {
		return
	}
	n.addrs.mu.Lock()
	defer n.addrs.mu.Unlock()
	if !trial {
		n.addrs.set(g, id, addr)
	}
	if id == n.c.Node || n.c.PeerAddrs[id] != "" {
		return
	}
	switch t := n.net.(type) {
	case reacher:
		if trial {
			t.Reach(id, addr)
		} else {
			t.Reach(id, n.places(id)...)
		}
	case connector:
		t.Connect(id, addr)
	}
}

// wantsPeer implements transport.Config.Wanted. The transport also has addresses of nodes that are not members: removed
// ones, and spare IDs in Config.PeerAddrs.
func (n *Node) wantsPeer(id wire.NodeID) (dial, expected bool) {
	if n.expectsPeer(id) {
		return true, true
	}
	return n.groups[0].loop.Members().Newest().Removes(id) && n.removedMayBootstrap(), false
}

// expectsPeer reports whether a node belongs to any group, or is being added to one, as far as this node knows.
func (n *Node) expectsPeer(id wire.NodeID) bool {
	_, listed := n.c.Members[id]
	return slices.ContainsFunc(n.groups, func(g *Group) bool {
		m := g.loop.Members()
		return m.Hears(id) || listed && !m.Newest().Removes(id)
	})
}

// removedMayBootstrap reports whether the removed nodes could run a second cluster after losing their data. Only a member
// that dials them would stop it (see package admission). They cannot while most initial members remain. A node that has
// joined does not know which those are.
func (n *Node) removedMayBootstrap() bool {
	remaining := 0
	for id := range n.c.Members {
		if n.expectsPeer(id) {
			remaining++
		}
	}
	return n.c.Join || 2*remaining <= len(n.c.Members)
}

// places returns the addresses at which to dial a node: first the addresses recorded in the groups' logs, then the one
// in Config.Members. The logs can disagree, because a node is moved one group at a time. The caller must hold
// n.addrs.mu.
func (n *Node) places(id wire.NodeID) (addrs []string) {
	add := func(addr string) {
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	for _, m := range n.addrs.places[id] {
		add(m.addr)
	}
	add(n.c.Members[id])
	return addrs
}

// addr returns the address at which clients can reach a node, or "" if it is unknown.
func (g *Group) addr(id wire.NodeID) string {
	n := g.node
	logged, given := n.addrs.get(g.id, id), n.c.Members[id]
	switch {
	case logged == "":
		return given
	case logged != given && given != "" && n.tcp != nil && n.c.PeerAddrs[id] == "" && n.tcp.PeerAddr(id) == given:
		return given // the peer is dialed at its Config.Members address, so the one in the log is stale
	}
	return logged
}

// addresses returns the addresses at which clients reach the members.
func (g *Group) addresses() map[wire.NodeID]string {
	all := make(map[wire.NodeID]string)
	for _, c := range g.loop.Members().Configs {
		for _, m := range c.Members {
			if a := g.addr(m.Node); a != "" {
				all[m.Node] = a
			}
		}
	}
	if len(all) == 0 {
		return g.node.c.Members
	}
	return all
}

// sameAddr reports whether a and b are different spellings of the same address. It does not resolve host names.
func sameAddr(a, b string) bool {
	return a != "" && canonicalAddr(a) == canonicalAddr(b)
}

func canonicalAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if host == "localhost" {
		host = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}
	return net.JoinHostPort(host, strings.TrimLeft(port, "0"))
}

// addrCheckTimeout is how long checkNewAddr waits for a node to answer at each address.
const addrCheckTimeout = time.Second

// checkNewAddr returns an error if node m answers at its current address but not at m.Addr, which suggests a typo. The
// Paxos core also tests a new address, but it disconnects from the current one to do so. Checking here first avoids
// losing the node's vote over a typo.
func (n *Node) checkNewAddr(m wire.Member) error {
	if m.Node == n.c.Node {
		return nil
	}
	ask := func(do func(context.Context) (transport.Standing, error)) error {
		ctx, cancel := n.within(addrCheckTimeout)
		defer cancel()
		return answered(do(ctx))
	}
	err := ask(func(ctx context.Context) (transport.Standing, error) { return n.tcp.AskAt(ctx, m.Node, m.Addr) })
	if err == nil || ask(func(ctx context.Context) (transport.Standing, error) { return n.tcp.Ask(ctx, m.Node) }) != nil {
		return nil
	}
	return &MembersError{Reason: fmt.Sprintf("node %d does not answer at %q, but does at its current address: %v", m.Node, m.Addr, err)}
}
