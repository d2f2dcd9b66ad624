package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// acceptor makes promises and casts votes (Paxos Made Simple, section 2.2).
//
//	phase 1b  Prepare(b):             unless it promised a higher ballot, it promises b and reports its votes
//	phase 2b  Accept(b, slot, value): unless it promised a higher ballot, it votes and acknowledges the vote (ack.go)
//
// A reply must not be sent before the records it depends on are durable, so each reply is gated on the LSN of the
// latest record.
type acceptor struct {
	*env
	log          *slotLog // holds the votes and the per-slot promises
	members      *membership
	incarnations *incarnations
	learner      *learner

	promised wire.Ballot // the promise for all slots; lower ballots get no vote
	highest  wire.Ballot // the highest per-slot promise
	own      ownRecords  // our own votes, which are counted once they are durable

	recorded  wire.Slot // the chosen prefix in the latest promise record of this run
	replyRoom int64     // see controls.LimitReplies

	// The following fields are reset with each Output.
	ack      ackRun  // votes that have not been acknowledged yet
	reported nodeSet // nodes that were sent a promise
}

// admits reports whether b, the ballot of message m, is at least the ballot that this acceptor has promised (rule P1a
// of Paxos Made Simple). If b is lower, admits sends a Reject.
func (a *acceptor) admits(m *wire.Message, b wire.Ballot) bool {
	if a.refuses(b) {
		a.reject(m, b, a.promised)
		return false
	}
	return true
}

// refuses reports whether this acceptor has promised a ballot above b for all slots.
func (a *acceptor) refuses(b wire.Ballot) bool { return refuses(a.promised, b) }

// reject tells the sender of m that its ballot b was refused. promised is the ballot that the sender must exceed.
func (a *acceptor) reject(m *wire.Message, b, promised wire.Ballot) {
	a.count.stale++
	a.send(m.From, &wire.Message{Kind: wire.KindReject, Ballot: b, Slot: m.Slot, Promised: promised}, 0)
}

// promise raises the promise to b and records it together with the chosen prefix.
//
// The record must include the prefix. This replica may know that a slot is chosen only because the old leader announced
// it. The new leader does not propose in that slot again, so no later record would mark it as chosen. After a restart,
// the replica's chosen prefix would then be stuck at that slot forever.
func (a *acceptor) promise(b wire.Ballot) wire.LSN {
	a.promised, a.recorded = b, a.recordedPrefix()
	a.incarnations.recorded = true
	if plant.Is(plant.PromiseNotRecorded) || plant.Is(plant.BallotNotRecorded) && b.Node() == a.c.Self {
		return a.disk.lsn
	}
	return a.record(wire.PromiseRecord(a.c.Cluster, a.c.Group, a.c.Self, b, a.recorded, a.incarnations.forRecord()))
}

// renew writes another record of the current promise. Its purpose is to persist the chosen prefix and the incarnation
// numbers, which are part of every promise record.
func (a *acceptor) renew() wire.LSN { return a.promise(a.promised) }

// recordPrefix records that the slots up to s are chosen, unless a promise record already says so.
func (a *acceptor) recordPrefix(s wire.Slot) {
	if a.recorded < s {
		a.renew()
	}
}

// recordInherited records that the slots of the earlier configurations are chosen. A membership change is complete only
// once a quorum has that on disk. The votes alone are not enough: after a power loss, the group would need a quorum of
// its former members to choose those slots again.
func (a *acceptor) recordInherited() { a.recordPrefix(a.members.current().From - 1) }

// report sends this acceptor's votes to a candidate or to a recovering replica, which needs none outside the slots from
// through until. One reply consists of at most PromiseBurst messages, called parts. If slots remain, the receiver sends
// another request for them.
//
// Each part names the range of slots that it covers. The receiver joins only adjacent ranges, so it cannot miss a slot
// even if it combines parts of different replies.
//
// The size of a reply is limited because a promise with many large batches would overflow the queues between two nodes.
// The queues would drop its tail every time, and no node would ever be elected.
func (a *acceptor) report(kind wire.Kind, to int, b wire.Ballot, from, until wire.Slot, incarnations []byte) {
	if a.reported.has(to) {
		return // send at most one of these large replies to a node per Output; a second would be identical
	}
	if from = max(from, 1); a.reporting(to, b, from) {
		a.learner.servesUntil = a.now + uint64(a.c.RetransmitTicks)
		return
	}
	a.reported = a.reported.with(to)
	gate := a.disk.lsn
	trimmed := min(a.learner.trimmed, until)
	until = min(until, a.log.last())
	parts := a.cutPromise(from, until)
	if last := &parts[len(parts)-1]; len(last.votes) > 0 && a.peers[to].link.Window != 0 {
		a.peers[to].report = report{b, from, min(last.last, until), gate, a.now}
	}
	for i := range parts {
		p := &parts[i]
		a.send(a.nodes[to], &wire.Message{
			Kind: kind, Ballot: b, Slot: from, Trimmed: trimmed,
			Part: uint16(i), Parts: uint16(len(parts)), First: p.first, Last: p.last, Votes: p.votes,
			Incarnations: incarnations,
		}, gate)
	}
}

// report describes a reply that acceptor.report has sent.
type report struct {
	ballot      wire.Ballot
	first, last wire.Slot
	gate        wire.LSN
	sent        uint64 // tick at which it entered the link
}

// reporting reports whether the link to a peer may still hold our votes from slot s on, as reported at ballot b.
func (a *acceptor) reporting(to int, b wire.Ballot, s wire.Slot) bool {
	r, k := &a.peers[to].report, &a.peers[to].link
	return r.ballot == b && r.first <= s && s <= r.last && k.holds(&k.arrived, r.sent)
}

// reportsTick notes which replies are still waiting for the disk.
func (a *acceptor) reportsTick() {
	for i := range a.peers {
		if r := &a.peers[i].report; r.gate > a.disk.durable {
			r.sent = a.now
		}
	}
}

// promisePart is one part of a promise. It holds the encoded votes for the slots first through last.
type promisePart struct {
	first, last wire.Slot
	votes       []byte
}

// PromiseBurst is the maximum number of parts that an acceptor sends in reply to one Prepare.
const PromiseBurst = 4

// cutPromise encodes the votes in the given slots into at most PromiseBurst parts of about Config.PromiseBytes each. It
// stops early when replyRoom is used up.
func (a *acceptor) cutPromise(from, until wire.Slot) []promisePart {
	parts := []promisePart{{first: from, last: ^wire.Slot(0)}}
	for s := max(from, a.log.first()); s <= until; s++ {
		e := a.log.get(s)
		noVote := e != nil && e.frame == nil
		if noVote || plant.Is(plant.EvictedIsNoVote) && a.log.isEvicted(s) {
			continue
		}
		p := &parts[len(parts)-1]
		if len(p.votes) > 0 && a.replyRoom <= 0 {
			p.last = s - 1
			return parts
		}
		v := e.vote(s)
		if len(p.votes) > 0 && len(p.votes)+wire.VoteSize(v) > a.c.PromiseBytes {
			p.last = s - 1
			if len(parts) == PromiseBurst {
				return parts
			}
			parts = append(parts, promisePart{first: s, last: ^wire.Slot(0)})
			p = &parts[len(parts)-1]
		}
		p.votes = wire.AppendVote(p.votes, v)
		a.replyRoom -= int64(wire.VoteSize(v))
	}
	return parts
}

// vote records the vote that m requests, unless it is already recorded, and reports whether the vote may be
// acknowledged. A slot that has been trimmed into a snapshot needs no record: its value is already chosen, and
// acknowledging another vote for the chosen value is harmless.
func (a *acceptor) vote(m *wire.Message) bool {
	if m.Slot <= a.learner.trimmed {
		if a.aux.self {
			a.renew() // records the trimmed slot, or after a restart this vote would look lost (see checkVote)
		}
		return true
	}
	if e := a.log.get(m.Slot); (e == nil || !e.chosen && e.ballot != m.Ballot) && a.learner.full(m.Slot) &&
		!e.fits(m.Frame) {
		a.count.refused++
		a.learner.missed(m.Ballot, m.Slot)
		return false
	}
	e := a.log.ensure(m.Slot)
	if m.Ballot < e.ballot && !(plant.Is(plant.VoteLowersBallot) && e.holds(m.Value)) &&
		!plant.Is(plant.AcceptKeepsPromise) {
		// We have learned the slot from a higher ballot without promising it. Even a vote for the same value would be
		// unsafe, because it would lower the entry's ballot (I2 on the learner type).
		a.count.stale++
		return false
	}
	if e.frame != nil && (e.chosen || e.ballot == m.Ballot) {
		if e.mustAgree(m); e.ballot == m.Ballot {
			return true
		}
	}
	a.cast(e, m.Slot, m.Ballot, m.Scope, m.Chosen, m.Frame.Retain())
	return true
}

// cast stores a vote in the in-memory log and queues a disk record of it. Both use the Accept frame itself, without a
// copy. cast takes over the caller's reference to accept. The parameter chosen is the sender's chosen prefix, as stated
// in the frame.
func (a *acceptor) cast(e *entry, s wire.Slot, b wire.Ballot, scope wire.Scope, chosen wire.Slot, accept *wire.Buffer) {
	a.log.put(e, accept, b)
	a.record(wire.Record{Kind: wire.KindAccept, Group: a.c.Group, Ballot: b, Slot: s, Chosen: chosen, Scope: scope,
		Frame: accept.Retain()})
}

// adopt records another node's vote as our own, unless we already have a vote at the same or a higher ballot.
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

// lastVoted returns the highest slot in which this replica has voted or knows the chosen value.
func (a *acceptor) lastVoted() wire.Slot {
	for s := a.log.last(); s > a.learner.chosen; s-- {
		if e := a.log.get(s); e.frame != nil {
			return s
		}
	}
	return a.learner.chosen
}

// tellVoted sends a node the highest slot in which this replica has voted. Votes that are not durable yet are included,
// because other nodes may soon learn of them.
func (a *acceptor) tellVoted(to wire.NodeID, b wire.Ballot, round uint64) {
	a.send(to, &wire.Message{Kind: wire.KindHeartbeatAck, Ballot: b, Slot: a.lastVoted(), Round: round}, 0)
}

// onPrepareSlot handles phase 1 for a single slot and reports whether this replica promised. If the slot is known to be
// chosen, the proposer is sent the chosen value instead.
func (a *acceptor) onPrepareSlot(m *wire.Message) (promised bool) {
	if m.Slot <= a.learner.trimmed {
		a.reportSlot(m.From, m.Ballot, m.Slot) // the reply tells the proposer that the slot is trimmed
		return false
	}
	e := a.log.ensure(m.Slot)
	if e.chosen {
		a.learner.sendChosen(m.From, m.Slot, e)
		return false
	}
	higher, mustRecord := e.prepare(m.Ballot, a.promised)
	if higher != 0 {
		a.reject(m, m.Ballot, higher)
		return false
	}
	if mustRecord {
		a.promiseSlot(m.Slot, e, m.Ballot)
	}
	a.reportSlot(m.From, m.Ballot, m.Slot)
	return true
}

// promiseSlot raises the promise for slot s to b and records it together with the chosen prefix. See promise for why
// the prefix is needed.
func (a *acceptor) promiseSlot(s wire.Slot, e *entry, b wire.Ballot) wire.LSN {
	a.raiseSlot(e, b)
	if plant.Is(plant.SlotPromiseNotRecorded) {
		return a.disk.lsn
	}
	a.incarnations.recorded = true
	return a.record(wire.SlotPromiseRecord(a.c.Cluster, a.c.Group, a.c.Self, b, s, a.learner.chosen,
		a.incarnations.stamp))
}

// promiseOwn is like promiseSlot, but for a ballot that this replica started. It also queues the promise, to be counted
// toward our phase 1 quorum once the record is durable.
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
		Kind: wire.KindPromise, Ballot: b, Slot: s, Trimmed: a.learner.trimmed, Parts: 1, First: s, Last: s,
		Incarnations: a.incarnations.stamp,
	}
	if e := a.log.get(s); e != nil && e.frame != nil {
		m.Votes = wire.AppendVote(nil, e.vote(s))
	}
	a.send(to, &m, a.disk.lsn)
}

// promisedIn returns the promise that applies to e's slot.
func (a *acceptor) promisedIn(e *entry) wire.Ballot { return e.promisedUnder(a.promised) }

// highestPromise returns an upper bound on the ballots that this replica has promised in any slot.
func (a *acceptor) highestPromise() wire.Ballot { return max(a.promised, a.highest) }
