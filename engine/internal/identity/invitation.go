package identity

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// A joining node with an empty directory cannot tell whether it is new or was a voter that has lost its data. Its peers
// cannot tell either, because they may have been down while it was added. Only a leader can, after a quorum has
// confirmed that it still leads. The node therefore ignores all frames until a leader invites it. An invitation names
// the directory, so the leader's check is known to be more recent than any loss.

// uninvited reports whether this node is waiting for an invitation.
func (b *Registry) uninvited() bool {
	return b.c.Joining && b.empty && !b.recovering && !b.own.cleared && !plant.Is(plant.UninvitedVotes)
}

// Uninvited reports whether this node must ignore its peers' frames, except as Invited allows. It is cheap once it has
// returned false.
func (b *Registry) Uninvited() bool {
	if b.invited.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.invited.Store(!b.uninvited())
	return b.uninvited()
}

// startsPerSlot spaces the start counts of a node's successive directories (see Invited).
const startsPerSlot = 16 * startsSkipped

// Invited handles a frame that arrives while this node is uninvited, and reports whether the node may process it. If
// the frame is an invitation, directory is the directory that it names and slot is the leader's applied slot. Otherwise
// both are 0. Builds up to ba983e5 send no invitations, so any frame from them counts as one.
//
// A read replica may start over on a new directory. The slot gives each new directory a higher start count, so that the
// peers can recognize an abandoned one after the node has been promoted.
func (b *Registry) Invited(peer wire.NodeID, directory uint64, slot wire.Slot) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if directory != b.own.directory && (b.heard[peer].Flags&flagInvites != 0 || b.joinsNative()) {
		return false
	}
	return b.put(func(r *record) { r.cleared, r.starts = true, r.starts+uint64(slot)*startsPerSlot }) == nil
}

// joinsNative reports whether a member has said that its cluster refuses the builds that send no invitations.
func (b *Registry) joinsNative() bool {
	for _, s := range b.heard {
		if s.Details.Get(nativeKey) != "" && hasData(s) {
			return true
		}
	}
	return false
}

// checkInvitation starts recovery if this node is uninvited and a member knows it as a voter. The node can then learn
// and report that it has to be replaced. It also arranges an invitation for a peer that is waiting for one.
func (b *Registry) checkInvitation(peer wire.NodeID, s transport.Standing) error {
	if s.Flags&flagUninvited != 0 && b.c.Cluster != nil {
		b.c.Cluster.Invite(peer, s.Directory)
	}
	if b.uninvited() && s.Flags&transport.Forgotten != 0 {
		return b.startRecovery(fmt.Sprintf("its data directory is empty, and node %d knows it as a voting member", peer))
	}
	return nil
}
