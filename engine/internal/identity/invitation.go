package identity

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// A joining node with an empty directory cannot tell whether it is new or is a voter that has lost its data. Its peers
// cannot tell either, because they may have been down while it was added. Only a leader can tell, after a quorum has
// confirmed that it still leads. The node therefore ignores all frames until a leader sends it an invitation. The
// invitation contains the ID of the node's current directory, so one that was sent before the data was lost is not
// accepted.

// invitation returns the number in an invitation to a directory, from the cluster with the given UUID.
//
// The invited node takes its UUID from the last handshake under the sender's ID. It cannot verify that ID while it lacks
// the sender's address, so the handshake may have been with a node of another cluster. The number then does not match.
func invitation(directory, uuid uint64) uint64 { return directory ^ uuid }

// emptyJoiner reports whether this node joins and believes that it has never voted. If a member knows it as a voter, it may
// have lost its data. That holds even if the directory was once invited.
func (st *state) emptyJoiner() bool {
	return st.joining && st.empty && !st.recovering && !plant.Is(plant.UninvitedVotes)
}

// uninvited reports whether this node is waiting for an invitation.
func (st *state) uninvited() bool { return st.emptyJoiner() && !st.own.cleared }

// stranger reports whether this node is waiting for an invitation, and has not been configured with the peer. It takes
// neither its UUID nor its settings from such a peer, which may be left over from an old cluster that had this address.
func (st *state) stranger(v view) bool { return st.uninvited() && !v.knows }

// join stores the UUID of the cluster that this node joins, unless it has one. s is the identity of a member. The node
// must do this before it acts on that member's frames, which may bring it the UUID of an earlier cluster.
func (d *decision) join(s transport.Standing) error {
	if d.own.uuid != 0 || s.Founding == 0 || plant.Is(plant.JoinsWithoutUUID) && s.Flags&flagUncounted != 0 {
		return nil
	}
	return d.put(func(r *record) { r.uuid, r.confirmed = s.Founding, s.Flags&transport.Closed != 0 })
}

// Uninvited reports whether this node is still waiting for a leader's invitation to join. While it is, the caller must
// pass each frame to Invited before processing it. Uninvited takes no lock once it has returned false.
func (b *Registry) Uninvited() bool {
	if b.invited.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.invited.Store(!b.uninvited())
	return b.uninvited()
}

// startsPerSlot converts the slot in an invitation into a start count. A directory that is invited later thus gets a
// much higher start count than an earlier one (see Invited).
const startsPerSlot = 16 * startsSkipped

// Invited handles a frame that arrives while this node is waiting for an invitation, and reports whether the node may
// process it. If the frame is an invitation, number is the number in it and slot is the leader's applied slot.
// Otherwise both are 0.
//
// A read replica may abandon its directory and start over on an empty one. Invited adds a multiple of slot to the start
// count, so the newer directory always has the higher count. If the node is later promoted and restarted on the
// abandoned directory, its peers see that the count is too low.
func (b *Registry) Invited(peer wire.NodeID, number uint64, slot wire.Slot) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s, heard := b.heard[peer]
	// The sender may have been admitted before this node took its UUID from another cluster's node.
	fits := heard && number == invitation(b.own.directory, s.Founding) && !b.foreign(s)
	if !fits {
		if number != 0 {
			b.again[peer] = true // s may be outdated, or another process's
		}
		return false
	}
	if b.apply(view{}, func(d *decision) { d.verdict = d.join(s) }).verdict != nil ||
		b.c.Descriptor != nil && b.agreeWith(s) != nil {
		return false
	}
	if b.put(func(r *record) { r.cleared, r.starts = true, r.starts+uint64(slot)*startsPerSlot }) != nil {
		return false
	}
	b.newlyInvited.Store(true)
	return true
}

// NewlyInvited reports whether a leader has invited this node since it started. The node was not a voter then, so it has
// lost no votes. A stored invitation does not prove that, because the directory may be a copy from before a promotion.
// Like Invited, it assumes that no invitation stays in flight while the node is promoted and then rolled back.
func (b *Registry) NewlyInvited() bool { return b.newlyInvited.Load() }

// checkInvitation handles invitations during a handshake. If the peer is waiting for an invitation, it asks the node to
// send one. If this node has yet to vote but the peer knows it as a voter, this node has lost its data. It then starts
// recovery.
func (d *decision) checkInvitation(peer wire.NodeID, s transport.Standing) error {
	if s.Flags&flagUninvited != 0 && d.v.running {
		d.actions = append(d.actions, actInvite)
	}
	if d.emptyJoiner() && s.Flags&transport.Forgotten != 0 {
		return d.startRecovery(emptyVoter(peer))
	}
	return nil
}
