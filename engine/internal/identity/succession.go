package identity

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/paxbench/paxbench/engine/transport"
)

// A directory succeeds another one only when its node completes a recovery. Until then the peers keep their record of the
// earlier directory, which may yet come back. They tell the recovering node the start count in that record, and the node
// continues from there. The jump at the end of the recovery (startsSkipped) then puts the new directory ahead of all others.
//
// This applies once the cluster UUID is confirmed. Builds up to 801ef620 record a recovering peer at once.

// metStartsKey holds the start count that the sender has on record for the receiver.
const metStartsKey = "met_starts"

// compareRecoveries orders two start counts of one node by the recoveries and invitations that they include. The counts of
// two directories say no more than that, because each counts its own starts.
func compareRecoveries(a, b uint64) int { return cmp.Compare(a/startsSkipped, b/startsSkipped) }

// Succeeds reports whether the node has completed a recovery between the other start and s.
func (s Start) Succeeds(other Start) bool { return compareRecoveries(s.Count, other.Count) > 0 }

// awaitsRecovery reports whether the peer with identity s must complete its recovery before this node records it.
func (st *state) awaitsRecovery(s transport.Standing) bool {
	const flags = transport.Suspect | flagContinuesCount
	return st.own.confirmed && s.Flags&flags == flags
}

// continueCount raises a recovering node's start count to the highest that a peer has on record. That erases the evidence
// of a rollback, so the same write saves the need to recover, which so far may be only in the log.
func (d *decision) continueCount() error {
	var known uint64
	for _, s := range d.heard {
		if count, err := strconv.ParseUint(s.Details.Get(metStartsKey), 10, 64); err == nil && !d.foreign(s) {
			known = max(known, count)
		}
	}
	if !d.recovering || known <= d.own.starts {
		return nil
	}
	if d.own.recoveryReason == "" || d.own.recoveryReason == reasonCopy { // an operator could overrule both
		why := fmt.Sprintf("a peer knows of start %d of this node: its data directory is empty or an older copy", known)
		if err := d.startRecovery(why); err != nil {
			return err
		}
	}
	return d.put(func(r *record) { r.starts = known })
}
