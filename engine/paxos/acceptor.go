package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// acceptor promises and votes (Paxos Made Simple, section 2.2).
//
//	phase 1b   Prepare(b): if it admits b, it promises b and reports its votes
//	phase 2b   Accept(b, slot, value): if it admits b, it votes and acknowledges the vote (ack.go)
//
// An answer leaves only when the records behind it are durable: each is gated by the number of the last record so far.
type acceptor struct {
	*env
	log          *slotLog // the votes, and the promises for single slots
	members      *membership
	incarnations *incarnations
	learner      *learner

	promised wire.Ballot // for all slots: no vote below
	highest  wire.Ballot // the highest promise for a single slot
	own      ownRecords  // our votes, which count here once they are durable

	// In the current output:
	ack      ackRun  // votes that are not acknowledged yet
	reported nodeSet // nodes that were sent a promise
}

// admits reports whether ballot b, at which m was sent, is at least the promise (P1a). If not, it rejects m.
func (a *acceptor) admits(m *wire.Message, b wire.Ballot) bool {
	if a.refuses(b) {
		a.reject(m, b, a.promised)
		return false
	}
	return true
}

// refuses reports whether a ballot above b was promised for all slots.
func (a *acceptor) refuses(b wire.Ballot) bool { return refuses(a.promised, b) }

// reject tells a node that leads or proposes at ballot b which ballot it has to exceed.
func (a *acceptor) reject(m *wire.Message, b, promised wire.Ballot) {
	a.count.stale++
	a.send(m.From, &wire.Message{Kind: wire.KindReject, Ballot: b, Slot: m.Slot, Promised: promised}, 0)
}

// promise raises the promise to b and records it together with the chosen prefix.
//
// The prefix has to go with it. Slots learned from an announcement at the old ballot get no vote at the new one, so no
// later record would tell a restarted replica that they are chosen, and every slot above them would stay uncertain for
// ever.
func (a *acceptor) promise(b wire.Ballot) wire.LSN {
	a.promised = b
	a.incarnations.recorded = true
	if plant.Is(plant.PromiseNotRecorded) || plant.Is(plant.BallotNotRecorded) && b.Node() == a.c.Self {
		return a.disk.lsn
	}
	return a.record(wire.PromiseRecord(a.c.Cluster, a.c.Group, a.c.Self, b, a.recordedPrefix(), a.incarnations.stamp))
}

// renew records the present promise again, for the sake of the chosen prefix and the incarnations that go with it.
func (a *acceptor) renew() wire.LSN { return a.promise(a.promised) }

// report sends every vote from slot from on to a candidate, or to a replica that heals. One answer is a burst of a
// few parts; the other asks again for what comes after it. Each part covers a range of slots, and the ranges join
// without a gap, so parts of different answers can't be combined into one that lacks a slot.
//
// Why bursts: with a window of large batches, a whole promise is larger than the queues between two nodes. They would
// drop its end each time, and nobody would ever be elected.
func (a *acceptor) report(kind wire.Kind, to int, b wire.Ballot, from wire.Slot) {
	if a.reported.has(to) {
		return // once per output: a promise is large, and a repeated request asks for the same
	}
	a.reported = a.reported.with(to)
	from = max(from, 1)
	gate := a.disk.lsn
	parts := a.cutPromise(from)
	for i := range parts {
		p := &parts[i]
		a.send(a.nodes[to], &wire.Message{
			Kind: kind, Ballot: b, Slot: from, Trimmed: a.learner.trimmed,
			Part: uint16(i), Parts: uint16(len(parts)), First: p.first, Last: p.last, Votes: p.votes, Incarnations: a.incarnations.stamp,
		}, gate)
	}
}

// promisePart is a part of a promise: every vote in the slots first to last, encoded.
type promisePart struct {
	first, last wire.Slot
	votes       []byte
}

// PromiseBurst is how many parts an acceptor sends in answer to one Prepare.
const PromiseBurst = 4

// cutPromise encodes the votes from slot from on in at most PromiseBurst parts of about Config.PromiseBytes.
func (a *acceptor) cutPromise(from wire.Slot) []promisePart {
	parts := []promisePart{{first: from, last: ^wire.Slot(0)}}
	for s := max(from, a.log.base); s <= a.log.last(); s++ {
		e := a.log.get(s)
		if e.frame == nil || e.frame == evicted && plant.Is(plant.EvictedIsNoVote) {
			continue
		}
		v := e.vote(s)
		p := &parts[len(parts)-1]
		if len(p.votes) > 0 && len(p.votes)+wire.VoteSize(v) > a.c.PromiseBytes {
			p.last = s - 1
			if len(parts) == PromiseBurst {
				return parts
			}
			parts = append(parts, promisePart{first: s, last: ^wire.Slot(0)})
			p = &parts[len(parts)-1]
		}
		p.votes = wire.AppendVote(p.votes, v)
	}
	return parts
}

// vote records the vote that m asks for, unless it was cast before. It reports whether m's sender may be told of a
// vote. For a slot that is only in a snapshot there is nothing to record: it is chosen, and another vote for the chosen
// value is true.
func (a *acceptor) vote(m *wire.Message) bool {
	if m.Slot <= a.learner.trimmed {
		return true
	}
	if e := a.log.get(m.Slot); (e == nil || !e.chosen && e.ballot != m.Ballot) && a.learner.full(m.Slot) && !e.fits(m.Frame) {
		a.count.refused++
		a.learner.missed(m.Ballot, m.Slot)
		return false
	}
	e := a.log.ensure(m.Slot)
	if e.frame != nil && (e.chosen || e.ballot == m.Ballot) {
		if !e.agrees(m) {
			a.count.stale++
			return false
		}
		if e.ballot == m.Ballot {
			return true
		}
	}
	a.cast(e, m.Slot, m.Ballot, m.Scope, m.Chosen, m.Frame.Retain())
	return true
}

// cast puts a vote into the log and records it. The Accept frame is both the value and the record, and the log keeps
// the caller's reference. chosen is the chosen prefix that the frame announces.
func (a *acceptor) cast(e *entry, s wire.Slot, b wire.Ballot, scope wire.Scope, chosen wire.Slot, accept *wire.Buffer) {
	a.log.put(e, accept, b)
	a.record(wire.Record{Kind: wire.KindAccept, Group: a.c.Group, Ballot: b, Slot: s, Chosen: chosen, Scope: scope, Frame: accept.Retain()})
}

// adopt records another node's vote as ours, unless this replica still has one of the same or a higher ballot.
func (a *acceptor) adopt(s wire.Slot, v wire.Vote) {
	e := a.log.ensure(s)
	if e.chosen || e.frame != nil && e.ballot >= v.Ballot {
		return
	}
	v.Slot = s
	rec := wire.VoteRecord(a.c.Cluster, a.c.Group, a.c.Self, v)
	a.log.put(e, rec.Frame.Retain(), v.Ballot)
	a.record(rec)
}

// lastVoted is the highest slot in which this replica has voted, or knows the chosen value.
func (a *acceptor) lastVoted() wire.Slot {
	for s := a.log.last(); s > a.learner.chosen; s-- {
		if e := a.log.get(s); e.frame != nil {
			return s
		}
	}
	return a.learner.chosen
}

// tellVoted answers how far this replica has voted. That includes votes that are not durable yet, of which others may
// soon hear.
func (a *acceptor) tellVoted(to wire.NodeID, b wire.Ballot, round uint64) {
	a.send(to, &wire.Message{Kind: wire.KindHeartbeatAck, Ballot: b, Slot: a.lastVoted(), Round: round}, 0)
}

// onPrepareSlot answers phase 1 for one slot alone, and reports whether this replica has promised. If the slot is known
// to be chosen, the proposer gets its value instead.
func (a *acceptor) onPrepareSlot(m *wire.Message) (promised bool) {
	if m.Slot <= a.learner.trimmed {
		a.reportSlot(m.From, m.Ballot, m.Slot) // it says that the slot is trimmed
		return false
	}
	e := a.log.ensure(m.Slot)
	if e.chosen {
		a.learner.teach(m.From, m.Slot, e)
		return false
	}
	higher, news := e.prepare(m.Ballot, a.promised)
	if higher != 0 {
		a.reject(m, m.Ballot, higher)
		return false
	}
	if news {
		a.promiseSlot(m.Slot, e, m.Ballot)
	}
	a.reportSlot(m.From, m.Ballot, m.Slot)
	return true
}

// promiseSlot raises the promise for one slot to b and records it, together with the chosen prefix: see
// promise.
func (a *acceptor) promiseSlot(s wire.Slot, e *entry, b wire.Ballot) wire.LSN {
	a.raiseSlot(e, b)
	if plant.Is(plant.SlotPromiseNotRecorded) {
		return a.disk.lsn
	}
	a.incarnations.recorded = true
	return a.record(wire.SlotPromiseRecord(a.c.Cluster, a.c.Group, a.c.Self, b, s, a.learner.chosen, a.incarnations.stamp))
}

// promiseOwn is promiseSlot for our own ballot. The mode counts the promise once it is durable.
func (a *acceptor) promiseOwn(s wire.Slot, e *entry, b wire.Ballot) wire.LSN {
	lsn := a.promiseSlot(s, e, b)
	a.own.push(ownRecord{slot: s, ballot: b, lsn: lsn, promise: true})
	return lsn
}

// raiseSlot raises the promise for one slot to b.
func (a *acceptor) raiseSlot(e *entry, b wire.Ballot) {
	e.promised, e.sent = b, a.now
	a.highest = max(a.highest, b)
}

// reportSlot sends our vote in one slot to a proposer.
func (a *acceptor) reportSlot(to wire.NodeID, b wire.Ballot, s wire.Slot) {
	m := wire.Message{
		Kind: wire.KindPromise, Ballot: b, Slot: s, Trimmed: a.learner.trimmed, Parts: 1, First: s, Last: s, Incarnations: a.incarnations.stamp,
	}
	if e := a.log.get(s); e != nil && e.frame != nil {
		m.Votes = wire.AppendVote(nil, e.vote(s))
	}
	a.send(to, &m, a.disk.lsn)
}

// promisedIn is the promise that holds in a slot.
func (a *acceptor) promisedIn(e *entry) wire.Ballot { return e.promisedUnder(a.promised) }

// highestPromise is at least every ballot that this replica has promised in any slot.
func (a *acceptor) highestPromise() wire.Ballot { return max(a.promised, a.highest) }
