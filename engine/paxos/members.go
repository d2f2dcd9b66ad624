package paxos

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// This file tracks which nodes decide which slots. docs/internals/protocol.md explains why membership changes are safe,
// and change.go implements the leader's part in them.

// Memberships lists the configurations that decide the slots above a chosen prefix. The first one decides the next
// slot, and the others are chosen but not yet in effect. The list is never empty, and every snapshot of that prefix
// must store it. A Memberships value is immutable.
type Memberships []wire.Membership

// Founding returns the initial configuration, which applies before any slot is chosen. It consists of c.Nodes, or is
// empty on a joining node.
func (c Config) Founding() Memberships {
	m := wire.Membership{From: 1}
	if !c.Join {
		for i, n := range c.Nodes {
			m.Members = append(m.Members, wire.Member{Node: n})
			if c.Addrs != nil {
				m.Members[i].Addr = c.Addrs[i]
			}
			m.Last = n
		}
	}
	return Memberships{m}
}

// Own adapts h, the configurations from a snapshot, to this node's settings. If the initial configuration is still in
// effect, Own replaces its addresses with the ones in c. The snapshot's addresses came from the settings of the node
// that wrote it, and may be outdated.
func (c Config) Own(h Memberships) Memberships {
	if c.Join || h[0].Slot != 0 {
		return h
	}
	return append(c.Founding(), h[1:]...)
}

// After returns the configurations that apply once value is chosen in slot s. alpha is Config.Alpha.
//
// A membership change counts only if it is based on the newest configuration and was chosen after that configuration
// took effect. If two leaders propose changes without knowing of each other, only one of the changes therefore counts.
// This ensures that each configuration differs from the previous one by a single change, which a leader has validated.
func (h Memberships) After(s wire.Slot, value wire.Batch, alpha int) Memberships {
	if value.IsMembers() {
		m, last := value.Membership(), &h[len(h)-1]
		if (m.Base == last.Slot && s >= last.From || plant.Is(plant.ChangeFromAnyBase)) && m.Last >= last.Last {
			m.Slot, m.From = s, s+wire.Slot(alpha)
			h = append(h[:len(h):len(h)], m)
		}
	}
	for len(h) > 1 && h[1].From <= s+1 {
		h = h[1:]
	}
	return h
}

// membership tracks which nodes decide which slots, and the nodes' addresses. It maintains env.nodes.
type membership struct {
	*env
	host membershipHost

	addrs     []address       // indexed like env.nodes
	configs   []configuration // the configuration for the next slot, followed by chosen ones not yet in effect
	proposed  []configuration // changes that we propose as leader or candidate and that are not chosen yet
	voters    nodeSet         // nodes that vote in any of configs or proposed
	replicas  nodeSet         // read replicas in any of configs or proposed
	joining   nodeSet         // the node that this leader is about to add, if any
	announced nodeSet         // nodes in Config.Nodes, or in a configuration that a peer has sent us
	fixed     bool            // the mode does not support membership changes
	met       bool            // we know of a node that is not listed in Config.Nodes
	others    bool            // a peer has reported a membership that differs from the initial one
	removed   bool            // this replica has been removed from the membership
}

// membershipHost receives notifications of membership changes, so that other parts of the replica can update their
// per-node state.
type membershipHost interface {
	contactAdded(i int)   // index i, which may be new, now refers to nodes[i]
	contactDropped(i int) // index i is about to be reused for another node
	membersInForce()      // a new configuration has taken effect
}

// start initializes the configurations from h, which comes from a snapshot. If h is nil, it uses the initial
// configuration.
func (ms *membership) start(h Memberships) {
	ms.addrs = make([]address, len(ms.nodes))
	for i, addr := range ms.c.Addrs {
		ms.addrs[i].addr = addr
	}
	for i := range ms.nodes {
		ms.announced = ms.announced.with(i)
	}
	if h == nil || plant.Is(plant.MembersNotInSnapshot) {
		h = ms.c.Founding()
	}
	ms.set(h)
}

// onlyReads reports whether node i is a read replica that no pending change promotes.
func (ms *membership) onlyReads(i int) bool { return (ms.replicas &^ ms.voters).has(i) }

// onlyProposed returns the nodes that would become voters in a proposed configuration, and are not voters in any chosen
// one.
func (ms *membership) onlyProposed() nodeSet {
	return ms.voters &^ (ms.current().nodes | ms.newest().nodes)
}

// configuration is one set of members, with the sizes of its quorums.
type configuration struct {
	wire.Membership
	nodes           nodeSet // the voting members
	replicas        nodeSet // the read replicas, which count in no quorum
	prepare, accept int     // phase 1 and phase 2 quorum sizes; any two such quorums intersect
	fast            int     // fast quorum size; any two fast quorums and a phase 1 quorum share a node
}

// all returns the voters and the read replicas.
func (m *configuration) all() nodeSet { return m.nodes | m.replicas }

// prepared reports whether set contains a phase 1 quorum.
func (m *configuration) prepared(set nodeSet) bool { return (set & m.nodes).size() >= m.prepare }

// chooses reports whether set contains a phase 2 quorum.
func (m *configuration) chooses(set nodeSet) bool { return (set & m.nodes).size() >= m.accept }

// configure computes the node sets and quorum sizes of m. Nodes in m that are not known yet are added to env.nodes.
func (ms *membership) configure(m wire.Membership) configuration {
	// Start with unreachable quorum sizes, so that a configuration without members decides nothing.
	c := configuration{Membership: m, prepare: wire.NodesMax + 1, accept: wire.NodesMax + 1, fast: wire.NodesMax + 1}
	if n := len(m.Members); n > 0 {
		q := ms.quorumsOf(n)
		if plant.Is(plant.QuorumsApart) {
			q.Prepare = max(1, n-q.Accept)
		}
		if plant.Is(plant.FastQuorumSmall) {
			q.Fast = min(q.Fast, majority(n))
		}
		c.prepare, c.accept, c.fast = q.Prepare, q.Accept, q.Fast
	}
	for _, n := range m.Members {
		c.nodes = c.nodes.with(ms.contact(n, false))
	}
	for _, n := range m.ReadReplicas {
		if i := ms.contact(n, false); plant.Is(plant.ReadReplicaVotes) {
			c.nodes = c.nodes.with(i)
		} else {
			c.replicas = c.replicas.with(i)
		}
	}
	return c
}

// quorumsOf returns the quorum sizes for n voters.
func (ms *membership) quorumsOf(n int) Quorums {
	if q := ms.c.Quorums.of(n); q.Prepare+q.Accept > n {
		return q
	}
	return Quorums{}.of(n) // the configured sizes were a majority of the initial members, but are too small now
}

// set replaces the known configurations.
func (ms *membership) set(h Memberships) {
	ms.configs = ms.configs[:0]
	for _, m := range h {
		ms.configs = append(ms.configs, ms.configure(m))
		ms.locate(&m)
	}
	ms.updateNodeSets()
}

// Contacts returns the number of past, current and future members that this replica knows, including itself.
func (r *Replica) Contacts() int { return len(r.nodes) }

// Memberships returns the configurations that decide the slots above the chosen prefix.
func (r *Replica) Memberships() Memberships { return r.members.chosen() }

// chosen returns a copy of the chosen configurations.
func (ms *membership) chosen() Memberships {
	h := make(Memberships, len(ms.configs))
	for i := range h {
		h[i] = ms.configs[i].Membership
	}
	return h
}

// current returns the configuration that decides the first slot above the chosen prefix.
func (ms *membership) current() *configuration { return &ms.configs[0] }

// upcoming reports whether a configuration is chosen but not yet in effect.
func (ms *membership) upcoming() bool { return len(ms.configs) > 1 }

// stable reports whether no other configuration is upcoming or proposed.
func (ms *membership) stable() bool { return !ms.upcoming() && len(ms.proposed) == 0 }

// newest returns the most recently chosen configuration.
func (ms *membership) newest() *configuration { return &ms.configs[len(ms.configs)-1] }

// configOf returns the configuration that decides slot s. s must be above the chosen prefix by at most Config.Alpha.
func (ms *membership) configOf(s wire.Slot) *configuration {
	i := len(ms.configs) - 1
	for i > 0 && ms.configs[i].From > s && !plant.Is(plant.TodaysQuorum) {
		i--
	}
	return &ms.configs[i]
}

// canPromise reports whether set contains a phase 1 quorum of every chosen configuration.
func (ms *membership) canPromise(set nodeSet) bool {
	for c := range ms.configs {
		if !ms.configs[c].prepared(set) {
			return false
		}
	}
	return true
}

// canChoose reports whether set contains a phase 2 quorum of every chosen or proposed configuration.
func (ms *membership) canChoose(set nodeSet) bool {
	for i := range ms.configs {
		if !ms.configs[i].chooses(set) {
			return false
		}
	}
	for i := range ms.proposed {
		if !ms.proposed[i].chooses(set) {
			return false
		}
	}
	return true
}

// updateNodeSets recomputes voters and replicas from the configurations.
func (ms *membership) updateNodeSets() {
	ms.voters, ms.replicas = 0, 0
	for _, configs := range [...][]configuration{ms.configs, ms.proposed} {
		for i := range configs {
			ms.voters |= configs[i].nodes
			ms.replicas |= configs[i].replicas
		}
	}
}

// replicationTargets returns the nodes that a leader keeps up to date.
func (ms *membership) replicationTargets() nodeSet { return ms.voters | ms.replicas | ms.joining }

// broadcast queues a message to every other voter, encoding it only once.
func (ms *membership) broadcast(m *wire.Message, gate wire.LSN) {
	ms.sendTo(ms.voters.without(ms.self), m, gate)
}

// learners returns the nodes that acceptors notify of a vote. owner is the index of the node that requested the vote.
func (ms *membership) learners(owner int) nodeSet {
	switch n := len(ms.nodes); {
	case ms.c.Learn == LearnOne:
		return nodeSet(0).with(owner)
	case ms.c.Learn == LearnAll:
		return ms.voters
	default:
		set := nodeSet(0)
		for i := range int(ms.c.Learn) {
			set = set.with((owner + i) % n)
		}
		return set
	}
}

// changed reports whether the members differ, or may differ, from the initial members.
func (ms *membership) changed() bool {
	return ms.others || !ms.c.Founded(&ms.newest().Membership) || !ms.c.Founded(&ms.current().Membership)
}

// Founded reports whether the voters in m are exactly the initial members. If any node has been added since, the last
// one added must be a read replica. Addresses may differ, and IDs need not be consecutive.
func (c Config) Founded(m *wire.Membership) bool {
	return !c.Join && (m.Last == c.Nodes[len(c.Nodes)-1] || m.HasReadReplica(m.Last)) &&
		slices.EqualFunc(m.Members, c.Nodes, func(m wire.Member, n wire.NodeID) bool { return m.Node == n })
}

// Afresh returns instructions for an operator on how to bring back a member whose data is unusable.
func (r *Replica) Afresh() string { return r.members.remedy() }

func (ms *membership) remedy() string {
	m := &ms.newest().Membership
	n := len(m.Members)
	s := remedy.Running(ms.c.Self, m, ms.changed(), meetsAll(n, ms.quorumsOf(n)))
	return remedy.For(remedy.Case{Cause: remedy.Diverged, Situation: s}).First()
}

// Changed reports whether the members differ, or may differ, from the initial members.
func (r *Replica) Changed() bool { return r.members.changed() }

// mayLead reports whether this replica may become the leader. It must be a voter in the newest configuration and must
// know the configuration of the next slot.
func (ms *membership) mayLead() bool {
	return !ms.removed && !ms.onlyVotes() && ms.newest().nodes.has(ms.self) && len(ms.configs[0].Members) > 0
}

// address is a node's network address and where it came from.
type address struct {
	addr  string    // empty if unknown
	slot  wire.Slot // slot of the configuration that set addr, or 0 if no chosen configuration did
	trial bool      // the node has not yet been confirmed at addr
}

// contact returns the node's index, as used in a nodeSet. It assigns an index to a node that has none.
func (ms *membership) contact(n wire.Member, trial bool) int {
	i := ms.index(n.Node)
	if i < 0 {
		i = ms.free()
		ms.nodes[i], ms.addrs[i] = n.Node, address{addr: n.Addr, trial: trial}
		ms.host.contactAdded(i)
		ms.met = true
		ms.event(Event{Kind: EventContact, Peer: n.Node, Addr: n.Addr, Trial: trial})
	}
	return i
}

// locate updates the nodes' addresses from the chosen configuration m, except for addresses that a newer configuration
// has set. A replica that is catching up replays old configurations, and their addresses would cut it off from the
// nodes it is fetching from. m must not be a configuration that is only proposed.
func (ms *membership) locate(m *wire.Membership) {
	for _, n := range m.All() {
		i := ms.index(n.Node)
		if p := &ms.addrs[i]; n.Addr != "" && m.Slot >= p.slot {
			p.slot = m.Slot
			ms.setAddr(i, n.Addr, false)
		}
	}
}

// setAddr tells the engine to dial node i at addr from now on.
func (ms *membership) setAddr(i int, addr string, trial bool) {
	if p := &ms.addrs[i]; p.addr != addr || p.trial != trial {
		p.addr, p.trial = addr, trial
		ms.event(Event{Kind: EventContact, Peer: ms.nodes[i], Addr: addr, Trial: trial})
	}
}

// free returns an unused node index. If there is none, it reuses a former member's index.
func (ms *membership) free() int {
	if i := len(ms.nodes); i < wire.NodesMax {
		ms.nodes, ms.addrs, ms.peers = append(ms.nodes, 0), append(ms.addrs, address{}), append(ms.peers, peer{})
		return i
	}
	for i := range ms.nodes {
		if i != ms.self && !ms.replicationTargets().has(i) {
			ms.host.contactDropped(i)
			ms.peers[i], ms.announced = peer{}, ms.announced.without(i)
			return i
		}
	}
	// This is unreachable, because membersMax leaves spare indexes.
	panic(fmt.Sprintf("BUG: paxos: no free node index: all %d are used by members", len(ms.nodes)))
}

// learn updates the configurations for slot s, which has just entered the chosen prefix.
func (ms *membership) learn(s wire.Slot, value wire.Batch) {
	if value.IsMembers() {
		h := ms.chosen()
		after := h.After(s, value, ms.c.Alpha)
		ms.withdraw(s)
		if m := after[len(after)-1]; m.Slot == s {
			ms.configs = append(ms.configs, ms.configure(m))
			ms.locate(&m)
			ms.event(Event{Kind: EventMembers, Slot: s, To: m.From})
		}
		ms.updateNodeSets()
	}
	if len(ms.configs) > 1 && ms.configs[1].From <= s+1 {
		ms.configs = append(ms.configs[:0], ms.configs[1:]...)
		ms.updateNodeSets()
		ms.event(Event{Kind: EventInForce, Slot: ms.configs[0].Slot, To: ms.configs[0].From})
		ms.host.membersInForce()
		ms.checkRemoved(&ms.configs[0].Membership)
	}
}

// propose adds a configuration that this replica proposes, or expects to propose once it leads.
func (ms *membership) propose(c configuration) {
	ms.proposed = append(ms.proposed, c)
	ms.updateNodeSets()
}

// findChanges adds the membership changes that phase 1 reported to the proposed configurations, and reports whether
// there are any. found[i] is the result for slot first+i. The candidate needs promises in these configurations too,
// because they may have decided slots.
func (ms *membership) findChanges(found []foundVote, first, chosen wire.Slot) bool {
	h := ms.chosen()
	for i := range found {
		s, v := first+wire.Slot(i), &found[i]
		if s <= chosen || v.Ballot == 0 || !v.Value.IsMembers() {
			continue
		}
		h = h.After(s, v.Value, ms.c.Alpha)
		if m := h[len(h)-1]; m.Slot == s {
			ms.proposed = append(ms.proposed, ms.configure(m))
		}
	}
	ms.updateNodeSets()
	return len(ms.proposed) > 0
}

// withdraw drops the proposed changes in slots up to s, which are now decided.
func (ms *membership) withdraw(s wire.Slot) {
	kept := ms.proposed[:0]
	for _, c := range ms.proposed {
		if c.Slot > s {
			kept = append(kept, c)
		}
	}
	ms.proposed = kept
}

// dropProposed drops all proposed changes.
func (ms *membership) dropProposed() {
	ms.proposed = nil
	ms.updateNodeSets()
}

// Last returns the last slot that this replica will ever learn. This is the chosen prefix for a removed replica, and
// wire.SlotMax otherwise.
func (r *Replica) Last() wire.Slot {
	if r.members.removed && r.proposer.leading == nil {
		return r.learner.chosen
	}
	return wire.SlotMax
}

// checkRemoved marks this replica as removed if configuration m shows that it is a former member.
func (ms *membership) checkRemoved(m *wire.Membership) {
	if ms.removed || !m.Removes(ms.c.Self) {
		return
	}
	ms.removed = true
	ms.event(Event{Kind: EventRemoved, Slot: m.Slot, To: m.From})
}

// wasRemoved reports whether node n is known to have been removed. Such a node is told of its removal and must not be
// allowed to start elections.
func (ms *membership) wasRemoved(n wire.NodeID) bool {
	c := &ms.configs[0]
	if c.Slot == 0 || !c.Used(n) {
		return false
	}
	i := ms.index(n)
	return i < 0 || !ms.replicationTargets().has(i)
}

// tell sends a node the newest configuration, from which the node learns who its peers are or that it has been removed.
//
// A node whose removal is not in effect yet gets the configuration that still has it. The quorum may need its vote, and it
// would not accept the newer one from a sender that it does not know (see needsIntroduction).
func (ms *membership) tell(to wire.NodeID) {
	c := ms.newest()
	if !c.Has(to) && ms.current().Has(to) {
		c = ms.current()
	}
	ms.sendConfiguration(to, c)
}

func (ms *membership) sendConfiguration(to wire.NodeID, c *configuration) {
	ms.send(to, &wire.Message{Kind: wire.KindMembers, Slot: c.Slot,
		Members: wire.AppendMembership(nil, &c.Membership)}, 0)
}

// introduce sends the newest configuration to the nodes in the set to that may not have learned it yet. Without it, a
// node that was down while all other members were replaced would reject the messages of every current member.
//
// The parameter silent holds the nodes that have not replied recently. They are always sent the configuration, because
// they may not know this replica: a node that is joining, a read replica with an empty data directory, or a new voter
// that crashed before the slot of its addition was on its disk. Only the initial members need none.
func (ms *membership) introduce(to, silent nodeSet) {
	if ms.newest().Slot == 0 {
		silent &^= ms.newest().nodes
	}
	for i, n := range ms.nodes {
		if i != ms.self && to.has(i) && (ms.peers[i].chosen < ms.newest().Slot || silent.has(i)) {
			ms.tell(n)
		}
	}
}

// onMembers handles a configuration that a peer has learned. The configuration does not affect quorums until this
// replica learns it from the log. It only tells the replica which nodes to accept messages from, and whether it has
// been removed.
func (ms *membership) onMembers(m *wire.Message) (removed bool) {
	c, _, err := wire.ParseMembership(m.Members)
	if err != nil {
		panic("BUG: paxos: " + err.Error())
	}
	isNewer := c.Slot > ms.newest().Slot || len(ms.newest().Members) == 0 && ms.newest().Slot == 0
	all := c.All()
	if ms.fixed || !isNewer || len(all) > membersMax {
		ms.count.ignored++
		return false
	}
	ms.others = ms.others || !ms.c.Founded(&c)
	ms.announce(all)
	ms.locate(&c)
	ms.checkRemoved(&c)
	return ms.removed
}

// announce makes this replica hear the given nodes, and returns them as a set.
func (ms *membership) announce(nodes []wire.Member) (set nodeSet) {
	for _, n := range nodes {
		set = set.with(ms.contact(n, false))
	}
	ms.announced |= set
	return set
}
