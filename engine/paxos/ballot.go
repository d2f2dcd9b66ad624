package paxos

import (
	"math"

	"github.com/paxbench/paxbench/wire"
)

// ballots numbers this replica's ballots. Each new one lies above all that it has seen.
type ballots struct {
	self    wire.NodeID
	pairs   bool   // a fast ballot and a classic one go together: see below
	counter uint32 // highest ballot counter seen
	jump    uint32 // how far messages may raise counter before the next tick
}

// ballotRefill is how far others may raise the ballot counter per tick, on average. It is far more than any number of
// elections needs, and the counter still lasts for months.
const ballotRefill = 8

func (bs *ballots) tick() { bs.jump = min(bs.jump+ballotRefill, wire.BallotJumpMax) }

// tooHigh reports whether b would use up the counter too fast.
func (bs *ballots) tooHigh(b wire.Ballot) bool {
	return b.Counter() > bs.counter && b.Counter()-bs.counter > bs.jump
}

// see notes a ballot from a message, which is not tooHigh.
func (bs *ballots) see(b wire.Ballot) {
	if c := b.Counter(); c > bs.counter {
		bs.jump -= c - bs.counter
		bs.counter = c
	}
}

// use notes a ballot of our own.
func (bs *ballots) use(b wire.Ballot) { bs.counter = max(bs.counter, b.Counter()) }

// next returns our lowest ballot above all that were seen, or 0 if there is none.
func (bs *ballots) next() wire.Ballot { return bs.above(bs.counter) }

// above returns this replica's lowest ballot with a counter above the given one, or 0 if there is none.
func (bs *ballots) above(counter uint32) wire.Ballot {
	if !bs.pairs {
		if counter == math.MaxUint32 {
			return 0
		}
		return wire.NewBallot(counter+1, bs.self)
	}
	pair := uint64(counter)>>1 + 1
	pair += (uint64(bs.self)%wire.NodesMax + wire.NodesMax - pair%wire.NodesMax) % wire.NodesMax
	if pair > math.MaxUint32>>1 {
		return 0
	}
	return wire.NewBallot(uint32(pair<<1), bs.self)
}

// healSkip is how many ballot counters a healed replica leaves out. It may have forgotten Prepares of its own whose
// records were in one unfinished write, and far fewer elections fit into a write.
const healSkip = 64

// leaveOut makes sure that our next ballot lies healSkip above the counter seen, and above all others.
func (bs *ballots) leaveOut(seen uint32) {
	bs.counter = max(bs.counter, seen)
	bs.counter += min(healSkip, math.MaxUint32-bs.counter)
}

// classic is the ballot at which the leader of b proposes values itself: b, or in ModeFast the classic ballot of the
// pair. What a leader says of chosen slots is about votes at this ballot, because a fast ballot may have votes for
// other values.
func (bs *ballots) classic(b wire.Ballot) wire.Ballot {
	if bs.pairs {
		return classicOf(b)
	}
	return b
}

// rule returns the rule that picks a value once these nodes of configuration c have reported their votes.
func (bs *ballots) rule(c *configuration, reporters nodeSet) rule {
	if !bs.pairs {
		return rule{}
	}
	return rule{(reporters & c.nodes).size(), c.nodes.size(), c.fast}
}

// ModeFast numbers ballots in pairs. An even counter is a fast ballot. The next counter is the classic ballot that
// recovers the slots which the fast one leaves open. Both belong to one node: node i owns the pairs k with k = i modulo
// wire.NodesMax. So nothing lies between the two, and a vote at the fast ballot is a promise for the classic one (Fast
// Paxos, section 3.2).

// isFast reports whether b is a fast ballot.
func isFast(b wire.Ballot) bool { return b.Counter()&1 == 0 }

// classicOf is the classic ballot of b's pair.
func classicOf(b wire.Ballot) wire.Ballot { return b | 1<<32 }

// fastOf is the fast ballot of b's pair.
func fastOf(b wire.Ballot) wire.Ballot { return b &^ (1 << 32) }

// pairOwner reports whether b belongs to the node that it names.
func pairOwner(b wire.Ballot) bool {
	return b.Counter()>>1%wire.NodesMax == uint32(b.Node())%wire.NodesMax
}
