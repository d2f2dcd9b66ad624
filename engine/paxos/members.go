package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Who decides which slot. docs/protocol.md has the argument; change.go is the leader's part in a change.

// Memberships lists the configurations that decide the slots above a chosen prefix: that of the next slot, then those
// chosen after it. It is never empty, and every snapshot of that prefix has to contain it. A value never changes.
type Memberships []wire.Membership

// Founding returns the configuration before any slot is chosen: the cluster's nodes, or an empty one on a joining node.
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

// Own replaces the founders' addresses in a snapshot's configurations by those that this node was started with, as long
// as the founding configuration is in force. The snapshot has the addresses that its writer was started with, perhaps
// long ago.
func (c Config) Own(h Memberships) Memberships {
	if c.Join || h[0].Slot != 0 {
		return h
	}
	return append(c.Founding(), h[1:]...)
}

// After is what is known once value is chosen in slot s, too; alpha is Config.Alpha. A change counts only if it was
// made from the newest configuration, and after that one came into force. So of two changes that two leaders propose
// without knowing of each other only one is made, and a configuration differs from the one before by what one leader
// has checked.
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

// membership knows which nodes decide which slots, and where they are reached. It keeps env.nodes.
type membership struct {
	*env
	host membershipHost

	addrs    []place         // by node index
	configs  []configuration // that of the next slot above the chosen prefix, and the chosen ones after it
	proposed []configuration // changes that this leader or candidate proposes; not chosen yet
	voters   nodeSet         // all that vote in any of these configurations
	replicas nodeSet         // the read replicas of any of them
	joining  nodeSet         // a node that this leader is about to make a member
	fixed    bool            // the mode has no way to change the members
	met      bool            // there are contacts that Config didn't name
	others   bool            // another node has reported members that are not the founders
	removed  bool            // this replica was a member and isn't any more
}

// membershipHost passes changes on to the roles, which keep state by node index.
type membershipHost interface {
	contactAdded(i int)   // index i, perhaps a new one, now stands for nodes[i]
	contactDropped(i int) // index i is about to be given to another node
	membersInForce()      // another configuration decides the next slot
}

// start sets up the known configurations: those of a snapshot, or the founding one if h is nil.
func (ms *membership) start(h Memberships) {
	ms.addrs = make([]place, len(ms.nodes))
	for i, addr := range ms.c.Addrs {
		ms.addrs[i].addr = addr
	}
	if h == nil || plant.Is(plant.MembersNotInSnapshot) {
		h = ms.c.Founding()
	}
	ms.set(h)
}

// onlyReads reports whether node i is a read replica, and no change under way gives it a vote.
func (ms *membership) onlyReads(i int) bool { return (ms.replicas &^ ms.voters).has(i) }

// configuration is one set of members, with the sizes of its quorums.
type configuration struct {
	wire.Membership
	nodes           nodeSet // who votes
	replicas        nodeSet // read replicas: nobody counts them
	prepare, accept int     // sizes of quorums: any prepare of the nodes share one with any accept of them
	fast            int     // of a fast quorum: any two share a node with any prepare of the nodes
}

// prepared reports whether a set of nodes holds a quorum of promises.
func (m *configuration) prepared(set nodeSet) bool { return (set & m.nodes).size() >= m.prepare }

// chooses reports whether a set of nodes holds a quorum of votes.
func (m *configuration) chooses(set nodeSet) bool { return (set & m.nodes).size() >= m.accept }

// configure works out a configuration's node sets and quorum sizes. Its nodes become contacts.
func (ms *membership) configure(m wire.Membership) configuration {
	c := configuration{Membership: m, prepare: wire.NodesMax + 1, accept: wire.NodesMax + 1, fast: wire.NodesMax + 1} // of nobody: never enough
	if n := len(m.Members); n > 0 {
		q := ms.c.Quorums.of(n)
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

// set replaces the known configurations.
func (ms *membership) set(h Memberships) {
	ms.configs = ms.configs[:0]
	for _, m := range h {
		ms.configs = append(ms.configs, ms.configure(m))
		ms.locate(&m)
	}
	ms.unite()
}

// Contacts is how many nodes this replica may hear from, itself included.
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

// current is the configuration that decides the next slot above the chosen prefix.
func (ms *membership) current() *configuration { return &ms.configs[0] }

// upcoming reports whether a configuration is chosen and not yet in force.
func (ms *membership) upcoming() bool { return len(ms.configs) > 1 }

// stable reports whether no other configuration is upcoming or proposed.
func (ms *membership) stable() bool { return !ms.upcoming() && len(ms.proposed) == 0 }

// newest is the configuration that was chosen last.
func (ms *membership) newest() *configuration { return &ms.configs[len(ms.configs)-1] }

// configOf is the configuration that decides slot s, which is above the chosen prefix, by Config.Alpha at most.
func (ms *membership) configOf(s wire.Slot) *configuration {
	i := len(ms.configs) - 1
	for i > 0 && ms.configs[i].From > s && !plant.Is(plant.TodaysQuorum) {
		i--
	}
	return &ms.configs[i]
}

// canPromise reports whether a set of nodes holds a quorum of promises in every configuration.
func (ms *membership) canPromise(set nodeSet) bool {
	for c := range ms.configs {
		if !ms.configs[c].prepared(set) {
			return false
		}
	}
	return true
}

// canChoose reports whether a set of nodes holds a quorum of votes in every configuration.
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

// unite works out which nodes belong to any configuration.
func (ms *membership) unite() {
	ms.voters, ms.replicas = 0, 0
	for _, configs := range [...][]configuration{ms.configs, ms.proposed} {
		for i := range configs {
			ms.voters |= configs[i].nodes
			ms.replicas |= configs[i].replicas
		}
	}
}

// fed is the nodes that a leader keeps up to date.
func (ms *membership) fed() nodeSet { return ms.voters | ms.replicas | ms.joining }

// broadcast adds a message to every peer. It is encoded once.
func (ms *membership) broadcast(m *wire.Message, gate wire.LSN) {
	ms.sendTo(ms.voters.without(ms.self), m, gate)
}

// learners is the nodes that acceptors tell of a vote which node index owner asked for.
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

// changed reports whether the members are, or may be, others than the founders.
func (ms *membership) changed() bool { return ms.others || !ms.c.Founded(&ms.newest().Membership) }

// Founded reports whether a configuration has exactly the founding members, and every one before it had them too. That
// is so if every other id that was ever used is that of a read replica now, because nobody who stays loses its vote or
// becomes a member again. Addresses may differ.
func (c Config) Founded(m *wire.Membership) bool {
	return !c.Join && len(m.Members) == len(c.Nodes) && m.Last == c.Nodes[len(c.Nodes)-1]+wire.NodeID(len(m.ReadReplicas))
}

// Afresh tells an operator how to bring back a member whose data is useless. Healing works only among the founders.
func (r *Replica) Afresh() string { return r.members.afresh() }

func (ms *membership) afresh() string {
	if ms.changed() {
		return "while a majority of the members works, remove it and add a new one (Group.ChangeMembers, 'paxbench members')"
	}
	return "move its data directory away and start it once with Rejoin (serve --rejoin)"
}

// Changed reports whether the members differ from the founders, or may.
func (r *Replica) Changed() bool { return r.members.changed() }

// mayLead reports whether this replica may become the leader. It has to belong to the newest configuration, and to know
// the configuration of the next slot.
func (ms *membership) mayLead() bool {
	return !ms.removed && !ms.onlyVotes() && ms.newest().nodes.has(ms.self) && len(ms.configs[0].Members) > 0
}

// place is where a node is reached.
type place struct {
	addr  string    // empty: not known
	slot  wire.Slot // of the configuration that says so; 0: of none that was chosen
	trial bool      // it is yet to be seen whether the node is there
}

// contact returns the index of a node, by which sets of nodes know it. A new node gets one.
func (ms *membership) contact(n wire.Member, trial bool) int {
	i := ms.index(n.Node)
	if i < 0 {
		i = ms.free()
		ms.nodes[i], ms.addrs[i] = n.Node, place{addr: n.Addr, trial: trial}
		ms.host.contactAdded(i)
		ms.met = true
		ms.event(Event{Kind: EventContact, Peer: n.Node, Addr: n.Addr, Trial: trial})
	}
	return i
}

// locate has the members called at the addresses in a chosen configuration. A replica that catches up learns old
// configurations after it has heard of newer ones. It ignores the old addresses, or it would lose the nodes that feed
// it. It also ignores what is only proposed.
func (ms *membership) locate(m *wire.Membership) {
	for _, n := range m.All() {
		i := ms.index(n.Node)
		if p := &ms.addrs[i]; n.Addr != "" && m.Slot >= p.slot {
			p.slot = m.Slot
			ms.call(i, n.Addr, false)
		}
	}
}

// call asks the shell to reach node i at addr from now on.
func (ms *membership) call(i int, addr string, trial bool) {
	if p := &ms.addrs[i]; p.addr != addr || p.trial != trial {
		p.addr, p.trial = addr, trial
		ms.event(Event{Kind: EventContact, Peer: ms.nodes[i], Addr: addr, Trial: trial})
	}
}

// free returns a free index, if necessary that of a former member.
func (ms *membership) free() int {
	if i := len(ms.nodes); i < wire.NodesMax {
		ms.nodes, ms.addrs, ms.peers = append(ms.nodes, 0), append(ms.addrs, place{}), append(ms.peers, peer{})
		return i
	}
	for i := range ms.nodes {
		if i != ms.self && !ms.fed().has(i) {
			ms.host.contactDropped(i)
			ms.peers[i] = peer{}
			return i
		}
	}
	panic(fmt.Sprintf("BUG: paxos: %d nodes are members", len(ms.nodes))) // MembersMax leaves room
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
		ms.unite()
	}
	if len(ms.configs) > 1 && ms.configs[1].From <= s+1 {
		ms.configs = append(ms.configs[:0], ms.configs[1:]...)
		ms.unite()
		ms.event(Event{Kind: EventInForce, Slot: ms.configs[0].Slot, To: ms.configs[0].From})
		ms.host.membersInForce()
		ms.checkRemoved(&ms.configs[0].Membership)
	}
}

// propose adds a configuration that our leader proposes.
func (ms *membership) propose(c configuration) {
	ms.proposed = append(ms.proposed, c)
	ms.unite()
}

// findChanges reports whether phase 1 has found changes of the members, and adds them to the proposed ones. found begins
// at slot first. The candidate needs promises in these configurations as well, because they may have decided slots.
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
	ms.unite()
	return len(ms.proposed) > 0
}

// withdraw drops the proposed changes up to slot s: what was chosen there is known now.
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
	ms.unite()
}

// Last is the last slot that this replica will ever learn: for one that was removed, the chosen prefix.
func (r *Replica) Last() wire.Slot {
	if r.members.removed && r.proposer.leading == nil {
		return r.learner.chosen
	}
	return wire.SlotMax
}

// checkRemoved notices that this replica was a member and isn't any more.
func (ms *membership) checkRemoved(m *wire.Membership) {
	if ms.removed || len(m.Members) == 0 || m.Has(ms.c.Self) || m.HasReadReplica(ms.c.Self) || m.Last < ms.c.Self {
		return
	}
	ms.removed = true
	ms.event(Event{Kind: EventRemoved, Slot: m.Slot, To: m.From})
}

// expels reports whether node n was removed, as far as is known here. It is told so, and must not disturb anybody.
func (ms *membership) expels(n wire.NodeID) bool {
	c := &ms.configs[0]
	if c.Slot == 0 || n > c.Last {
		return false
	}
	i := ms.index(n)
	return i < 0 || !ms.fed().has(i)
}

// tell sends a node the newest configuration. From it the node learns whom it will hear of, or that it is no
// member.
func (ms *membership) tell(to wire.NodeID) {
	c := ms.newest()
	ms.send(to, &wire.Message{Kind: wire.KindMembers, Slot: c.Slot, Members: wire.AppendMembership(nil, &c.Membership)}, 0)
}

// introduce sends the newest configuration to those nodes in to that may not have learned it. Without it, a node that
// was away while all others were replaced would listen to nobody.
//
// Nodes without a vote also get it while they are silent. A joining node, or a read replica on an empty directory, may
// not know this replica, and learns the founding configuration from this message alone.
func (ms *membership) introduce(to, silent nodeSet) {
	silent &^= ms.voters
	for i, n := range ms.nodes {
		if i != ms.self && to.has(i) && (ms.peers[i].chosen < ms.newest().Slot || silent.has(i)) {
			ms.tell(n)
		}
	}
}

// onMembers handles a configuration that another node has learned. It decides nothing here until this replica learns it
// from the log. But it says whom this replica may hear from, and whether it was removed.
func (ms *membership) onMembers(m *wire.Message) (removed bool) {
	c, _, err := wire.ParseMembership(m.Members)
	if err != nil {
		panic("BUG: paxos: " + err.Error())
	}
	news := c.Slot > ms.newest().Slot || len(ms.newest().Members) == 0 && ms.newest().Slot == 0
	all := c.All()
	if ms.fixed || !news || len(all) > MembersMax {
		ms.count.ignored++
		return false
	}
	ms.others = ms.others || !ms.c.Founded(&c)
	for _, n := range all {
		ms.contact(n, false)
	}
	ms.locate(&c)
	ms.checkRemoved(&c)
	return ms.removed
}
