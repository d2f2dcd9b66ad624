package identity

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// This file decides whether an initial member with an empty directory is new or has lost its votes.

// Unverified reports whether this node has an empty directory and still needs its peers to confirm that it has never
// voted.
func (b *Registry) Unverified() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.unverified()
}

// AwaitsClearance reports whether this node admits no peer, because it is unverified and knows that the cluster has data (see
// mayBeLate). It takes no lock once the node is verified.
func (b *Registry) AwaitsClearance() bool {
	if b.verified.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.verified.Store(!b.unverified())
	return b.unverified() && b.knowsOfData(b.initialMembers != nil)
}

func (st *state) unverified() bool {
	return st.empty && !st.recovering && !st.own.cleared && !st.joining
}

// missing returns the initial members that an unverified node is still waiting for. It waits for none once a recovery
// quorum has shown a confirmed UUID, because it then has certainly lost its data.
func (st *state) missing() (ids []wire.NodeID) {
	const confirms = transport.Judges | transport.Closed
	confirming := map[uint64]int{}
	for _, s := range st.heard {
		if hasData(s) && s.Flags&confirms == confirms {
			confirming[s.Founding]++
			if confirming[s.Founding] >= st.recoveryQuorum {
				return nil
			}
		}
	}
	for _, id := range st.initialMembers {
		if _, ok := st.heard[id]; !ok && id != st.node && st.unverified() {
			ids = append(ids, id)
		}
	}
	return ids
}

// witness reports whether this node, whose directory is empty, is known not to have lost data, so that other empty
// nodes can trust its response. That requires at least one peer with data. Every such peer must also have confirmed
// that it does not remember this node on a different directory.
func (st *state) witness() bool {
	return st.heardAny(hasData) && !st.heardAny(func(s transport.Standing) bool {
		return hasData(s) && (s.Flags&transport.Judges == 0 || knewEarlier(s))
	})
}

// knewEarlier reports whether a peer's identity s proves that this node, whose directory is empty, once had data.
// Either the peer has met this node with a different directory, or the peer's cluster UUID is confirmed, which requires
// every member to have stored it.
func knewEarlier(s transport.Standing) bool {
	return s.Flags&(transport.Forgotten|transport.Closed) != 0
}

// mayBeLate reports whether this node, whose directory is empty, is connecting to a cluster that already has data, and
// so must first find out whether it was a member before.
//
// There is one exception. If the only peers with data remember this node on a different directory, it may still connect
// to other empty nodes, because the operator is bootstrapping the cluster again. The exception does not apply to an
// unattended start (Config.InitialMembers), where no operator made that decision.
func (st *state) mayBeLate(s transport.Standing) bool {
	return hasData(s) || st.knowsOfData(st.initialMembers != nil)
}

// mayBootstrap reports whether this node and its empty peers are enough to bootstrap a cluster. Until then they must not
// connect: one of them may have been wiped, and another may go on to join the nodes with data, and count its promise.
func (st *state) mayBootstrap() bool {
	empty := 1
	for _, s := range st.heard {
		if !hasData(s) && s.Flags&transport.Joining == 0 && !st.foreign(s) {
			empty++
		}
	}
	return empty >= st.recoveryQuorum
}

// knowsOfData reports whether any peer has data, or is empty but has heard of data. If the argument is false, it
// ignores peers with data that remember this node on a different directory.
func (st *state) knowsOfData(remembered bool) bool {
	return st.heardAny(func(s transport.Standing) bool {
		if hasData(s) {
			return remembered || s.Flags&transport.Forgotten == 0
		}
		return s.Flags&transport.Witness != 0 || s.Founding != 0 && st.own.uuid == 0
	})
}

// checkEmpty determines whether this node, whose directory is empty, has ever voted. Any peer that counted one of its
// votes would remember it, so nothing is decided until Config.RecoveryQuorum peers have responded. If no node has data,
// responses from empty peers count. Otherwise an empty peer counts only if it is known not to have lost data itself
// (see witness).
//
// If a peer remembers this node on a different directory, this node enters recovery, but only once
// Config.RecoveryQuorum peers with data have responded. If fewer have data, the operator may be bootstrapping the
// cluster again, and that peer may be left over from the old cluster.
func (d *decision) checkEmpty(uuid uint64) error {
	responded, withData, forgotten := 0, 0, wire.NodeID(0)
	data := d.knowsOfData(true)
	// Beside a confirmed UUID, data without a UUID is from another cluster or an older copy, and must not be counted.
	confirmed := d.heardAny(func(s transport.Standing) bool { return hasData(s) && s.Flags&transport.Closed != 0 })
	for id, s := range d.heard {
		switch {
		case s.Flags&transport.Judges == 0:
			continue
		case hasData(s) && s.Founding == 0 && d.own.met[id].directory == s.Directory:
			// This node met the peer while both were empty. Its data comes from a new bootstrap, and says nothing
			// about an earlier cluster.
		case hasData(s) && (s.Founding == 0 && !confirmed || s.Founding != 0 && (s.Founding == uuid || uuid == 0)):
			withData++
		case hasData(s), data && s.Flags&transport.Witness == 0:
			continue
		}
		responded++
		if knewEarlier(s) {
			forgotten = max(forgotten, id)
		}
	}
	if forgotten == 0 && responded < d.recoveryQuorum || forgotten != 0 && withData < d.recoveryQuorum {
		return nil
	}
	if forgotten != 0 {
		if err := d.startRecovery(fmt.Sprintf("its data directory is empty, and node %d has met it on another one",
			forgotten)); err != nil {
			return err
		}
	}
	return d.put(func(r *record) { r.cleared = true })
}
