package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// learner determines which values are chosen (Paxos Made Simple, section 2.3) and delivers them in slot order. It
// learns a slot in one of three ways:
//
//	countVote   a quorum has voted at the same ballot
//	noteChosen  a leader announces its chosen prefix, and we voted at that leader's ballot
//	onLearn     another replica sends the chosen value (fetch.go)
//
// The first two take the value from our own vote. That relies on two invariants, and docs/internals/protocol.md checks
// them for every way of learning:
//
//   - I1: While a replica leads, each slot of its chosen prefix holds the value that it proposed there, if it proposed
//     one. A leader steps down before it learns anything else.
//   - I2: A chosen entry keeps a ballot that no proposal of another value exceeds, so it is safe to report as a vote.
//
// Invariant: trimmed <= applied <= chosen; log.first() == trimmed+1.
type learner struct {
	*env
	log      *slotLog
	ballots  *ballots
	members  *membership
	election *election
	audit    *audit
	mode     learnerMode

	chosen  wire.Slot // chosen prefix: every slot up to here is learned
	applied wire.Slot // the state machine has executed every slot up to here
	trimmed wire.Slot // slots up to here are only in a snapshot
	covered wire.Slot // slots up to here are in the log only for peers that are catching up
	extra   int64     // see Replica.ExtendLog
	told    announcement
	fetch   fetchState
	replay  replay

	aheadLimit int64 // see Replica.LimitMemory
	aheadHeld  int64 // the size of the values above the chosen prefix at that call
	fetchLimit int

	servesUntil uint64 // do not quiesce before this tick: without ticks, a reply would seem to be on its way forever
}

// learnerMode is the part of the mode that the learner uses.
type learnerMode interface {
	// learned is called when slot s is chosen, possibly twice for the same slot. by is the ballot at which this replica
	// counted a quorum of votes, or 0 if it learned the result from another node.
	learned(s wire.Slot, e *entry, by wire.Ballot)

	// source returns the node to fetch missing slots from and the last slot that it has. from is 0 if there is no such
	// node.
	source() (from wire.NodeID, upTo wire.Slot)
}

// countVote counts the vote of the node with index i, which may be this replica, in slot s at ballot b.
func (l *learner) countVote(s wire.Slot, b wire.Ballot, i int) {
	e := l.log.get(s)
	if e == nil {
		if s <= l.chosen {
			return
		}
		e = l.log.ensure(s) // the Accept for this slot was delayed or lost on its way to us
	}
	if e.chosen {
		return
	}
	if b > e.votes.ballot {
		e.votes.reset(b)
	}
	if l.members.configOf(s).nodes.has(i) {
		l.checkQuorum(s, e, e.votes.add(b, i))
	}
}

// checkQuorum marks slot s as chosen if a quorum has voted at one ballot and this replica has the value. votes is the
// number of votes counted. We have the value if we voted at the quorum's ballot or a higher one, because higher ballots
// propose only the chosen value (P2b).
func (l *learner) checkQuorum(s wire.Slot, e *entry, votes int) {
	if e.chosen || e.frame == nil || votes < l.members.configOf(s).accept || e.ballot < e.votes.ballot {
		return
	}
	by := e.votes.ballot
	if e.told {
		by = 0
	}
	l.markChosen(s, e, by)
}

// markChosen marks slot s, whose value is in e, as chosen. See learnerMode.learned for the meaning of by.
func (l *learner) markChosen(s wire.Slot, e *entry, by wire.Ballot) {
	e.chosen = true
	l.mode.learned(s, e, by)
}

// knows reports whether slot s is known to be chosen.
func (l *learner) knows(s wire.Slot) bool {
	e := l.log.get(s)
	return s <= l.chosen || e != nil && e.chosen
}

// uncount removes node i's votes from the tallies that still matter.
func (l *learner) uncount(i int) {
	for s := l.log.base; s <= l.log.last(); s++ {
		if e := l.log.get(s); l.stillCounts(e) {
			e.votes.nodes = e.votes.nodes.without(i)
		}
	}
}

// announcement is the chosen prefix announced by the leader with the highest ballot seen so far.
type announcement struct {
	ballot wire.Ballot
	upTo   wire.Slot
}

// note records that the leader of ballot b has announced every slot up to s as chosen.
func (a *announcement) note(b wire.Ballot, s wire.Slot) {
	if b > a.ballot {
		*a = announcement{b, s}
	} else if b == a.ballot {
		a.upTo = max(a.upTo, s)
	}
}

// noteChosen handles the announcement, by the leader of ballot b, that every slot up to s is chosen.
func (l *learner) noteChosen(b wire.Ballot, s wire.Slot) {
	l.told.note(b, s)
	l.advance()
}

// overrules reports whether we lead and must step down before we store the chosen value in m (I1). A higher ballot is
// reason enough: we could otherwise still propose in that slot, or announce it at our lower ballot (I2).
func (l *learner) overrules(m *wire.Message) bool {
	return l.election.role == Leader && !plant.Is(plant.LeadsPastLearn) &&
		(m.Ballot > l.ballots.classic(l.election.ballot) || l.proposedOther(l.log.get(m.Slot), m.Frame))
}

// proposedOther reports whether we lead, and e holds an open proposal of ours that differs from the value in f. e may be
// nil.
func (l *learner) proposedOther(e *entry, f *wire.Buffer) bool {
	return l.election.role == Leader && e != nil && !e.chosen && e.ballot == l.ballots.classic(l.election.ballot) &&
		!e.holds(wire.TrustedValue(f))
}

// onLearn stores a chosen value in the log as if it were a vote, at the ballot that its sender holds it at (I2).
func (l *learner) onLearn(m *wire.Message) {
	l.fetch.size = max(m.Frame.Len(), l.fetch.size-l.fetch.size/8)
	if m.Slot <= l.chosen {
		return
	}
	if l.full(m.Slot) && !l.log.get(m.Slot).fits(m.Frame) {
		l.count.refused++
		return
	}
	e := l.log.ensure(m.Slot)
	if e.chosen {
		return
	}
	l.store(e, m.Slot, m.Ballot, m.Chosen, m.Frame.Retain())
	l.advance()
}

// learn stores a value that phase 1 showed to be chosen.
func (l *learner) learn(s wire.Slot, v *wire.Vote) {
	e := l.log.ensure(s)
	if e.chosen {
		return
	}
	m := wire.Message{Kind: wire.KindLearn, Group: l.c.Group, From: l.c.Self, Ballot: v.Ballot, Slot: s,
		Chosen: l.chosen, Value: v.Value}
	l.store(e, s, v.Ballot, l.chosen, m.Encode(l.c.Cluster))
}

// store puts a Learn frame into the log and records it. The log takes over the caller's reference.
func (l *learner) store(e *entry, s wire.Slot, b wire.Ballot, chosen wire.Slot, f *wire.Buffer) {
	if l.proposedOther(e, f) && !plant.Is(plant.LeadsPastLearn) {
		panic(diverged("slot %d: the leader of ballot %v learns a value at ballot %v that it did not propose", s,
			l.election.ballot, b))
	}
	l.log.put(e, f, b)
	l.markChosen(s, e, 0)
	l.record(wire.Record{Kind: wire.KindLearn, Group: l.c.Group, Ballot: b, Slot: s, Chosen: chosen, Frame: f.Retain()})
}

// advance extends the chosen prefix as far as it is known, and delivers the new slots.
func (l *learner) advance() {
	from := l.chosen
	to := extendPrefix(l.log, from, l.told)
	for s := from + 1; s <= to; s++ {
		// a slot learned from the leader's announcement has not been reported to the mode yet
		l.mode.learned(s, l.log.get(s), 0)
		l.deliver(s)
	}
	if to > from {
		l.election.progressed()
		l.fetch.due = l.fetch.paced && l.fetch.until != 0
	}
	if l.chosen >= l.fetch.until && l.fetch.until != 0 && !l.fetch.due {
		l.fetch.until = 0
		if to > from {
			l.sendFetch()
		}
	}
}

// extendPrefix extends the chosen prefix and returns its new end. A slot joins the prefix if it is already marked as
// chosen, or if the leader's announcement covers the slot and our vote there is at a.ballot.
//
// The ballots must match because a vote at a lower ballot may be for a value that lost. A vote at the leader's own
// ballot is for the value that the leader proposed, and the leader announces a slot only if that value is chosen (I1).
func extendPrefix(l *slotLog, prefix wire.Slot, a announcement) wire.Slot {
	for {
		e := l.get(prefix + 1)
		if e == nil || e.frame == nil {
			return prefix
		}
		if !e.chosen && (e.ballot != a.ballot && !plant.Is(plant.LearnsOtherBallots) || prefix+1 > a.upTo) {
			return prefix
		}
		e.chosen = true
		prefix++
	}
}

// deliver adds slot s, the next one, to the chosen prefix and to the output.
func (l *learner) deliver(s wire.Slot) {
	l.chosen = s
	l.advancedAt = l.now
	if s >= l.log.base {
		e := l.log.get(s)
		l.log.deliver(e)
		e.chosenAt = l.now
		l.audit.extendChecksum(s, e)
	} else if s%wire.ChainLength == 0 || s+1 == l.log.base { // State.Load has indexed the slot, and left a mark here
		checksum, _ := l.log.checksumAt(s)
		l.audit.advance(s, checksum)
	}
	if l.onlyVotes() { // an auxiliary has no state machine
		l.applied = s
		return
	}
	c, _ := l.at(s) // an evicted value is not a membership change
	if !l.replay.has(s) {
		c.Frame.Retain()
		l.out.Chosen = append(l.out.Chosen, c)
	}
	if c.Value.IsMembers() || l.members.upcoming() {
		l.members.learn(s, c.Value)
	}
}

// at returns slot s of the chosen prefix, if the log holds it.
func (l *learner) at(s wire.Slot) (c Chosen, ok bool) {
	e := l.log.get(s)
	if e == nil || s > l.chosen || e.frame == evicted {
		return c, false
	}
	return e.asChosen(s, e.frame), true
}

// markApplied notes that the state machine has executed every slot up to s.
func (l *learner) markApplied(s wire.Slot) {
	if s > l.chosen {
		panic(fmt.Sprintf("BUG: paxos: slot %d applied, chosen prefix is %d", s, l.chosen))
	}
	l.applied = max(l.applied, s)
	l.replay.skipTo(s, 0) // a snapshot may overtake the replay
}

// applyLags reports whether the state machine is too far behind for more proposals.
func (l *learner) applyLags() bool { return l.chosen-l.applied > wire.Slot(l.c.ApplyLagMax) }

// trim drops the slots up to s from the log.
func (l *learner) trim(s wire.Slot) {
	if s > l.applied {
		panic(fmt.Sprintf("BUG: paxos: trim of slot %d, applied is %d", s, l.applied))
	}
	if s > l.trimmed {
		l.trimmed = s
		l.audit.trim(s)
		l.log.dropTo(s)
	}
}

// skipTo moves the chosen prefix up to slot s without delivering the slots between. checksum is the log checksum up to
// s, or 0 if it is unknown.
func (l *learner) skipTo(s wire.Slot, checksum uint32) {
	l.chosen, l.applied = s, s
	l.replay.skipTo(s, checksum)
	l.audit.resume(s, checksum)
	l.fetch.reset()
}

// recordSkipped records that the log starts after slot s. Our votes up to s may be for values that lost, and the next
// promise record will say that those slots are chosen. If the snapshot were damaged later, a start from an older one
// would execute those votes. With this record, the caller sees that the log does not reach back to the older one.
func (l *learner) recordSkipped(s wire.Slot) {
	if !plant.Is(plant.SkipNotRecorded) {
		l.record(wire.TrimRecord(l.c.Cluster, l.c.Group, l.c.Self, s))
	}
}

// hasSpace reports whether the log may grow, which it may while the chosen slots that it holds for itself are
// within LogBytesMax.
func (l *learner) hasSpace() bool { return l.log.bytesAbove(l.covered) <= l.c.LogBytesMax+l.extra }

// full reports whether the log has no space for a value in slot s. A value that is refused for this reason is later
// resent or fetched.
//
// There are two limits: LogBytesMax for the untrimmed chosen slots, and AheadBytesMax for the slots above the chosen
// prefix. The second limit must not block the values that let the prefix grow. It therefore does not apply to slot
// l.chosen+1, and it is higher for slots that we are fetching.
func (l *learner) full(s wire.Slot) bool {
	if l.onlyVotes() { // an auxiliary has a single limit, whether or not its slots are chosen
		return l.log.bytes > l.c.LogBytesMax
	}
	return !l.hasSpace() || s > l.chosen+1 && l.log.ahead() > l.aheadMax(s)
}

// aheadMax returns the size of the values above the chosen prefix beyond which a value in slot s is refused.
func (l *learner) aheadMax(s wire.Slot) int64 {
	switch {
	case l.fetch.until == 0:
	case s <= min(l.fetch.asked, l.chosen+fetchSlots): // allow for one reply to our Fetch
		if l.fetchLimit > 0 { // otherwise each call of LimitMemory would admit one more value
			return min(l.c.AheadBytesMax, max(l.aheadLimit, l.aheadHeld)) + int64(min(2*fetchBytes, l.fetchLimit))
		}
	case s > l.fetch.asked: // the value stays until we have caught up, which needs memory too
		return min(l.c.AheadBytesMax, l.aheadLimit/2)
	}
	return min(l.c.AheadBytesMax, l.aheadLimit)
}
