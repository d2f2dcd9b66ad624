package paxos

import (
	"cmp"

	"github.com/paxbench/paxbench/wire"
)

// This file holds what the replica knows about the links to its peers, and the rules that follow from it: when a frame
// may be sent again, how much may be sent, and how long a peer may be silent. Paxos is safe without it.
// docs/internals/flow-control.md explains the design.

// Link describes the link to a peer. With the zero value, the replica relies on its timeouts alone.
type Link struct {
	Window    int  // bytes that the link takes at a time; if 0, the peer has no flow control
	Backlog   int  // bytes of values that are queued or in flight
	Bandwidth int  // bytes that the link carries in a second
	RoundTrip int  // in ticks
	Held      int  // age in ticks of the oldest value in Backlog, rounded up
	PeerHeld  int  // the same for the values that the peer is sending to us
	Busy      bool // large frames are moving slowly, so the peer is up but its messages may be late
	Degraded  bool // the peer would be a slow leader, so it is the last choice for a successor
}

// link is a Link, and what follows from its recent states.
type link struct {
	Link
	dialed   wire.DialState
	arrived  horizon // the peer has had time to read what was sent before this
	answered horizon // in both directions, there has also been time for a disk write and a reply
}

// horizon is a tick before which everything that was sent on a link had left it, as of one or two periods ago.
type horizon struct{ settled, pending, at uint64 }

func (h *horizon) advance(now uint64, held int, period uint64) {
	if now-h.at >= period {
		*h = horizon{h.pending, now - min(now, uint64(held)), now}
	}
}

// holds reports whether a frame sent at the given tick may still be on its way. A frame can enter the link one tick
// after the replica has produced it.
func (k *link) holds(h *horizon, sent uint64) bool { return k.Window != 0 && h.settled <= sent+1 }

// room returns the bytes that may be added to the link. It allows a second window, which waits to refill the first.
func (k *link) room() int { return 2*k.Window - k.Backlog }

// Links tells the replica the current state of the link to each peer. Call it before each batch of inputs.
func (r *Replica) Links(state func(peer wire.NodeID) Link) {
	for i, n := range r.nodes {
		if i == r.self {
			continue
		}
		p := &r.peers[i]
		p.link.Link = state(n)
		resend := uint64(r.c.RetransmitTicks)
		p.link.arrived.advance(r.now, p.link.Held, max(resend/4, 1))
		p.link.answered.advance(r.now, max(p.link.Held, p.link.PeerHeld), max(resend/2, 1)+min(p.writeTicks, resend))
	}
}

// SetDialState tells the replica what the transport has observed when it last connected to a peer.
func (r controls) SetDialState(peer wire.NodeID, s wire.DialState) {
	if i := r.index(peer); i >= 0 {
		r.peers[i].link.dialed = s
	}
}

// Congested reports whether the peers whose links have room do not form a quorum. More proposals would then only wait.
func (r *Replica) Congested() bool {
	roomy, full := nodeSet(0).with(r.self), false
	for i := range r.peers {
		if p := &r.peers[i]; p.link.Window != 0 && p.link.room() <= 0 {
			full = true
		} else if !r.silent(i, p.heard, uint64(r.c.ElectionTicks)) {
			roomy = roomy.with(i)
		}
	}
	if l := r.proposer.leading; l != nil && !l.standby.engaged {
		roomy &^= r.aux.nodes
	}
	return full && !r.members.canChoose(roomy)
}

// busyElections limits how long a busy link excuses a peer's silence, in multiples of ElectionTicks. The data may belong
// to another group, and prove nothing about this one.
const busyElections = 8

// excused reports whether peer i, last heard at the given tick, may only seem silent because its link is busy.
func (x *env) excused(i int, heard uint64) bool {
	return i >= 0 && x.peers[i].link.Busy && x.now-heard < busyElections*uint64(x.c.ElectionTicks)
}

// silent reports whether peer i has not replied for the given ticks since it was heard, not counting the round trip.
func (x *env) silent(i int, heard, ticks uint64) bool {
	return x.now-heard >= ticks+uint64(x.peers[i].link.RoundTrip) && !x.excused(i, heard)
}

// farthest returns the longest round trip to one of the peers, in ticks.
func (x *env) farthest(peers nodeSet) (ticks uint64) {
	for i := range x.peers {
		if peers.has(i) {
			ticks = max(ticks, uint64(x.peers[i].link.RoundTrip))
		}
	}
	return ticks
}

// answering returns the peers that are not silent, or all peers if each of them is. The round trip to a silent peer is
// no longer measured, and its last samples may be far too high.
func (x *env) answering() (set nodeSet) {
	for i := range x.peers {
		if i != x.self && !x.silent(i, x.peers[i].heard, uint64(x.c.ElectionTicks)) {
			set = set.with(i)
		}
	}
	return cmp.Or(set, ^nodeSet(0))
}

// expired reports whether work that began at the given tick, and needs values to cross the links, has had the given
// ticks. Two round trips do not count, and neither does the wait for values that a busy link got within those ticks.
func (x *env) expired(began, ticks uint64) bool {
	deadline := began + ticks + 2*x.farthest(x.answering())
	for i := range x.peers {
		if k := &x.peers[i].link; k.Busy && k.holds(&k.answered, deadline) {
			return false
		}
	}
	return x.now >= deadline
}

// sendValue sends f, a frame with the value of e's slot, to the peers in the set.
func (x *env) sendValue(e *entry, f *wire.Buffer, to nodeSet) {
	e.sent = x.now
	x.sendFrameTo(f, 0, to)
	x.noteSent(e, to)
}

// noteSent notes that the value of e's slot has been sent to the peers in the set.
func (x *env) noteSent(e *entry, to nodeSet) {
	to = to.without(x.self)
	if e.sentTo&to != 0 {
		e.sentTo = 0 // otherwise a peer that keeps asking would make the slot seem held for the others
	}
	e.sentAt, e.sentTo = x.now, e.sentTo|to
	for i := range x.peers {
		if to.has(i) {
			x.peers[i].link.Backlog += int(e.size)
		}
	}
}

// onItsWay reports whether the link to peer i may still hold e's value.
func (x *env) onItsWay(e *entry, i int) bool {
	k := &x.peers[i].link
	return e.sentTo.has(i) && k.holds(&k.arrived, e.sentAt)
}

// onItsWayToAll reports whether the set has answering peers, and the link to each of them may still hold e's value.
func (x *env) onItsWayToAll(e *entry, to nodeSet) bool {
	to = to.without(x.self) & x.answering()
	for i := range x.peers {
		if to.has(i) && !x.onItsWay(e, i) {
			return false
		}
	}
	return to != 0
}

// resendsDoubled is how often the timeout for resending a slot doubles.
const resendsDoubled = 2

// resendDue reports whether the Accept for e's slot, last sent at the given tick, must be sent again to the peers in the
// set, which have not voted. It waits as long as the link to one of them holds the frame, unless that peer is silent.
func (x *env) resendDue(e *entry, sent uint64, to nodeSet) bool {
	if x.advancedAt >= sent { // peers that had no space for the slot may have some now, so do not back off
		e.resends = 0
	}
	if x.now-sent < uint64(x.c.RetransmitTicks)<<e.resends {
		return false
	}
	for i := range x.peers {
		if p := &x.peers[i]; to.has(i) && p.link.holds(&p.link.answered, sent) &&
			!x.silent(i, p.heard, uint64(x.c.ElectionTicks)) {
			return false
		}
	}
	e.resends = min(e.resends+1, resendsDoubled)
	return true
}

// resendFrame sends f, the Accept for e's slot, again to the peers in the set whose links no longer hold it.
func (x *env) resendFrame(e *entry, f *wire.Buffer, to nodeSet) {
	for i := range x.peers {
		if i == x.self || x.onItsWay(e, i) {
			to = to.without(i)
		}
	}
	if x.count.resent += uint64(to.size()); to != 0 {
		x.sendFrameTo(f, 0, to)
		x.noteSent(e, to)
	}
}
