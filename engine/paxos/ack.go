package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file delivers the acceptor's votes to the learners: to other nodes in an Accepted message, and to the local
// learner through a queue. In both cases delivery waits until the vote is durable.

// acknowledge queues the Accepted message for our vote in slot s at ballot b. from is the index of the node that
// requested the vote. tag identifies the value at a fast ballot and is 0 otherwise.
func (a *acceptor) acknowledge(from int, b wire.Ballot, s wire.Slot, tag uint64) {
	to := a.audience(from, tag)
	if to.has(a.self) {
		if !a.hasCounted(s, b) {
			a.own.push(ownRecord{slot: s, ballot: b, lsn: a.disk.lsn, tag: tag})
		}
		to &^= nodeSet(0).with(a.self)
	}
	if to != 0 && !a.ack.add(to, b, s, tag) {
		a.flushAck()
		a.ack = ackRun{to, b, s, 1, tag}
	}
}

// hasCounted reports whether our own vote in slot s at ballot b has already been counted. A repeated Accept must not
// queue that vote again.
func (a *acceptor) hasCounted(s wire.Slot, b wire.Ballot) bool {
	e := a.log.get(s)
	return e != nil && (e.votes.ballot == b && e.votes.nodes.has(a.self) || e.votersAt(b).has(a.self))
}

// audience returns the nodes to notify of a vote. from is the index of the node that requested the vote. At a fast
// ballot (tag != 0), the coordinator is notified too.
func (a *acceptor) audience(from int, tag uint64) nodeSet {
	to := a.members.learners(from)
	if i := a.index(a.promised.Node()); tag != 0 && i >= 0 {
		to = to.with(i)
	}
	return to
}

// flushAck sends the queued Accepted message. The caller holds the message back until our latest record is durable, and
// by then all the votes that it acknowledges are durable too.
func (a *acceptor) flushAck() {
	if run := a.ack; run.count > 0 {
		a.ack = ackRun{}
		gate := a.disk.lsn
		if plant.Is(plant.AckBeforeSync) {
			gate = 0
		}
		if plant.Is(plant.BallotReadLate) {
			run.ballot = a.promised
		}
		kind := wire.KindAccepted
		if run.tag != 0 {
			kind = wire.KindFastAccepted
		}
		a.sendTo(run.to, &wire.Message{
			Kind: kind, Ballot: run.ballot, Slot: run.first, Count: run.count, Tag: run.tag,
			Incarnations: a.incarnations.stamp,
		}, gate)
	}
}

// endOutput sends the queued acknowledgement and resets the per-Output state. It is called just before Replica.Output
// returns.
func (a *acceptor) endOutput() {
	a.flushAck()
	a.reported = 0
}

// ackRun is a run of consecutive slots with votes at the same ballot, acknowledged by a single Accepted. It stores the
// ballot of the votes so that a later promise in the same Output cannot change the message.
type ackRun struct {
	to     nodeSet
	ballot wire.Ballot
	first  wire.Slot
	count  uint32
	// tag is 0 unless the ballot is fast. Then it identifies the value in slot first, and the following slots hold the
	// values tag+1, tag+2 and so on.
	tag uint64
}

// add appends slot s to the run if s continues it, and reports whether it did.
func (a *ackRun) add(to nodeSet, b wire.Ballot, s wire.Slot, tag uint64) bool {
	if a.count == 0 || a.to != to || a.ballot != b || s != a.first+wire.Slot(a.count) || a.count >= wire.WindowMax {
		return false
	}
	if tag != 0 && tag != a.tag+uint64(a.count) || tag == 0 && a.tag != 0 {
		return false
	}
	a.count++
	return true
}

// ownRecords queues our own votes and per-slot promises until their records are durable.
type ownRecords struct {
	q    []ownRecord
	head int
}

// ownRecord is one of our own votes or promises. It stores the ballot because the slot may have moved to another ballot
// by the time the record is durable.
type ownRecord struct {
	slot    wire.Slot
	ballot  wire.Ballot
	lsn     wire.LSN
	tag     uint64 // identifies the value of a vote at a fast ballot; otherwise 0
	promise bool
}

func (o *ownRecords) clear() { o.q, o.head = o.q[:0], 0 }

func (o *ownRecords) push(r ownRecord) {
	if o.head > 0 && o.head == len(o.q) {
		o.clear()
	}
	if o.head > 64 && o.head > len(o.q)/2 { // compact, or a queue that never empties would grow without bound
		o.q = append(o.q[:0], o.q[o.head:]...)
		o.head = 0
	}
	o.q = append(o.q, r)
}

// pop removes and returns the oldest entry if its record is durable.
func (o *ownRecords) pop(durable wire.LSN) (ownRecord, bool) {
	if o.head == len(o.q) || o.q[o.head].lsn > durable {
		return ownRecord{}, false
	}
	o.head++
	return o.q[o.head-1], true
}
