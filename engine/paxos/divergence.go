package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// divergence is the state of a divergence check, by which replicas that have learned different values find out which of
// them must stop. A checksum mismatch (checksum.go) does not show which replica is wrong. The majority decides, because
// it holds the values that were chosen.
//
// Every replica broadcasts its checksum at the end of each checksum interval, so every learned slot is compared no
// matter how the replica obtained the value. Heartbeats allow an earlier comparison. A replica that sees a mismatch
// starts a divergence check: it stops voting and leading, and asks all members for their checksum up to that slot. If a
// majority agrees with it, it resumes, and the divergent replicas find out through their own checks. If a majority has
// a different checksum, it stops. If no checksum can reach a majority, all replicas stop.
type divergence struct {
	on       bool
	slot     wire.Slot
	checksum uint32   // our checksum up to slot
	told     []uint32 // each peer's checksum by node index, or 0 if it has not replied
	asked    uint64   // tick of the last request
}

// DivergenceError is the value that a replica panics with when it finds that the members disagree about a chosen value.
// Lost votes can cause that, for example after an operator has restored an older copy of a data directory. The replica
// cannot continue, but its caller may recover from the panic, call Close and report the error.
type DivergenceError struct{ Reason string }

func (e *DivergenceError) Error() string { return "BUG: paxos: " + e.Reason }

// diverged returns the *DivergenceError to panic with when nodes disagree about a chosen value.
func diverged(format string, args ...any) *DivergenceError {
	return &DivergenceError{fmt.Sprintf(format, args...)}
}

// replyRequested is a flag bit in the Round field of a checksum (KindSum) message. It asks the receiver to reply with
// its own checksum.
const replyRequested = 1 << 32

// onSum compares a peer's checksum up to m.Slot with our own.
func (a *audit) onSum(m *wire.Message, from int) {
	if m.Round&replyRequested != 0 {
		a.election.notePassive(m.From)
	}
	own, theirs, d := a.checksumAt(m.Slot), uint32(m.Round), &a.divergence
	if own == 0 {
		return
	}
	if m.Round&replyRequested != 0 {
		a.send(m.From, &wire.Message{Kind: wire.KindSum, Slot: m.Slot, Round: uint64(own)}, 0)
	}
	switch {
	case theirs != own && !a.peers[from].diverged && (!d.on || m.Slot < d.slot):
		a.beginDivergenceCheck(m.Slot, own)
	case !d.on || m.Slot != d.slot:
		return
	}
	if d.on {
		d.told[from] = theirs
		a.countChecksums()
	}
}

// beginDivergenceCheck asks all members for their log checksum up to slot s, and stops this replica from voting until a
// majority agrees. own is this replica's checksum.
func (a *audit) beginDivergenceCheck(s wire.Slot, own uint32) {
	a.host.becomePassive("another node has learned different values")
	a.divergence = divergence{on: true, slot: s, checksum: own, told: make([]uint32, wire.NodesMax)}
	a.event(Event{Kind: EventDispute, Slot: s})
	a.requestChecksums()
}

func (a *audit) requestChecksums() {
	d := &a.divergence
	d.asked = a.now
	a.sendTo(a.witnesses().without(a.self),
		&wire.Message{Kind: wire.KindSum, Slot: d.slot, Round: uint64(d.checksum) | replyRequested}, 0)
}

// tick repeats the request for checksums during a divergence check.
func (a *audit) tick() {
	if a.now-a.divergence.asked >= uint64(a.c.RetransmitTicks) {
		a.requestChecksums()
	}
}

// stateReplaced is called after a peer's snapshot at slot s is installed. It cancels a checksum comparison for any slot
// up to s, because the snapshot has replaced the values in doubt. The comparison might also never finish, because the
// peers may have trimmed the slot.
func (a *audit) stateReplaced(s wire.Slot) {
	if a.divergence.on && a.divergence.slot <= s {
		a.divergence = divergence{}
		a.election.restart()
	}
}

func (a *audit) status(st *Status) {
	if d := &a.divergence; d.on {
		st.Suspect = fmt.Sprintf("another node has learned different values up to slot %d; "+
			"waiting for a majority to confirm which are correct", d.slot)
		st.HealQuorum = a.witnesses().without(a.self).size() // an upper bound: fewer replies suffice if they agree
		for _, checksum := range d.told {
			if checksum != 0 {
				st.Healing++
			}
		}
	}
}

// witnesses returns the nodes whose checksums decide a divergence check, which are the members. A joining node that
// does not know the members yet uses all the nodes it knows.
func (a *audit) witnesses() nodeSet {
	if m := a.members.current().nodes; m != 0 {
		return m
	}
	return (nodeSet(1)<<len(a.nodes) - 1).without(a.self)
}

// countChecksums ends the divergence check if the checksums received so far decide it. It panics if this replica must
// stop.
func (a *audit) countChecksums() {
	d, witnesses := &a.divergence, a.witnesses()
	need, silent := majority(witnesses.size()), 0
	votes := map[uint32]int{}
	if witnesses.has(a.self) {
		votes[d.checksum] = 1
	}
	for i := range a.nodes {
		if i == a.self || !witnesses.has(i) {
			continue
		}
		if d.told[i] == 0 {
			silent++
		} else {
			votes[d.told[i]]++
		}
	}
	best := 0
	for checksum, n := range votes {
		if best = max(best, n); n >= need && checksum != d.checksum {
			panic(diverged("this node has learned different values than a majority of the members: "+
				"the log checksum up to slot %d is %08x here and %08x there; "+
				"its data is unusable: %s", d.slot, d.checksum, checksum, a.members.remedy()))
		}
	}
	switch {
	case votes[d.checksum] >= need:
		for i, checksum := range d.told {
			if checksum != 0 && checksum != d.checksum {
				a.peers[i].diverged = true
				a.event(Event{Kind: EventAstray, Peer: a.nodes[i], Slot: d.slot})
			}
		}
		a.divergence = divergence{}
		a.election.restart()
	case silent == 0 || best+silent < need:
		panic(diverged("the members have learned different values, and no majority agrees: "+
			"the log checksum up to slot %d is %08x here and %08x on the others; compare their logs (paxbench wal inspect)",
			d.slot, d.checksum, d.told))
	}
}
