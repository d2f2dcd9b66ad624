package paxos

import (
	"math"

	"github.com/paxbench/paxbench/wire"
)

// ballots allocates this replica's ballots. Each new ballot is higher than every ballot seen so far.
type ballots struct {
	self    wire.NodeID
	pairs   bool   // whether ballots come in pairs of one fast and one classic ballot (ModeFast)
	counter uint32 // highest ballot counter seen
	jump    uint32 // how much peers' messages may still raise counter; replenished on each tick

	expected uint32 // see ExpectCounter
}

// ballotRefill is the average amount per tick by which other nodes may raise the ballot counter. It is far more than
// elections ever need, yet low enough for the counter to last for months.
const ballotRefill = 8

func (bs *ballots) tick() { bs.jump = min(bs.jump+ballotRefill, wire.BallotJumpMax) }

// tooHigh reports whether b would raise the ballot counter by more than is currently allowed. The limit keeps a faulty
// peer from exhausting the counter.
func (bs *ballots) tooHigh(b wire.Ballot) bool {
	return b.Counter() > bs.known() && b.Counter()-bs.known() > bs.jump
}

// known returns the counter from which a rise counts towards jump.
func (bs *ballots) known() uint32 { return max(bs.counter, bs.expected) }

// see raises the ballot counter to match b, a ballot received from a peer. The caller must have checked that tooHigh(b)
// is false.
func (bs *ballots) see(b wire.Ballot) {
	if c := b.Counter(); c > bs.counter {
		bs.jump -= c - min(c, bs.known())
		bs.counter = c
	}
}

// ExpectCounter tells the replica that a rise of the ballot counter up to the given one is no sign of a faulty peer.
// A restored node's first counter follows the clock, and the nodes of one cluster may be restored weeks apart.
func (r controls) ExpectCounter(counter uint32) { r.ballots.expected = counter }

// TooHigh reports whether the replica drops a message with the ballot b, because b is too far above all that it knows.
func (r controls) TooHigh(b wire.Ballot) bool { return r.ballots.tooHigh(b) }

// use notes that this replica has used ballot b.
func (bs *ballots) use(b wire.Ballot) { bs.counter = max(bs.counter, b.Counter()) }

// next returns the lowest ballot that this replica owns and that exceeds every ballot seen. It returns 0 if the ballots
// are exhausted.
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

// trustPeers lets the next message raise the counter to half of its range. It is for a replica that has no idea of
// the cluster's ballots, which restores may have raised by any multiple of wire.BallotJumpMax.
func (bs *ballots) trustPeers() { bs.jump = max(bs.jump, math.MaxInt32-min(bs.known(), math.MaxInt32)) }

// classic returns the ballot at which the leader of b proposes its own values. That is b itself, except in ModeFast,
// where it is the classic (non-fast) ballot paired with b.
//
// When the leader announces that a slot is chosen, a follower can be sure that its own vote holds the chosen value only
// if the vote is at this ballot.
func (bs *ballots) classic(b wire.Ballot) wire.Ballot {
	if bs.pairs {
		return classicOf(b)
	}
	return b
}

// rule returns the parameters that choice.pick needs for a slot decided by configuration c. reporters is the set of
// nodes that have reported their votes.
func (bs *ballots) rule(c *configuration, reporters nodeSet) rule {
	if !bs.pairs {
		return rule{}
	}
	return rule{(reporters & c.nodes).size(), c.nodes.size(), c.fast}
}

// In ModeFast, ballots come in pairs that belong to one node. An even counter is a fast ballot. The following odd
// counter is a classic ballot, used to decide the slots that the fast ballot left undecided. Node i owns pair k if k
// and i are equal modulo wire.NodesMax. No ballot lies between the two ballots of a pair, so a vote at the fast one
// also counts as a promise for the classic one (Fast Paxos, section 3.2).

// isFast reports whether b is a fast ballot.
func isFast(b wire.Ballot) bool { return b.Counter()&1 == 0 }

// classicOf returns the classic (odd-counter) ballot of the fast/classic pair that contains b.
func classicOf(b wire.Ballot) wire.Ballot { return b | 1<<32 }

// fastOf returns the fast (even-counter) ballot of the fast/classic pair that contains b.
func fastOf(b wire.Ballot) wire.Ballot { return b &^ (1 << 32) }

// pairOwner reports whether the node named in b is allowed to use b's counter in ModeFast, where each pair of counters
// is assigned to one node.
func pairOwner(b wire.Ballot) bool {
	return b.Counter()>>1%wire.NodesMax == uint32(b.Node())%wire.NodesMax
}
