package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// The chain of sums: each replica sums up the values that it has learned, in slot order. Heartbeats carry the sum up to
// the sender's chosen prefix. If two replicas have learned different values for the same slots, agreement is broken, by
// a bug or by damage in memory that no frame's CRC saw. Going on would spread it, so one of them has to stop. (PhxPaxos
// carries such a checksum with its values.)
//
// A majority decides which one stops (dispute.go). The chain begins anew every wire.ChainLength slots, so it needs no
// place in snapshots: a replica that has one, and not the slots before it, compares from the next beginning on.

// audit checks that all replicas have learned the same values. This file keeps the sums; dispute.go acts on a difference.
type audit struct {
	*env
	log      *slotLog
	members  *membership
	election *election
	host     interface{ standAside(why string) }

	sums    sums
	dispute dispute
}

// sums is what a replica compares with others.
type sums struct {
	on      bool   // every member understands messages about sums
	last    uint32 // of the values of the chosen prefix (chain.go); 0: not known
	borders [bordersKept]border
}

// bordersKept is how many ends of chains a replica remembers the sums of. The slots themselves may be trimmed.
const bordersKept = 4

// border is the end of a chain.
type border struct {
	slot wire.Slot
	sum  uint32
}

// extendChain adds slot s, the next of the chosen prefix, to the sum.
func (a *audit) extendChain(s wire.Slot, e *entry) {
	if a.sums.last == 0 && s%wire.ChainLength != 1 {
		return // it has begun in slots that are not here
	}
	a.sums.last = wire.ChainCRC(a.sums.last, s, e.frame)
	e.sum = a.sums.last
	if s%wire.ChainLength == 0 {
		a.tellBorder(s)
	}
}

// breakChain notes that slots were skipped. The sum is unknown until the next chain begins.
func (a *audit) breakChain() { a.sums.last = 0 }

// tellBorder tells the others the sum at the end of a chain.
func (a *audit) tellBorder(s wire.Slot) {
	a.sums.borders[s/wire.ChainLength%bordersKept] = border{s, a.sums.last}
	if a.sums.on && a.members.voters.has(a.self) {
		a.members.broadcast(&wire.Message{Kind: wire.KindSum, Slot: s, Round: uint64(a.sums.last)}, 0)
	}
}

// sumAt is the sum of the chain up to slot s; 0: not known, or no longer known.
func (a *audit) sumAt(s wire.Slot) uint32 {
	if a.dispute.on && s == a.dispute.slot { // perhaps trimmed since
		return a.dispute.sum
	}
	if b := a.sums.borders[s/wire.ChainLength%bordersKept]; b.slot == s {
		return b.sum
	}
	if e := a.log.get(s); e != nil && e.prefix {
		return e.sum
	}
	return 0
}

// compareChain compares the sum in another replica's message with our own. If this replica has not learned that far yet,
// or no longer holds the slot, a later heartbeat will do.
func (a *audit) compareChain(m *wire.Message) {
	e := a.log.get(m.Chosen)
	if m.Chain == 0 || e == nil || !e.prefix || e.sum == 0 || e.sum == m.Chain {
		return
	}
	if i := a.index(m.From); a.sums.on {
		a.onSum(&wire.Message{From: m.From, Slot: m.Chosen, Round: uint64(m.Chain)}, i)
		return
	}
	panic(fmt.Sprintf("BUG: paxos: node %d has learned other values than this one: the sums up to slot %d are %08x there and %08x here; one of the two must not go on: compare their logs",
		m.From, m.Chosen, m.Chain, e.sum))
}
