package paxos

import (
	"bytes"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file holds the rules of a single Paxos instance: how an acceptor promises and votes, and how a proposer counts
// the replies. Replica applies the rules to each of its slots, and package single uses the same code for its one slot.

// refuses reports whether an acceptor with the given promise refuses ballot b. It refuses every lower ballot, but
// admits the promised ballot itself (Paxos Made Simple, section 2.2, P1a).
func refuses(promised, b wire.Ballot) bool {
	if plant.Is(plant.TieWithoutNode) {
		return b.Counter() < promised.Counter()
	}
	if plant.Is(plant.EqualBallotRefused) {
		return b <= promised
	}
	return b < promised
}

// promisedUnder returns the promise that applies to e's slot: max(e.promised, all). The parameter all is the acceptor's
// promise for all slots.
func (e *entry) promisedUnder(all wire.Ballot) wire.Ballot { return max(all, e.promised) }

// prepare decides how to answer a Prepare at ballot b. The parameter all is the acceptor's promise for all slots.
//
// If the acceptor must refuse, prepare returns the ballot that the proposer must exceed. Otherwise it returns 0, and
// mustRecord reports whether the promise has to be recorded before the reply is sent.
func (e *entry) prepare(b, all wire.Ballot) (higher wire.Ballot, mustRecord bool) {
	if p := e.promisedUnder(all); refuses(p, b) {
		return p, false
	}
	return 0, b > e.promised
}

// accept decides phase 2 at ballot b. If it returns 0, the acceptor may vote, which raises its promise to b. Otherwise
// it returns the ballot that the proposer must exceed.
func (e *entry) accept(b, all wire.Ballot) (higher wire.Ballot) {
	if p := e.promisedUnder(all); refuses(p, b) {
		return p
	}
	return 0
}

// holds reports whether v is the value in e, which must have one.
func (e *entry) holds(v wire.Batch) bool { return bytes.Equal(e.value().Bytes(), v.Bytes()) }

// mustAgree panics unless m proposes the value that e already holds. e must be chosen at m's ballot or a lower one, or
// hold a vote at m's ballot. A different value then means that agreement is broken (P2c), and the damage must not spread.
func (e *entry) mustAgree(m *wire.Message) {
	if !e.holds(m.Value) {
		panic(diverged("slot %d: node %d proposes a value at ballot %v "+
			"that differs from the value held at ballot %v (chosen: %v)",
			m.Slot, m.From, m.Ballot, e.ballot, e.chosen))
	}
}

// Seat is the acceptor state of a single Paxos instance: its promise and its last vote. The zero value has promised
// nothing. Call Release to free the vote's frame.
type Seat struct{ e entry }

// Seat extracts the acceptor state of one slot from the loaded state. It releases the rest of s, which must not be used
// again.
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

// Prepare handles phase 1 at ballot b. If higher is 0, the acceptor has promised b; if mustRecord is also true, the
// caller must make a record of the promise durable before replying. Otherwise higher is the ballot that the proposer
// must exceed.
func (s *Seat) Prepare(b wire.Ballot) (higher wire.Ballot, mustRecord bool) {
	if higher, mustRecord = s.e.prepare(b, 0); mustRecord {
		s.e.promised = b
	}
	return higher, mustRecord
}

// Accept handles phase 2 for the Accept message m. If higher is 0, the acceptor has voted. If mustRecord is also true,
// it has retained m's frame, and the caller must make that frame durable before replying. Accept panics if it has
// already voted for a different value at the same ballot.
func (s *Seat) Accept(m *wire.Message) (higher wire.Ballot, mustRecord bool) {
	if higher = s.e.accept(m.Ballot, 0); higher != 0 {
		return higher, false
	}
	if s.e.frame != nil && s.e.ballot == m.Ballot {
		s.e.mustAgree(m)
		return 0, false
	}
	s.e.frame.Release()
	s.e.frame, s.e.ballot, s.e.promised = m.Frame.Retain(), m.Ballot, m.Ballot
	return 0, true
}

// Vote returns the last vote, with its Slot unset. The value points into the retained frame. ok is false before the
// first vote.
func (s *Seat) Vote() (v wire.Vote, ok bool) {
	if s.e.frame == nil {
		return v, false
	}
	return wire.Vote{Ballot: s.e.ballot, Value: s.e.value()}, true
}

// Release releases the frame of the vote.
func (s *Seat) Release() {
	s.e.frame.Release()
	s.e.frame = nil
}

// Tally counts the nodes that have promised or voted at one ballot. It counts each node once.
type Tally struct{ t tally }

// Reset clears the tally and starts counting ballot b.
func (t *Tally) Reset(b wire.Ballot) { t.t.reset(b) }

// Ballot returns the ballot being counted.
func (t *Tally) Ballot() wire.Ballot { return t.t.ballot }

// Add counts the i-th member (0 to 63) at ballot b and returns the number of members counted. Each member counts once.
// If b is not the tally's ballot, Add counts nothing and returns 0.
func (t *Tally) Add(b wire.Ballot, i int) int { return t.t.add(b, i) }

// Has reports whether the i-th member was counted.
func (t *Tally) Has(i int) bool { return t.t.nodes.has(i) }

// Size returns the number of members counted.
func (t *Tally) Size() int { return t.t.nodes.size() }

// HigherVote returns the vote with the higher ballot. A proposer must propose the value of the highest vote that phase
// 1 reports.
func HigherVote(a, b wire.Vote) wire.Vote { return higherVote(a, b) }

// Of returns q for n nodes with defaults filled in: majorities, and the smallest fast quorum.
func (q Quorums) Of(n int) Quorums { return q.of(n) }
