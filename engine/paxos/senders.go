package paxos

import "github.com/paxbench/paxbench/wire"

// This file decides whose messages a replica acts on. Any node may connect, because it may have joined while this
// replica was down, but only a member's messages change its state. There are two exceptions:
//
//   - A leader that has been removed is still heard at its current ballot, so that it can complete its own removal.
//   - A replica that hears from no leader accepts a newer configuration from a node that it does not know yet.
//     Otherwise it could never catch up after all the members that it knows were replaced.

// hears reports whether node i is a member as far as this replica knows. That includes read replicas, a node that this
// leader is adding, and the nodes of a configuration that a peer has announced.
func (ms *membership) hears(i int) bool {
	return i >= 0 && (ms.replicationTargets().has(i) || ms.announced.has(i) && !ms.wasRemoved(ms.nodes[i]))
}

// Senders appends the nodes whose messages this replica acts on to dst. The caller must not install a snapshot from any
// other node.
func (r *Replica) Senders(dst []wire.NodeID) []wire.NodeID {
	for i, n := range r.nodes {
		if r.members.hears(i) {
			dst = append(dst, n)
		}
	}
	return dst
}

// Voters appends to dst the nodes that vote in a configuration that is chosen or that this replica proposes.
func (r *Replica) Voters(dst []wire.NodeID) []wire.NodeID {
	for i, n := range r.nodes {
		if r.members.voters.has(i) {
			dst = append(dst, n)
		}
	}
	return dst
}

// Roster summarizes Senders and Voters cheaply. If it equals an earlier result, and no EventContact has been reported
// since, then those lists are unchanged too.
func (r *Replica) Roster() (sets [2]uint64) {
	for i := range r.nodes {
		if r.members.hears(i) {
			sets[0] |= 1 << i
		}
	}
	sets[1] = uint64(r.members.voters)
	return sets
}

// Dismiss tells the replica that it has been removed from the group. The caller learns this from a member's connection
// handshake. A Paxos message might never arrive, because the members may no longer have this node's address.
func (r *Replica) Dismiss() {
	r.begin()
	if !r.members.removed && !r.members.fixed {
		r.members.removed = true
		r.event(Event{Kind: EventRemoved})
	}
}

// Introduce makes a joining replica treat the given nodes as if Config.Nodes listed them. It does nothing once the
// replica has learned a configuration, which is a better source.
func (r *Replica) Introduce(nodes []wire.Member) {
	r.begin()
	if len(r.members.newest().Members) == 0 {
		r.members.announce(nodes)
	}
}

// stepOutsider handles a message from a node that is not a member.
func (r *Replica) stepOutsider(m *wire.Message, from int) {
	switch removed := r.members.wasRemoved(m.From); {
	case !removed && m.Kind == wire.KindMembers && r.needsIntroduction(m):
		r.members.onMembers(m)
	case removed && from >= 0 && r.continuesTerm(m) && r.validate(m):
		r.deliver(m, from)
	case removed && seeksCluster(m.Kind):
		r.members.tell(m.From)
		if isStartupCheck(m) { // a member that has missed the removal would still count this node's vote
			r.recovery.sendSeen(m.From, m.Round)
		}
	case !removed && m.Kind == wire.KindMembers && m.Slot > r.members.newest().Slot:
		// The sender may have succeeded our leader. A quiescent replica gets no ticks, and would never miss that leader.
		r.election.leaderUncertain = true
		r.count.ignored++
	default:
		r.count.ignored++
	}
}

// needsIntroduction reports whether to accept the configuration in m, which an unknown node has sent. The sender must
// be a voter in that configuration, and the configuration must not remove this replica. The answer is always false if
// this replica has a leader, which will send it any change. It is also false if this replica is the only voter and has
// lost nothing, because it then cannot have missed a change.
func (r *Replica) needsIntroduction(m *wire.Message) bool {
	e, ms := &r.election, &r.members
	if e.role == Leader || e.leader != 0 && r.now-e.heard < uint64(r.c.ElectionTicks) ||
		ms.voters == nodeSet(0).with(r.self) && !r.recovery.lostVotes() {
		return false
	}
	c, _, err := wire.ParseMembership(m.Members)
	return err == nil && c.Has(m.From) && !c.Removes(r.c.Self)
}

// continuesTerm reports whether m belongs to a leadership that began earlier, at a ballot no higher than this replica's
// promise. Such a message cannot establish a new leader, so it is safe to accept from a removed node.
func (r *Replica) continuesTerm(m *wire.Message) bool {
	switch m.Kind {
	case wire.KindPrepare, wire.KindAccept, wire.KindHeartbeat, wire.KindResign:
		return m.Ballot <= r.acceptor.promised
	case wire.KindLearn:
		return m.From == r.election.leader
	}
	return false
}

// seeksCluster reports whether messages of this kind are sent by a node that is starting, lagging or without a leader.
// If a removed node sends one, it may not know of its removal.
func seeksCluster(k wire.Kind) bool {
	switch k {
	case wire.KindProbe, wire.KindPrepare, wire.KindBack, wire.KindHealRequest, wire.KindFetch:
		return true
	}
	return false
}
