package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file implements the acceptor and the learner for fast rounds. An acceptor votes for the first value that arrives
// for a slot. A learner counts the votes for each value separately.

// fastVotes tallies the votes that this replica has received for one slot at a fast ballot.
type fastVotes struct {
	ballot wire.Ballot
	values []taggedVotes  // in order of arrival; more than one value means a collision
	won    uint64         // tag of the value that reached a fast quorum, or 0
	kept   []*wire.Buffer // coordinator only: Accepts for values that it did not vote for; one reference each
}

// taggedVotes holds the votes for one value, which is identified by its unique tag.
type taggedVotes struct {
	tag   uint64
	nodes nodeSet
}

func (v *fastVotes) reset(b wire.Ballot) {
	v.ballot, v.values, v.won = b, v.values[:0], 0
	for _, f := range v.kept {
		f.Release()
	}
	v.kept = v.kept[:0]
}

// add counts node i's vote for a tag, and returns how many nodes have voted for it.
func (v *fastVotes) add(tag uint64, i int) int {
	for k := range v.values {
		if t := &v.values[k]; t.tag == tag {
			t.nodes = t.nodes.with(i)
			return t.nodes.size()
		}
	}
	v.values = append(v.values, taggedVotes{tag, nodeSet(0).with(i)})
	return 1
}

// voters returns the nodes that have voted for any value.
func (v *fastVotes) voters() (set nodeSet) {
	for _, t := range v.values {
		set |= t.nodes
	}
	return set
}

// votersAt returns the nodes known to have voted in the slot at fast ballot b.
func (e *entry) votersAt(b wire.Ballot) nodeSet {
	if e.fast == nil || e.fast.ballot != b {
		return 0
	}
	return e.fast.voters()
}

// tag returns the tag of the slot's value, or 0 if the value has none.
func (e *entry) tag() uint64 { return e.value().Tag() }

// votesAt returns e's tally for fast ballot b, or nil if e already has a tally for a higher ballot.
func (r *fast) votesAt(e *entry, b wire.Ballot) *fastVotes {
	if e.fast == nil {
		if n := len(r.spare); n > 0 {
			e.fast, r.spare = r.spare[n-1], r.spare[:n-1]
		} else {
			e.fast = new(fastVotes)
		}
	}
	switch v := e.fast; {
	case v.ballot > b:
		return nil
	case v.ballot < b:
		r.unkeep(v)
		v.reset(b)
	}
	return e.fast
}

// spareMax bounds the tallies kept for reuse.
const spareMax = 256

// dropVotes discards e's tally of fast votes.
func (r *fast) dropVotes(e *entry) {
	if e.fast == nil {
		return
	}
	r.unkeep(e.fast)
	e.fast.reset(0)
	if len(r.spare) < spareMax {
		r.spare = append(r.spare, e.fast)
	}
	e.fast = nil
}

// These constants set how often the chosen prefix is written to disk, in slots. The shorter interval, noteWithVote,
// applies when a vote is being written anyway. The longer one, noteAlone, applies when the write needs an extra fsync.
const (
	noteWithVote = 32
	noteAlone    = 1024
)

// notePrefix writes the chosen prefix to disk if it has grown by at least the given number of slots. The vote records
// do not show which values were chosen, because a fast vote may be for a value that lost. Without this write, a
// restarted replica would treat every slot since the snapshot as undecided.
func (r *fast) notePrefix(slots wire.Slot) {
	if r.learner.chosen >= r.acceptor.recorded+slots && r.acceptor.promised != 0 {
		r.acceptor.renew()
	}
}

// voteFast records our vote in slot s at fast ballot b. An acceptor votes only once per slot at a fast ballot.
func (r *fast) voteFast(e *entry, s wire.Slot, b wire.Ballot, frame *wire.Buffer, chosen wire.Slot) {
	r.notePrefix(noteWithVote)
	r.acceptor.cast(e, s, b, wire.ScopeAny, chosen, frame.Retain())
	if e.sent == 0 {
		e.sent = r.now
	}
}

// onAccept handles a phase 2 request at a fast or a classic ballot.
//
// The coordinator opens a fast ballot with a KindAny message, but this replica may vote even if it missed that message.
// The Accept proves that the ballot is open, because a node proposes only after it has received KindAny.
func (r *fast) onAccept(m *wire.Message, from int) {
	base := fastOf(m.Ballot)
	if r.acceptor.refuses(base) {
		if m.From == base.Node() {
			r.acceptor.reject(m, base, r.acceptor.promised)
		} else {
			r.count.stale++
		}
		return
	}
	if base > r.acceptor.promised && !plant.Is(plant.AcceptKeepsPromise) {
		r.raise(base, "another node leads")
		r.election.leader = 0
	}
	if m.From == base.Node() {
		r.follow(m.From, base)
		r.learner.noteChosen(classicOf(base), m.Chosen)
	}
	if m.Slot <= r.learner.trimmed {
		return // our votes in the slot are gone; see basic.onAccept
	}
	r.markUsed(m.Slot)
	e := r.log.ensure(m.Slot)
	if e.chosen {
		r.learner.sendChosen(m.From, m.Slot, e)
		return
	}
	if m.Ballot < r.acceptor.promisedIn(e) {
		r.count.stale++ // the coordinator is recovering the slot
		return
	}
	if m.Scope == wire.ScopeAny {
		r.onOffer(m, from, e)
	} else if r.acceptor.vote(m) {
		r.acceptor.raiseSlot(e, m.Ballot)
		r.acceptor.acknowledge(from, m.Ballot, m.Slot, 0)
		r.learner.checkQuorum(m.Slot, e, e.votes.nodes.size())
	}
	r.learner.advance()
}

// onOffer votes at a fast ballot for the first value that arrives, and for no other (Fast Paxos, section 3.1, action
// 2b). A later proposer is told which value got the vote.
func (r *fast) onOffer(m *wire.Message, from int, e *entry) {
	switch {
	case e.frame != nil && e.ballot == m.Ballot && e.tag() != m.Value.Tag() && !plant.Is(plant.FastVotesTwice):
		r.collided(m, e)
	case e.frame != nil && e.ballot == m.Ballot && e.tag() == m.Value.Tag():
	case r.learner.full(m.Slot) && !e.fits(m.Frame):
		r.count.refused++
		return
	default:
		r.voteFast(e, m.Slot, m.Ballot, m.Frame, m.Chosen)
	}
	r.acceptor.acknowledge(from, m.Ballot, m.Slot, e.tag())
	r.checkFastQuorum(m.Slot, e)
}

// onFastAccepted counts a peer's votes at a fast ballot.
func (r *fast) onFastAccepted(m *wire.Message, from int) {
	if !r.incarnations.isCurrent(m, from) {
		return
	}
	r.peers[from].noteVotes(m)
	if r.proposer.leading != nil && m.Ballot == r.election.ballot {
		r.proposer.leading.followers[from].seen = r.now
	}
	for i := range m.Count {
		r.countFastVote(m.Slot+wire.Slot(i), m.Ballot, m.Tag+uint64(i), from)
	}
	r.learner.advance()
}

// onAccepted counts a peer's votes at a classic ballot.
func (r *fast) onAccepted(m *wire.Message, from int) {
	if !r.incarnations.isCurrent(m, from) {
		return
	}
	r.peers[from].noteVotes(m)
	if r.proposer.leading != nil && m.Ballot == classicOf(r.election.ballot) {
		r.proposer.leading.heardFrom(m, from)
	}
	r.countVotes(m, from)
}

func (r *fast) recorded(o ownRecord) {
	switch {
	case o.promise:
		r.recoveryRecorded(o.slot, o.ballot)
	case o.tag != 0:
		r.countFastVote(o.slot, o.ballot, o.tag, r.self)
	default:
		r.learner.countVote(o.slot, o.ballot, r.self)
	}
}

// countFastVote counts the vote of the node with index i, which may be this replica, in slot s at fast ballot b. tag
// identifies the value.
func (r *fast) countFastVote(s wire.Slot, b wire.Ballot, tag uint64, i int) {
	if s <= r.learner.trimmed {
		return
	}
	r.markUsed(s)
	e := r.log.ensure(s)
	if e.chosen {
		return
	}
	v := r.votesAt(e, b)
	if v == nil {
		return
	}
	if e.sent == 0 {
		e.sent = r.now
	}
	values := len(v.values)
	if m := r.members.configOf(s); m.nodes.has(i) && v.add(tag, i) >= m.fast {
		v.won = tag
		r.checkFastQuorum(s, e)
	}
	if r.proposer.leading == nil || b != r.election.ballot || e.chosen {
		return
	}
	if values == 1 && len(v.values) == 2 {
		r.stats.Collisions++
		r.event(Event{Kind: EventCollision, Ballot: b, Slot: s})
	}
	r.recoverEarly(s, e)
}

// checkFastQuorum marks slot s as chosen if a fast quorum has voted for one value and this replica has that value. It
// has the value if its own vote carries the winning tag. A vote at a higher ballot also qualifies, because higher
// ballots propose only the chosen value (P2b).
func (r *fast) checkFastQuorum(s wire.Slot, e *entry) {
	v := e.fast
	if e.chosen || v == nil || v.won == 0 || e.frame == nil || e.ballot < v.ballot {
		return
	}
	if e.tag() != v.won {
		if e.ballot > v.ballot {
			panic(diverged("slot %d: tag %x was chosen at fast ballot %v, tag %x is held at ballot %v",
				s, v.won, v.ballot, e.tag(), e.ballot))
		}
		f := v.keeps(v.won)
		if f == nil {
			return // the value will arrive later or be fetched
		}
		r.learner.learn(s, &wire.Vote{Slot: s, Ballot: v.ballot, Value: wire.TrustedValue(f)})
		return
	}
	b, tag := v.ballot, v.won
	r.learner.markChosen(s, e, 0)
	if e.own {
		r.stats.Fast++
		r.tellChosen(r.acceptor.audience(r.self, tag), b, s, tag)
	}
}

// onFastChosen notes that values were chosen at a fast ballot.
func (r *fast) onFastChosen(m *wire.Message) {
	for i := range m.Count {
		s := m.Slot + wire.Slot(i)
		if s <= r.learner.trimmed {
			continue
		}
		r.markUsed(s)
		e := r.log.ensure(s)
		if e.chosen {
			continue
		}
		if v := r.votesAt(e, m.Ballot); v != nil {
			v.won = m.Tag + uint64(i)
			r.checkFastQuorum(s, e)
		}
	}
	r.learner.advance()
}

func (r *fast) uncount(i int) {
	if r.proposer.leading != nil {
		r.proposer.leading.release() // cancel the coordinator's single-slot rounds; they restart if still needed
	}
	for s := r.learner.chosen + 1; s <= r.log.last(); s++ {
		if e := r.log.get(s); e.fast != nil {
			for k := range e.fast.values {
				e.fast.values[k].nodes = e.fast.values[k].nodes.without(i)
			}
		}
	}
}
