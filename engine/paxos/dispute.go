package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// dispute is how replicas that have learned different values find out which of them has to stop. The sums of the chain
// (chain.go) don't say which. The majority does: it has what was chosen.
//
// Every replica tells the others its sum at the end of each chain, so every slot that it has learned is compared,
// however it came by the value. Heartbeats compare earlier. A replica that finds another sum than its own begins a
// dispute: it votes for nothing, leads nobody, and asks all members for their sum up to that slot. If a majority has
// its own sum, it goes on, and the others find out by theirs. If a majority has another sum, it stops. If all have
// answered and there is no majority, all stop.
//
// Builds up to 994317a don't know these messages. Until every member runs a newer one (Compare), a replica that hears
// another sum stops at once.
type dispute struct {
	on    bool
	slot  wire.Slot
	sum   uint32   // of the values up to slot, here
	told  []uint32 // by node index: theirs; 0: not heard
	asked uint64   // tick of the last question
}

// Compare tells the replica that every member understands messages about sums.
func (r *Replica) Compare() { r.audit.sums.on = true }

// asks marks a Sum that wants an answer.
const asks = 1 << 32

// onSum compares another replica's sum up to a slot with our own.
func (a *audit) onSum(m *wire.Message, from int) {
	if m.Round&asks != 0 {
		a.election.abstains(m.From)
	}
	own, theirs, d := a.sumAt(m.Slot), uint32(m.Round), &a.dispute
	if own == 0 {
		return
	}
	if m.Round&asks != 0 {
		a.send(m.From, &wire.Message{Kind: wire.KindSum, Slot: m.Slot, Round: uint64(own)}, 0)
	}
	switch {
	case theirs != own && !a.peers[from].astray && (!d.on || m.Slot < d.slot):
		a.beginDispute(m.Slot, own)
	case !d.on || m.Slot != d.slot:
		return
	}
	if d.on {
		d.told[from] = theirs
		a.countSums()
	}
}

// beginDispute ends this replica's part in votes until a majority has told its sum up to slot s.
func (a *audit) beginDispute(s wire.Slot, own uint32) {
	a.host.standAside("another node has learned other values")
	a.dispute = dispute{on: true, slot: s, sum: own, told: make([]uint32, wire.NodesMax)}
	a.event(Event{Kind: EventDispute, Slot: s})
	a.askSums()
}

func (a *audit) askSums() {
	d := &a.dispute
	d.asked = a.now
	a.sendTo(a.witnesses().without(a.self), &wire.Message{Kind: wire.KindSum, Slot: d.slot, Round: uint64(d.sum) | asks}, 0)
}

// tick is Tick during a dispute.
func (a *audit) tick() {
	if a.now-a.dispute.asked >= uint64(a.c.RetransmitTicks) {
		a.askSums()
	}
}

// stateReplaced ends a dispute about a slot that a snapshot of another node replaces, with all that was learned here. The
// others may hold that slot only in snapshots as well, and could never tell its sum.
func (a *audit) stateReplaced(s wire.Slot) {
	if a.dispute.on && a.dispute.slot <= s {
		a.dispute = dispute{}
		a.election.restart()
	}
}

func (a *audit) status(st *Status) {
	if d := &a.dispute; d.on {
		st.Suspect = fmt.Sprintf("another node has learned other values up to slot %d, and a majority has yet to say which are right", d.slot)
		st.HealQuorum = a.witnesses().without(a.self).size() // fewer, if they agree with each other
		for _, sum := range d.told {
			if sum != 0 {
				st.Healing++
			}
		}
	}
}

// witnesses is the nodes whose sums decide a dispute: the members. A joining node may know no members yet, and then
// asks its contacts.
func (a *audit) witnesses() nodeSet {
	if m := a.members.current().nodes; m != 0 {
		return m
	}
	return (nodeSet(1)<<len(a.nodes) - 1).without(a.self)
}

// countSums ends the dispute if the sums told so far decide it.
func (a *audit) countSums() {
	d, witnesses := &a.dispute, a.witnesses()
	need, silent := majority(witnesses.size()), 0
	votes := map[uint32]int{}
	if witnesses.has(a.self) {
		votes[d.sum] = 1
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
	for sum, n := range votes {
		if best = max(best, n); n >= need && sum != d.sum {
			panic(fmt.Sprintf("BUG: paxos: this node has learned other values than a majority of the members: the sums up to slot %d are %08x here and %08x there;"+
				" its data is of no use: %s", d.slot, d.sum, sum, a.members.afresh()))
		}
	}
	switch {
	case votes[d.sum] >= need:
		for i, sum := range d.told {
			if sum != 0 && sum != d.sum {
				a.peers[i].astray = true
				a.event(Event{Kind: EventAstray, Peer: a.nodes[i], Slot: d.slot})
			}
		}
		a.dispute = dispute{}
		a.election.restart()
	case silent == 0 || best+silent < need:
		panic(fmt.Sprintf("BUG: paxos: the members have learned different values, and no majority has the same: the sums up to slot %d are %08x here and %08x there; compare their logs (paxbench wal inspect)",
			d.slot, d.sum, d.told))
	}
}
