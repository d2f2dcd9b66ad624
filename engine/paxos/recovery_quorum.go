package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// This file decides whose replies a recovery needs. The argument in vote_recovery.go covers one configuration, and a
// recovering node X may have forgotten any number of later ones. Four rules extend it to every membership history:
//
//  1. An attempt belongs to the configurations that X knew when it began. If X learns of another, it begins again
//     (outdated). A change begins only when a quorum has learned the previous one, and that quorum shares a node with the
//     recovery quorum. So X can have voted only under the configuration that it asks, or under the next.
//  2. The replies must include a node of every quorum of that next configuration too (coversChanges).
//  3. A leader proposes a change only when a quorum of the new members has stored the incarnations that it knows
//     (leader.storedIncarnations). X could otherwise recover again with a lower number, and its forgotten votes would still count.
//  4. A candidate gives up when another configuration takes effect (Replica.membersInForce). It could otherwise count a
//     forgotten promise without ever hearing from a node that knows of the recovery.
//
// internal/explore/recovery.pml has a model.

// quorum returns the number of peers that must reply to a recovery request. They must include a node of every quorum
// that this replica belongs to, and any two recovery quorums must share a node.
func (rc *recovery) quorum() int {
	c := rc.members.current()
	n, q := c.nodes.size(), Quorums{c.prepare, c.accept, c.fast}
	if n == 2 && c.nodes.has(rc.self) {
		return meetsAll(n, q) // every recovery asks the same peer
	}
	return recoveryQuorum(n, q, rc.c.Mode)
}

// HealQuorum returns the size of a recovery quorum: the number of other initial members that must reply to guarantee
// that one of them knows of any vote that this replica has lost. A cluster of two needs only the peer.
func (c Config) HealQuorum() int {
	return recoveryQuorum(len(c.Nodes), c.Quorums.of(len(c.Nodes)), c.Mode)
}

func recoveryQuorum(n int, q Quorums, m Mode) int {
	need := max(majority(n), meetsAll(n, q))
	if m == ModeFast { // require enough replies to identify the one value that a fast quorum may have chosen
		need = max(need, 2*(n-q.Fast)+1)
	}
	return need
}

// meetsAll returns how many of n nodes it takes to include a node of every quorum.
func meetsAll(n int, q Quorums) int { return n - min(q.Prepare, q.Accept) + 1 }

// configSlots identifies the configuration in effect and the newest one.
type configSlots struct{ current, newest wire.Slot }

func (ms *membership) slots() configSlots { return configSlots{ms.current().Slot, ms.newest().Slot} }

// outdated reports whether the configurations have changed since the attempt began.
func (rc *recovery) outdated() bool { return rc.state.configs != rc.members.slots() }

// coversChanges reports whether the ordinary replies include a node of every quorum of each configuration that may follow
// the current one. found holds the merged replies. If nodes are missing, it makes the replica ask them.
func (rc *recovery) coversChanges(found []foundVote) bool {
	h := rc.members.chosen()
	changes := h[1:len(h):len(h)]
	for i := range found {
		if v := &found[i]; v.Ballot != 0 && v.Value.IsMembers() {
			s := rc.promises.from + wire.Slot(i)
			h = h.After(s, v.Value, rc.c.Alpha)
			if m := h[len(h)-1]; m.Slot == s {
				changes = append(changes, m)
			}
		}
	}
	replied := rc.replied() &^ rc.state.bestEffort
	for _, c := range changes {
		n := len(c.Members)
		missing := meetsAll(n, rc.members.quorumsOf(n))
		for _, m := range c.Members {
			if i := rc.index(m.Node); i >= 0 && replied.has(i) {
				missing--
			}
		}
		if missing > 0 {
			rc.state.future = rc.members.announce(c.Members)
			return false
		}
	}
	return true
}

// sendInitialMembers tells recovering node i the initial configuration, if that is still in effect and i is joining. No slot
// holds that configuration, so the node could not learn whose replies it needs.
func (rc *recovery) sendInitialMembers(i int) {
	if c := rc.members.current(); c.Slot == 0 && c.nodes != 0 && !c.nodes.has(i) {
		rc.members.sendConfiguration(rc.nodes[i], c)
	}
}

// lacksInitialMembers reports whether this replica is recovering and does not know the configuration in effect.
func (rc *recovery) lacksInitialMembers() bool {
	return rc.state.on() && rc.members.current().nodes == 0
}

// adoptInitialMembers takes the initial configuration from a member's message, as it would from a snapshot.
func (rc *recovery) adoptInitialMembers(m *wire.Message) {
	c, _, err := wire.ParseMembership(m.Members)
	if err == nil && c.Slot == 0 && len(c.All()) <= membersMax && rc.lacksInitialMembers() {
		rc.members.configs[0] = rc.members.configure(c)
		rc.members.updateNodeSets()
	}
}

// noteRecovering notes that peer i cannot help, because it is recovering too.
func (rc *recovery) noteRecovering(i int) {
	rc.state.others = rc.state.others.with(i)
	rc.checkStuck()
}

// noteIntact undoes noteRecovering.
func (rc *recovery) noteIntact(i int) {
	if rc.state.others.has(i) {
		rc.state.others = rc.state.others.without(i)
		rc.state.stuck = false
	}
}

// checkStuck emits EventCannotHeal once if too few peers are able to reply.
func (rc *recovery) checkStuck() {
	if !rc.lostVotes() || rc.state.stuck {
		return
	}
	members := rc.members.current().nodes
	left := (members &^ rc.state.others).without(rc.self).size()
	if members.size() <= 1 || left >= rc.quorum() { // with one member, it may be catching up with a cluster that has grown
		return
	}
	why := fmt.Sprintf("%d of %d nodes may have lost votes, but recovery needs %d other nodes with intact logs",
		members.size()-left, members.size(), rc.quorum())
	rc.state.stuck = true
	rc.event(Event{Kind: EventCannotHeal, Reason: why})
}

// storedIncarnations returns the nodes that have stored the members' incarnations since the change in progress began. This replica had
// stored those that it knew then by changing.mark.
func (l *leader) storedIncarnations() nodeSet {
	if l.incarnations.knownTo(&wire.Message{}, l.members.current().all()) {
		return ^nodeSet(0)
	}
	return l.change.stored.with(l.self)
}
