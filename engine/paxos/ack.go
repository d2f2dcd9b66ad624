package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// How the acceptor's votes reach the learners: by an Accepted message to other nodes, and through a queue to our own.
// Both wait until the vote is durable.

// acknowledge queues the Accepted for a vote that node index from asked for. At a fast ballot, tag names the value; else
// it is 0.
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

// hasCounted reports whether our own vote in slot s at ballot b was counted already. A repeated Accept must not queue
// it again.
func (a *acceptor) hasCounted(s wire.Slot, b wire.Ballot) bool {
	e := a.log.get(s)
	return e != nil && (e.votes.ballot == b && e.votes.nodes.has(a.self) || e.votersAt(b).has(a.self))
}

// audience is the nodes that are told of a vote which node index from asked for. At a fast ballot the coordinator is
// among them.
func (a *acceptor) audience(from int, tag uint64) nodeSet {
	to := a.members.learners(from)
	if i := a.index(a.promised.Node()); tag != 0 && i >= 0 {
		to = to.with(i)
	}
	return to
}

// flushAck sends the queued Accepted. It waits for every record so far, which includes those of its votes.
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
			Kind: kind, Ballot: run.ballot, Slot: run.first, Count: run.count, Tag: run.tag, Incarnations: a.incarnations.stamp,
		}, gate)
	}
}

// endOutput is called before the output is handed out.
func (a *acceptor) endOutput() {
	a.flushAck()
	a.reported = 0
}

// ackRun is a run of neighbouring slots with votes at one ballot, which one Accepted tells of. It holds the ballot of
// the votes, so a later promise in the same output can't change what it says.
type ackRun struct {
	to     nodeSet
	ballot wire.Ballot
	first  wire.Slot
	count  uint32
	tag    uint64 // at a fast ballot the tag of the first slot's value, the others count up from it; else 0
}

// add adds slot s to the run, and reports whether it continues the run.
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

// ownRecords queues our own votes, and our promises for single slots, until their records are durable.
type ownRecords struct {
	q    []ownRecord
	head int
}

// ownRecord is our own vote or promise. It names its ballot, because the slot may have moved on to another one when the
// record is durable.
type ownRecord struct {
	slot    wire.Slot
	ballot  wire.Ballot
	lsn     wire.LSN
	tag     uint64 // of the value, at a fast ballot; else 0
	promise bool
}

func (o *ownRecords) clear() { o.q, o.head = o.q[:0], 0 }

func (o *ownRecords) push(r ownRecord) {
	if o.head > 0 && o.head == len(o.q) {
		o.clear()
	}
	if o.head > 64 && o.head > len(o.q)/2 { // or the queue would grow as long as it never runs empty
		o.q = append(o.q[:0], o.q[o.head:]...)
		o.head = 0
	}
	o.q = append(o.q, r)
}

// pop returns the next one whose record is durable.
func (o *ownRecords) pop(durable wire.LSN) (ownRecord, bool) {
	if o.head == len(o.q) || o.q[o.head].lsn > durable {
		return ownRecord{}, false
	}
	o.head++
	return o.q[o.head-1], true
}
