package identity

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// A directory succeeds another one only when its node completes a recovery. Until then the peers keep their record of the
// earlier directory, which may yet come back. They tell the recovering node the start count in that record, and the node
// continues from there. The jump at the end of the recovery (startsSkipped) then puts the new directory ahead of all others.
//
// A node without a cluster UUID records a recovering peer at once, because it could not tell the recovered peer from a node
// of another cluster.

// These keys hold the start count and the run ID that the sender has on record for the receiver.
const (
	metStartsKey = "met_starts"
	metRunKey    = "met_run"
)

// compareRecoveries orders two start counts of one node by the recoveries and invitations that they include. The counts of
// two directories say no more than that, because each counts its own starts.
func compareRecoveries(a, b uint64) int { return cmp.Compare(a/startsSkipped, b/startsSkipped) }

// Succeeds reports whether the node has completed a recovery between the other start and s.
func (s Start) Succeeds(other Start) bool { return compareRecoveries(s.Count, other.Count) > 0 }

// awaitsRecovery reports whether the peer with identity s must complete its recovery before this node records it.
func (st *state) awaitsRecovery(peer wire.NodeID, s transport.Standing) bool {
	if s.Flags&transport.Suspect == 0 {
		return false
	}
	// Until the UUID is confirmed, a peer without any record would pass as new if it were emptied again.
	_, met := st.own.met[peer]
	return st.own.confirmed || st.own.uuid != 0 && met
}

// forgottenStart returns the start count that the peer with identity s has on record for this node, and whether the
// node's directory lacks that start. A directory that is one start behind repeats the count, with another run ID.
func (st *state) forgottenStart(s transport.Standing) (count uint64, forgotten bool) {
	count, err := strconv.ParseUint(s.Details.Get(metStartsKey), 10, 64)
	if err != nil || st.foreign(s) {
		return 0, false
	}
	// A node that has met only non-members is unjudged, and still has the count of its previous run.
	if count != st.own.starts || st.unjudged {
		return count, count > st.own.starts
	}
	run, err := strconv.ParseUint(s.Details.Get(metRunKey), 10, 64)
	return count, err == nil && run != st.runID
}

// continueCount raises a recovering node's start count to the highest that a peer has on record. That erases the evidence
// of a rollback, so the same write saves the need to recover, which so far may be only in the log.
func (d *decision) continueCount() error {
	var known uint64
	for _, s := range d.heard {
		if count, forgotten := d.forgottenStart(s); forgotten {
			known = max(known, count)
		}
	}
	if !d.recovering || known == 0 {
		return nil
	}
	why := fmt.Sprintf("a peer knows of start %d of this node: its data directory is empty or an older copy", known)
	if err := d.saveProof(why); err != nil {
		return err
	}
	if known <= d.own.starts {
		return nil
	}
	return d.put(func(r *record) { r.starts = known })
}
