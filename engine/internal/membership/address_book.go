package membership

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// This file tracks the addresses of other nodes, for dialing peers and for redirecting clients.
//
// Addresses come from the log (Group.ChangeMembers) and from Config.Members. The log takes precedence, because Members
// normally keeps its bootstrap value. However, an operator may also move initial members by restarting every node with
// new Members, which the log does not record. A node that does not answer at its address from the log is therefore
// tried at its address from Members. Config.PeerAddrs overrides both.

// AddressBookConfig holds the fields of engine.Config with the same names.
type AddressBookConfig struct {
	Members, PeerAddrs map[wire.NodeID]string
	Join               bool
}

// AddressBook holds the addresses from each group's configuration. Writers hold mu; get needs no lock.
type AddressBook struct {
	n   *duty.Node
	c   AddressBookConfig
	net transport.Transport
	tcp *transport.TCP // nil with another transport

	mu     sync.Mutex
	logged sync.Map                    // wire.GroupID -> map[wire.NodeID]string; the inner maps are immutable
	places map[wire.NodeID][]addrCount // each node's distinct addresses; guarded by mu
}

// NewAddressBook returns the address book of a node. tcp is nil unless net is the TCP transport.
func NewAddressBook(n *duty.Node, c AddressBookConfig, net transport.Transport, tcp *transport.TCP) *AddressBook {
	return &AddressBook{n: n, c: c, net: net, tcp: tcp}
}

// addrCount is one of a node's addresses and the number of groups that use it.
type addrCount struct {
	addr   string
	groups int
}

func (b *AddressBook) get(g wire.GroupID, n wire.NodeID) string {
	if logged, ok := b.logged.Load(g); ok {
		return logged.(map[wire.NodeID]string)[n]
	}
	return ""
}

func (b *AddressBook) set(g wire.GroupID, n wire.NodeID, addr string) {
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

// Contact records that group g reaches node id at addr, and passes the address to the transport. If trial is set, the
// group is only testing a new address. The transport then dials only that address, and clients are not redirected to
// it.
func (b *AddressBook) Contact(g wire.GroupID, id wire.NodeID, addr string, trial bool) {
	if addr == "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !trial {
		b.set(g, id, addr)
	}
	if id == b.n.ID || b.c.PeerAddrs[id] != "" {
		return
	}
	switch t := b.net.(type) {
	case reacher:
		if trial {
			t.Reach(id, addr)
		} else {
			t.Reach(id, b.dialOrder(id)...)
		}
	case connector:
		t.Connect(id, addr)
	}
}

// Wants implements transport.Config.Wanted. The transport also has addresses of nodes that are not members: removed
// ones, and spare IDs in AddressBookConfig.PeerAddrs.
func (b *AddressBook) Wants(id wire.NodeID) (dial, expected bool) {
	if b.expectsPeer(id) {
		return true, true
	}
	return b.n.Members().Newest().Removes(id) && b.removedMayBootstrap(), false
}

// expectsPeer reports whether a node belongs to any group, or is being added to one, as far as this node knows.
func (b *AddressBook) expectsPeer(id wire.NodeID) bool {
	_, listed := b.c.Members[id]
	return slices.ContainsFunc(b.n.Groups, func(g *duty.Group) bool {
		m := g.Loop.Members()
		if m.Hears(id) {
			return true
		}
		return listed && !m.Newest().Removes(id)
	})
}

// removedMayBootstrap reports whether the removed nodes could run a second cluster after losing their data. Only a member
// that dials them would stop it (see package admission). They cannot while most initial members remain. A node that has
// joined does not know which those are.
func (b *AddressBook) removedMayBootstrap() bool {
	remaining := 0
	for id := range b.c.Members {
		if b.expectsPeer(id) {
			remaining++
		}
	}
	return b.c.Join || 2*remaining <= len(b.c.Members)
}

// dialOrder returns the addresses at which to dial a node: first the addresses recorded in the groups' logs, then the one
// in AddressBookConfig.Members. The logs can disagree, because a node is moved one group at a time. The caller must hold
// b.mu.
func (b *AddressBook) dialOrder(id wire.NodeID) (addrs []string) {
	add := func(addr string) {
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	for _, m := range b.places[id] {
		add(m.addr)
	}
	add(b.c.Members[id])
	return addrs
}

// Addr returns the address at which clients can reach a node, or "" if it is unknown.
func (b *AddressBook) Addr(g wire.GroupID, id wire.NodeID) string {
	logged := b.get(g, id)
	given := b.c.Members[id]
	switch {
	case logged == "":
		return given
	case logged != given && given != "" && b.connectedAt(id, given):
		return given // the peer is dialed at its AddressBookConfig.Members address, so the one in the log is stale
	}
	return logged
}

// connectedAt reports whether the TCP transport reaches a peer at addr, without an override from AddressBookConfig.PeerAddrs.
func (b *AddressBook) connectedAt(id wire.NodeID, addr string) bool {
	return b.tcp != nil && b.c.PeerAddrs[id] == "" && b.tcp.PeerAddr(id) == addr
}

// Members returns the addresses at which clients reach the members.
func (b *AddressBook) Members(g *duty.Group) map[wire.NodeID]string {
	all := make(map[wire.NodeID]string)
	for _, c := range g.Loop.Members().Configs {
		for _, m := range c.Members {
			if a := b.Addr(g.ID, m.Node); a != "" {
				all[m.Node] = a
			}
		}
	}
	if len(all) == 0 {
		return b.c.Members
	}
	return all
}

// Dialed returns the address at which the TCP transport reaches m, or would dial it.
func (b *AddressBook) Dialed(m wire.Member) string {
	return cmp.Or(b.tcp.PeerAddr(m.Node), b.c.PeerAddrs[m.Node], m.Addr)
}
