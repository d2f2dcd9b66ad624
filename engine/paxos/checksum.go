package paxos

import (
	"github.com/paxbench/paxbench/wire"
)

// This file maintains the log checksum: a running checksum over the values that a replica has learned, in slot order.
// Heartbeats carry the checksum up to the sender's chosen prefix. If two replicas have learned different values for the
// same slots, agreement has been broken by a bug or by memory corruption that no frame CRC caught. Continuing would
// spread the damage, so one of the replicas must stop. (PhxPaxos sends a similar checksum with its values.)
//
// A majority decides which replica stops (divergence.go). A snapshot stores the checksum up to its slot. Those of older
// builds do not, and the checksum is then unknown until it restarts, which it does every wire.ChainLength slots.

// audit checks that all replicas have learned the same values. This file maintains the checksums, and divergence.go
// handles a mismatch.
type audit struct {
	*env
	log      *slotLog
	members  *membership
	election *election
	host     interface{ becomePassive(why string) }

	checksums  checksums
	divergence divergence
}

// checksums holds the log checksums that a replica compares with its peers.
type checksums struct {
	last       uint32 // checksum up to the end of the chosen prefix, or 0 if unknown
	boundaries [boundariesKept]boundary
	base       boundary // the slot of the snapshot, or the last one trimmed since
}

// boundariesKept is the number of completed checksum intervals whose final checksum a replica remembers, even after
// their slots are trimmed.
const boundariesKept = 4

// boundary is a slot and the checksum up to that slot.
type boundary struct {
	slot     wire.Slot
	checksum uint32
}

// extendChecksum adds slot s, the next slot of the chosen prefix, to the checksum.
func (a *audit) extendChecksum(s wire.Slot, e *entry) {
	e.checksum = nextChecksum(a.checksums.last, s, e.frame)
	a.advance(s, e.checksum)
}

// advance notes the checksum up to slot s, the new end of the chosen prefix.
func (a *audit) advance(s wire.Slot, checksum uint32) {
	a.checksums.last = checksum
	if checksum != 0 && s%wire.ChainLength == 0 {
		a.sendBoundary(s)
	}
}

// nextChecksum returns the checksum up to slot s, given the one up to the slot before. Either is 0 if it is unknown.
func nextChecksum(last uint32, s wire.Slot, f *wire.Buffer) uint32 {
	if last == 0 && s%wire.ChainLength != 1 {
		return 0 // the checksum restarts every ChainLength slots; wait for the next restart
	}
	return wire.ChainCRC(last, s, f)
}

// resume continues from a snapshot of slot s. checksum is the one stored in the snapshot, or 0.
func (a *audit) resume(s wire.Slot, checksum uint32) {
	a.checksums.last, a.checksums.base = checksum, boundary{s, checksum}
}

// trim keeps the checksum up to slot s, which is about to be trimmed. In an idle group, s may be the only slot that
// heartbeats refer to.
func (a *audit) trim(s wire.Slot) {
	if s > a.checksums.base.slot {
		a.checksums.base = boundary{s, a.checksumAt(s)}
	}
}

// sendBoundary remembers and broadcasts the checksum at slot s, the end of an interval.
func (a *audit) sendBoundary(s wire.Slot) {
	a.checksums.boundaries[s/wire.ChainLength%boundariesKept] = boundary{s, a.checksums.last}
	if a.members.voters.has(a.self) {
		a.members.broadcast(&wire.Message{Kind: wire.KindSum, Slot: s, Round: uint64(a.checksums.last)}, 0)
	}
}

// checksumAt returns the checksum up to slot s, or 0 if it is not known.
func (a *audit) checksumAt(s wire.Slot) uint32 {
	if a.divergence.on && s == a.divergence.slot { // the slot may have been trimmed since the check began
		return a.divergence.checksum
	}
	if b := a.checksums.boundaries[s/wire.ChainLength%boundariesKept]; b.slot == s {
		return b.checksum
	}
	if b := a.checksums.base; b.slot == s {
		return b.checksum
	}
	checksum, _ := a.log.checksumAt(s)
	return checksum
}

// compareChecksum compares the checksum in a peer's message with our own. It does nothing if this replica has not
// learned the slot yet or no longer holds it, and leaves the comparison to a later heartbeat.
func (a *audit) compareChecksum(m *wire.Message) {
	own := a.checksumAt(m.Chosen)
	if m.Chain == 0 || own == 0 || own == m.Chain {
		return
	}
	a.onSum(&wire.Message{From: m.From, Slot: m.Chosen, Round: uint64(m.Chain)}, a.index(m.From))
}
