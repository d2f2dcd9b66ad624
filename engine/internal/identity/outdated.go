package identity

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/transport"
)

// A node hears the verdict on its directory from the peers that it dials. After a rollback, it may know none of the members
// that remember its later starts, and they would refuse it for ever. So a member that has refused a node as an older copy
// says so in its next handshake, whichever side dials.

// outdatedKey holds the run ID and the start count with which the sender has refused the receiver.
const outdatedKey = "outdated"

// startName identifies a start. It changes with a restart and with a recovery, so a report that arrives late has no effect.
func startName(s transport.Standing) string { return fmt.Sprintf("%x.%x", s.Life, s.Starts) }

// outdatedStart returns the value of outdatedKey for v.peer, or "" if there is none.
func (st *state) outdatedStart(v view) string {
	s, heard := st.heard[v.peer]
	if !heard || !v.knows || st.checkHistory(v, s) != transport.Older {
		return ""
	}
	return startName(s)
}

// reportedOutdated reports whether the peer with identity s has found that this node runs on an older copy.
func (d *decision) reportedOutdated(s transport.Standing) bool {
	switch {
	case s.Flags&transport.Older != 0:
		return true
	case d.v.Alone(d.node): // see checkNamedVoter
		return false
	case d.v.removed, s.Founding == 0, s.Founding != d.own.uuid:
		return false
	}
	return s.Details.Get(outdatedKey) == startName(d.identity(view{}, transport.Standing{}))
}
