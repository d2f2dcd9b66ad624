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

// saveProof is like startRecovery, for proof that the directory is outdated. A node that is recovering already saves it
// too, unless it has a reason that no operator can overrule.
func (d *decision) saveProof(why string) error {
	if d.own.recoveryReason != "" && d.own.recoveryReason != reasonCopy {
		return nil
	}
	return d.startRecovery(why)
}

// Outdated saves proof from outside the handshake that the directory is outdated.
func (b *Registry) Outdated(why string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.apply(view{}, func(d *decision) { d.verdict = d.saveProof(why) }).verdict
}

// NeedsPeers reports whether the node has a saved reason to recover that an operator's word would not overrule.
func (b *Registry) NeedsPeers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.recoveryReason != "" && !b.acceptsVouch()
}
