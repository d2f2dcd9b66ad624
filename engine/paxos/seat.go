package paxos

import (
	"bytes"
	"fmt"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// An acceptor's rules for one slot, and what a proposer makes of the answers. They exist once: Replica applies them to
// each of its slots, and package single to the one that it has.

// refuses reports whether an acceptor that has promised a ballot refuses ballot b. It refuses every lower one; an equal
// one is the one that it promised (Paxos Made Simple, section 2.2, P1a).
func refuses(promised, b wire.Ballot) bool {
	if plant.Is(plant.TieWithoutNode) {
		return b.Counter() < promised.Counter()
	}
	if plant.Is(plant.EqualBallotRefused) {
		return b <= promised
	}
	return b < promised
}

// promisedUnder is the promise that holds in the slot: the higher of the one for all slots and the one for this slot.
func (e *entry) promisedUnder(all wire.Ballot) wire.Ballot { return max(all, e.promised) }

// prepare answers phase 1 at ballot b. If higher is 0 it promises; with news, the promise has to be recorded first.
// Otherwise higher is the ballot that b has to exceed.
func (e *entry) prepare(b, all wire.Ballot) (higher wire.Ballot, news bool) {
	if p := e.promisedUnder(all); refuses(p, b) {
		return p, false
	}
	return 0, b > e.promised
}

// accept answers phase 2 at ballot b. If it returns 0, the acceptor may vote, which raises its promise to b. Otherwise
// it returns the ballot that b has to exceed.
func (e *entry) accept(b, all wire.Ballot) (higher wire.Ballot) {
	if p := e.promisedUnder(all); refuses(p, b) {
		return p
	}
	return 0
}

// agrees reports whether m asks for the value that the slot already has, chosen or proposed at m's ballot. A proposer
// whose ballot is lower than the chosen value's may ask for another one: it was overtaken, and gets no answer. At the
// same or a higher ballot that is impossible by P2c. Agreement is broken then, so the node stops rather than spread it.
func (e *entry) agrees(m *wire.Message) bool {
	if bytes.Equal(e.value().Bytes(), m.Value.Bytes()) {
		return true
	}
	if m.Ballot < e.ballot {
		return false
	}
	panic(fmt.Sprintf("BUG: paxos: slot %d: node %d proposes another value at ballot %v than is held at ballot %v (chosen: %v)",
		m.Slot, m.From, m.Ballot, e.ballot, e.chosen))
}

// Seat is the acceptor of one slot by itself: what it promised and how it voted. The zero value has promised nothing.
// Release gives back the frame of the vote.
type Seat struct{ e entry }

// Seat extracts one slot's acceptor from the recovered state. It releases the rest of s, which must not be used again.
func (s *State) Seat(slot wire.Slot) Seat {
	var seat Seat
	if e := s.log.get(slot); e != nil {
		if seat.e = *e; e.frame != nil {
			e.frame.Retain()
		}
	}
	seat.e.promised = max(seat.e.promised, s.promised)
	s.log.dropTo(s.log.last())
	return seat
}

// Prepare answers phase 1 at ballot b. If higher is 0 it promises; with news, a record of the promise has to be durable
// before anybody is told. Otherwise higher is the ballot that b has to exceed.
func (s *Seat) Prepare(b wire.Ballot) (higher wire.Ballot, news bool) {
	if higher, news = s.e.prepare(b, 0); news {
		s.e.promised = b
	}
	return higher, news
}

// Accept answers phase 2 for the Accept message m, and retains its frame. If higher is 0 it has voted; with news, the
// record, which is m's frame, has to be durable before anybody is told. Accept panics if m has another value than the
// vote at the same ballot.
func (s *Seat) Accept(m *wire.Message) (higher wire.Ballot, news bool) {
	if higher = s.e.accept(m.Ballot, 0); higher != 0 {
		return higher, false
	}
	if s.e.frame != nil && s.e.ballot == m.Ballot {
		s.e.agrees(m) // or panics
		return 0, false
	}
	s.e.frame.Release()
	s.e.frame, s.e.ballot, s.e.promised = m.Frame.Retain(), m.Ballot, m.Ballot
	return 0, true
}

// Promised is the highest ballot that was promised; 0: none.
func (s *Seat) Promised() wire.Ballot { return s.e.promised }

// Vote is the last vote, without its slot. The value is a view into the frame. ok is false before the first vote.
func (s *Seat) Vote() (v wire.Vote, ok bool) {
	if s.e.frame == nil {
		return v, false
	}
	return wire.Vote{Ballot: s.e.ballot, Value: s.e.value()}, true
}

// Release gives back the frame of the vote.
func (s *Seat) Release() {
	s.e.frame.Release()
	s.e.frame = nil
}

// Tally is what nodes granted at one ballot. See tally.
type Tally struct{ t tally }

// Reset starts the tally of ballot b, and forgets other ballots.
func (t *Tally) Reset(b wire.Ballot) { t.t.reset(b) }

// Ballot is the ballot that is counted.
func (t *Tally) Ballot() wire.Ballot { return t.t.ballot }

// Add counts the i-th member (0 to 63) at ballot b, and returns how many have granted b. A repeat counts once, and
// another ballot counts nothing.
func (t *Tally) Add(b wire.Ballot, i int) int { return t.t.add(b, i) }

// Has reports whether the i-th member was counted.
func (t *Tally) Has(i int) bool { return t.t.nodes.has(i) }

// Size is how many members were counted.
func (t *Tally) Size() int { return t.t.nodes.size() }

// HigherVote is the rule that picks a proposal's value. See higherVote.
func HigherVote(a, b wire.Vote) wire.Vote { return higherVote(a, b) }

// Of returns q for n nodes with defaults filled in: majorities, and the smallest fast quorum.
func (q Quorums) Of(n int) Quorums { return q.of(n) }
