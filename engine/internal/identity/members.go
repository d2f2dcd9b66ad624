package identity

import (
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// This file holds the parts of the handshake that depend on who the members are.

// Flags that this package adds to an identity. old_peers.go has bits 20 and 28.
const (
	flagUninvited transport.Flags = 1 << (21 + iota) // the node is joining, and is waiting for an invitation
	flagUncounted                                    // the node has not counted its start yet (see postponeCount)
	// the node's votes are intact, so it can help another node to recover
	flagIntact
	// the sender's cluster has, or once had, a member with the receiver's ID
	flagClaims
	flagVotes   // the sender is a voter in its cluster
	flagServing // the sender's cluster has a leader other than the receiver
	// the answering node knows that the connecting node has been removed
	flagRemoved
)

// verdicts are the flags with which an answering node reports what it has concluded about the node that dialed it.
const verdicts = transport.Judges | transport.Forgotten | transport.Older | flagRemoved

// Cluster is what a Registry needs from the running node. Its methods are called with the Registry locked, so they must
// not call back into the Registry.
type Cluster interface {
	// View returns this node's view of group 1.
	View() View
	// Knows reports whether any group accepts messages from the given node.
	Knows(wire.NodeID) bool
	// Removed reports whether every group has removed the node.
	Removed(wire.NodeID) bool

	// Dismiss is called when a member reports that this node has been removed.
	Dismiss()
	// Invite is called when a joining peer is waiting for an invitation, which must carry the given number.
	Invite(peer wire.NodeID, number uint64)
	// ForeignPeer is called when a peer from a cluster with a different UUID expects a present or former member of that
	// cluster at this node's address. serving reports whether the peer's cluster has a leader.
	ForeignPeer(peer wire.NodeID, serving bool)
	// Outgrown is called when a peer with this cluster's UUID claims to be a voter, although this node believes that it
	// is the only voter.
	Outgrown(peer wire.NodeID)
}

// View is a node's view of one group. It may be outdated.
type View struct {
	Members wire.Membership // the newest configuration; empty if a joining node does not know it yet
	Leader  wire.NodeID     // 0 if no leader is known
	Last    wire.Slot       // the last slot in the log, which need not be chosen
	// the voters are still the initial members, and there are enough of them to help one recover
	Unchanged bool
	// Witnesses is how many other voters this node must hear from to be sure of reaching a member of every quorum that
	// includes this node.
	Witnesses int
}

// Alone reports whether the given node is the only voter.
func (v *View) Alone(id wire.NodeID) bool { return len(v.Members.Members) == 1 && v.Members.Has(id) }

// mayDismiss reports whether this node believes a peer that says it was removed. A leftover node of an earlier cluster
// must not stop a new one, so this node needs evidence that the peer belongs to its cluster. A node without data or
// without an identity file cannot have such evidence. An empty initial member instead waits until so many peers agree
// that it could not bootstrap a cluster without one of them.
func (st *state) mayDismiss(peer wire.NodeID, s transport.Standing) bool {
	if st.own.uuid != 0 && s.Founding == st.own.uuid || st.own.met[peer].directory == s.Directory || st.older {
		return true
	}
	agreeing := 0
	for _, s := range st.heard {
		if s.Flags&flagRemoved != 0 {
			agreeing++
		}
	}
	return st.empty && (st.joining || agreeing >= st.recoveryQuorum)
}

// checkClaim looks for evidence that this node has accidentally started a second cluster, after losing its data or
// being restored from an old copy. The evidence comes from the members of the real cluster, which keep dialing this
// node's address. A node that awaits init has started nothing, even if it is the only initial member.
func (d *decision) checkClaim(s transport.Standing) {
	const claims = flagClaims | transport.Closed
	if !d.v.running || s.Flags&(claims|transport.Empty) != claims || d.recovering || d.unverified() || d.awaitsInit() {
		return
	}
	switch v := &d.v; {
	case s.Founding != d.own.uuid && !v.knows:
		d.actions, d.serving = append(d.actions, actForeignPeer), s.Flags&flagServing != 0
	case s.Founding == d.own.uuid && s.Flags&flagVotes != 0 && v.Alone(d.node) && !v.Members.Removes(v.peer):
		d.actions = append(d.actions, actOutgrown)
	}
}

// Belongs reports whether the peer has presented this cluster's UUID and has data. It always returns true until the
// UUID is confirmed. If it returns false, it also schedules a new check of the peer by Review, because the identity
// from the last handshake may be outdated.
func (b *Registry) Belongs(peer wire.NodeID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.heard[peer]
	if !b.own.confirmed || s.Founding == b.own.uuid && hasData(s) {
		return true
	}
	b.again[peer] = true
	return false
}

// JudgeAgain schedules a new check of a peer that has just become a member or a voter. The peer was admitted with
// weaker checks while its votes did not count, and its address may not have been verified.
func (b *Registry) JudgeAgain(peer wire.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.heard[peer]; ok {
		b.again[peer] = true
	}
}

// Review repeats the handshake checks whose outcome may have changed since. It calls the function ask to fetch a peer's
// identity, and the function part to disconnect a peer that is no longer acceptable. Call it periodically.
func (b *Registry) Review(ask func(wire.NodeID) (transport.Standing, error), part func(wire.NodeID)) {
	_ = b.UpdateRecovering(func() bool { return b.recovering }) // retries a failed save, and so does the next call
	for _, p := range b.toReview() {
		switch s, err := ask(p.id); {
		case p.again && (err != nil || s.Life != p.runID):
			part(p.id) // the connected process may be an impostor, so force a new handshake
		case err != nil:
		case b.Check(p.id, s) != nil && p.again:
			part(p.id)
		}
	}
}

// reviewed is a peer whose identity must be fetched again.
type reviewed struct {
	id    wire.NodeID
	runID uint64 // run ID of the process that was admitted
	again bool   // disconnect the peer if the check fails; if false, only refresh its identity
}

func (b *Registry) toReview() (list []reviewed) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.apply(b.view(b.node), (*decision).retryStart)
	for id, s := range b.heard {
		if s.Founding == b.own.uuid {
			// Repeat the check, which had no effect if this node did not lead at the handshake.
			b.apply(b.view(id), func(d *decision) { d.checkClaim(s) })
		}
	}
	for id, changing := range b.changing {
		if changing && !b.again[id] && b.view(id).knows {
			b.again[id] = false
		}
	}
	for _, id := range slices.Sorted(maps.Keys(b.again)) {
		list = append(list, reviewed{id, b.heard[id].Life, b.again[id]})
	}
	clear(b.again)
	return list
}
