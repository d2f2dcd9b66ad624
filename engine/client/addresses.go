package client

import (
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// addressBook holds the addresses at which the client looks for the leader. Only the search uses it.
type addressBook struct {
	given   []string
	entries map[string]*entry // one for each given address

	// members is the latest member list from the node that the client is attached to.
	members map[wire.NodeID]string
	// reported holds every address that any node has advertised since members was last set. The client can't tell which
	// node is up to date, so it tries them all.
	reported map[string]wire.NodeID
}

// entry is what the client has learned about an address in Config.Addrs.
type entry struct {
	node       wire.NodeID // the node that answered last, or 0
	uuid       string      // that node's cluster UUID
	advertised string      // the address that the node advertised for itself
	direct     bool        // the cluster advertises this address for exactly one node, so it is not a load balancer's
	balanced   bool        // different nodes have answered, as they do behind a load balancer
	foreign    bool        // node belongs to another cluster, so this is not the address of the member with its ID
	dials      uint        // selects which of a name's addresses the next dial tries first
	repeats    int         // consecutive redials that reached the same node
}

// reportedMax limits the size of addressBook.reported, and the number of node answers kept during a leader search.
const reportedMax = 4 * wire.NodesMax

func newAddressBook(given []string) addressBook {
	b := addressBook{given: given, entries: map[string]*entry{}, reported: map[string]wire.NodeID{}}
	for _, a := range given {
		b.entries[a] = &entry{}
	}
	return b
}

// note records the handshake reply w, which came from a node at addr. uuid is the client's cluster UUID, or "".
func (b *addressBook) note(addr string, w *Welcome, uuid string) {
	owners := make(map[string]int, len(w.Members))
	for id, a := range w.Members {
		if a != "" && len(b.reported) < reportedMax {
			b.reported[a] = id
		}
		owners[a]++
	}
	for a, e := range b.entries {
		if e.node == 0 {
			e.direct = owners[a] == 1
		}
	}
	e := b.entries[addr]
	if e == nil {
		return
	}
	if e.node != w.Node {
		e.balanced, e.repeats = e.balanced || e.node != 0, 0
	}
	if e.uuid != w.Founding { // a node of another cluster is another node, even if it has the same ID
		e.uuid = w.Founding
		e.repeats = 0
	}
	e.node, e.advertised, e.foreign = w.Node, w.Members[w.Node], uuid != "" && !w.belongsTo(uuid)
	e.direct = e.advertised == addr && owners[addr] == 1
}

// adopt makes members the current member list and forgets all other advertised addresses. This drops the old addresses
// of moved and removed nodes.
func (b *addressBook) adopt(members map[wire.NodeID]string) {
	b.members = members
	clear(b.reported)
}

// mayBalance reports whether addr is in Config.Addrs and may belong to a load balancer, so that reconnecting to it may
// reach a different node.
func (b *addressBook) mayBalance(addr string) bool {
	e := b.entries[addr]
	return e != nil && !e.direct
}

// hidesNodes reports whether a node has answered at an address that may be a load balancer's. The silence of other nodes
// then proves nothing, because a balancer may pass every connection to the same node.
func (b *addressBook) hidesNodes() bool {
	return slices.ContainsFunc(b.given, func(addr string) bool { return b.mayBalance(addr) && b.entries[addr].node != 0 })
}

// nextTurn counts a dial of addr, and returns the argument for netutil.WithTurn.
func (b *addressBook) nextTurn(addr string) uint {
	if !b.mayBalance(addr) {
		return 0
	}
	e := b.entries[addr]
	e.dials++
	return e.dials - 1
}

// prefer returns the address to dial for node id. An address in Config.Addrs wins if it is known to reach that node,
// and the node has not moved since. Otherwise prefer returns the advertised address.
func (b *addressBook) prefer(id wire.NodeID, advertised string) string {
	for _, a := range b.given {
		if e := b.entries[a]; id != 0 && e.node == id && e.advertised == advertised && !e.balanced && !e.foreign {
			return a
		}
	}
	return advertised
}

// all returns every address at which a node may answer, starting with those in Config.Addrs.
func (b *addressBook) all() []string {
	all := slices.Clone(b.given)
	add := func(id wire.NodeID, advertised string) {
		if a := b.prefer(id, advertised); a != "" && !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(b.members)) {
		add(id, b.members[id])
	}
	for _, a := range slices.Sorted(maps.Keys(b.reported)) {
		add(b.reported[a], a)
	}
	return all
}

// If an address may be a load balancer's and a follower answers there, the leader search reconnects in the hope of
// reaching the leader. These constants set the wait before it does. The wait doubles each time the same node answers,
// because the address is then probably just another name for that node. It is at least redialLeaderless while no node
// knows of a leader.
const (
	redialMin        = 5 * time.Millisecond
	redialLeaderless = 50 * time.Millisecond
	redialMax        = time.Second
)

// redial closes the connection p if its address may be a load balancer's and it is time to try for another node there.
func (s *search) redial(p *contact) {
	if p == s.poll.waiting || p == s.current || !s.book.mayBalance(p.addr) {
		return
	}
	if !p.answered {
		s.closeIfSilent(p)
		return
	}
	if s.park(p) {
		return
	}
	e := s.book.entries[p.addr]
	wait := min(redialMin<<min(e.repeats, 16), redialMax)
	if p.welcome.Leader == 0 {
		wait = max(wait, redialLeaderless)
	}
	if s.now-p.since >= int64(wait) {
		e.repeats++
		s.close(p)
	}
}

// parkedMax limits the connections that a search keeps open to a node of another cluster.
const parkedMax = 32

// park keeps the connection p open if it leads to a node of another cluster, and reports whether it did. A balancer that
// picks the node with the fewest connections would otherwise pick an idle leftover every time.
//
// That other cluster may have replaced the client's own, and all stale clients together must not use up its connections. So a
// search parks them at only one node, and only for as long as a request waits.
func (s *search) park(p *contact) bool {
	if s.uuid == "" || p.welcome.belongsTo(s.uuid) || !s.mayPark() {
		return false
	}
	parked := 0
	for _, other := range s.contacts {
		if !other.parked {
			continue
		}
		if other.welcome.Node != p.welcome.Node || other.welcome.Founding != p.welcome.Founding {
			return false
		}
		parked++
	}
	p.parked = parked < parkedMax
	return p.parked
}

func (s *search) mayPark() bool { return s.now-s.since < int64(s.c.Timeout) }

// releaseParked closes the parked connections once their time is up.
func (s *search) releaseParked() {
	if s.mayPark() {
		return
	}
	for _, p := range slices.Clone(s.contacts) {
		if p.parked {
			s.close(p)
		}
	}
}

// A client asks its node for the member list once per refreshInterval. Otherwise it would have no valid address left if
// all members were replaced while it stayed connected. Until it has learned the cluster UUID, it asks more often, first
// after refreshMin. The pauses grow with the number of clients, so that a whole process sends at most about one such
// request per refreshMin. They are also at least refreshFactor times the reply latency, to spare an overloaded node.
const (
	refreshMin      = 10 * time.Millisecond
	refreshInterval = time.Second
	refreshFactor   = 4
)

// refresh asks the current node for the member list if the time has come.
func (s *search) refresh() {
	if s.now >= s.refreshAt {
		s.do(effectHello, s.current)
		s.scheduleRefresh(2 * s.refreshPause)
	}
}

func (s *search) scheduleRefresh(pause time.Duration) {
	s.refreshPause = min(pause, refreshInterval)
	slow := refreshFactor * time.Duration(min(s.replyLatency, int64(attemptTimeoutMax)))
	s.refreshAt = s.now + int64(s.jitter(max(s.refreshPause, time.Duration(s.clients)*refreshMin, slow)))
}
