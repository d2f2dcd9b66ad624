package identity

import (
	"fmt"
	"strconv"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// A voter on an empty directory or an old copy waits for the members that it knows, which may all have been removed. So the
// current members tell it in the handshake that it is a voter, which starts its recovery. The sender's cluster must be
// running, or a leftover node could keep a new cluster from bootstrapping.

// voterInKey holds the slot of the sender's newest configuration, if the receiver is a voter.
const voterInKey = "voter_in"

// voterIn returns the value of voterInKey. It is 0 if group 1 has not added the peer, so that a moved directory is not
// taken for an old copy.
func (v *view) voterIn() wire.Slot {
	if !v.Members.Used(v.peer) {
		return 0
	}
	return v.Members.Slot
}

// namesVoter reports whether this node tells v.peer that it is a voter. A cluster of two has no leader without the peer.
func (st *state) namesVoter(v view) bool {
	running := v.Leader != 0 && v.Leader != v.peer || len(v.Members.Members) == 2
	return running && v.member && v.Members.Slot != 0 && !st.recovering
}

// emptyVoter returns the recovery reason of an empty node that a peer knows as a voter.
func emptyVoter(peer wire.NodeID) string {
	return fmt.Sprintf("its data directory is empty, and node %d knows it as a voting member", peer)
}

// votersAhead counts the voters that name this node as a voter in a configuration that it has not learned.
func (d *decision) votersAhead() (n int) {
	for _, s := range d.heard {
		slot, _ := strconv.ParseUint(s.Details.Get(voterInKey), 10, 64)
		ourVoter := s.Flags&flagVotes != 0 && s.Founding == d.own.uuid
		if ourVoter && wire.Slot(slot) > d.v.Members.Slot {
			n++
		}
	}
	return n
}

// checkNamedVoter starts the recovery of a waiting node that a peer names as a voter, and gives it the cluster's UUID.
func (d *decision) checkNamedVoter(peer wire.NodeID, s transport.Standing) error {
	slot, err := strconv.ParseUint(s.Details.Get(voterInKey), 10, 64)
	if err != nil {
		return nil
	}
	serving := s.Flags&flagServing != 0
	// A directory that was moved during a change may have voted for the change without learning the outcome. A single peer
	// is too few for a recovery, so the node waits for its witnesses. If two peers know a newer configuration, the node
	// recovers, because its witnesses may have been removed.
	mayHaveVoted := wire.Slot(slot) <= d.v.Last
	predatesChange := wire.Slot(slot) > d.v.Members.Slot && (!mayHaveVoted || d.votersAhead() >= 2)
	switch {
	case d.recovering:
	case d.v.Alone(d.node): // it may have chosen values on its own, so checkClaim stops it
		return nil
	case (d.unverified() || d.emptyJoiner()) && (serving || d.v.knows):
		err = d.startRecovery(emptyVoter(peer))
	case d.copied && serving && s.Founding == d.own.uuid && predatesChange:
		err = d.startRecovery("its data directory is a copy from before a membership change")
	default:
		return nil
	}
	if err != nil {
		return err
	}
	return d.join(s)
}
