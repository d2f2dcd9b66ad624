package paxos

import (
	"bytes"
	"math/bits"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// nodeSet is a set of nodes. Bit i stands for env.nodes[i].
type nodeSet uint64

func (s nodeSet) has(i int) bool        { return s&(1<<i) != 0 }
func (s nodeSet) with(i int) nodeSet    { return s | 1<<i }
func (s nodeSet) without(i int) nodeSet { return s &^ (1 << i) }
func (s nodeSet) size() int             { return bits.OnesCount64(uint64(s)) }
func (s nodeSet) first() int            { return bits.TrailingZeros64(uint64(s)) }

// tally collects the nodes that have granted, promised or voted at one ballot. It counts each node once and starts over
// when the ballot changes. Carrying promises over from one ballot to the next is a classic way to lose a chosen value.
type tally struct {
	ballot wire.Ballot
	nodes  nodeSet
}

// reset starts the tally of ballot b.
func (t *tally) reset(b wire.Ballot) { *t = tally{ballot: b} }

// add counts node i at ballot b and returns the number of nodes counted. If b is not the tally's ballot, it counts
// nothing and returns 0.
func (t *tally) add(b wire.Ballot, i int) int {
	if b != t.ballot {
		return 0
	}
	if plant.Is(plant.VotesCountedTwice) && t.nodes.has(i) {
		return t.nodes.size() + 1
	}
	t.nodes = t.nodes.with(i)
	return t.nodes.size()
}

// majority returns the size of a majority of n nodes. Any two majorities share a node.
func majority(n int) int { return n/2 + 1 }

// fastQuorum returns the smallest fast quorum size for n nodes, such that any two fast quorums and any phase 1 quorum
// of size prepare share a node. With majorities this is three quarters of n, rounded up (Fast Paxos, section 3.1,
// Quorum Requirement).
func fastQuorum(n, prepare int) int { return (2*n-prepare)/2 + 1 }

// higherVote returns the vote with the higher ballot. Of all votes that a phase 1 quorum reports for a slot, the one
// with the highest ballot must be proposed again (Paxos Made Simple, section 2.2, P2c). Votes at the same ballot have
// the same value, so ties do not matter.
func higherVote(a, b wire.Vote) wire.Vote {
	if b.Ballot > a.Ballot != (plant.Is(plant.LowestVoteWins) && a.Ballot != 0) {
		return b
	}
	return a
}

// choice collects the highest-ballot votes that a phase 1 quorum reports for one slot. They all have the same value
// unless the ballot is fast.
type choice struct {
	wire.Vote             // first value reported at the highest ballot; Ballot is 0 if no node has voted
	votes     int         // number of nodes that reported that value
	others    []candidate // other values at that ballot
}

// candidate is a value and the number of votes for it.
type candidate struct {
	wire.Vote
	votes int
}

// add adds a vote that one node of the quorum reports.
func (c *choice) add(v wire.Vote) {
	switch {
	case v.Ballot != c.Ballot || c.Ballot == 0:
		if higherVote(c.Vote, v).Ballot == v.Ballot && !(plant.Is(plant.MostCommonWins) && c.votes > 1) {
			*c = choice{Vote: v, votes: 1, others: c.others[:0]}
		}
	case bytes.Equal(v.Value.Bytes(), c.Value.Bytes()):
		c.votes++
	default:
		for i := range c.others {
			if o := &c.others[i]; bytes.Equal(v.Value.Bytes(), o.Value.Bytes()) {
				o.votes++
				return
			}
		}
		c.others = append(c.others, candidate{v, 1})
	}
}

// rule holds the inputs to choice.pick other than the votes: the number of nodes that have promised, the total number
// of nodes, and the fast quorum size, which is 0 if the mode has no fast ballots.
type rule struct{ reporters, nodes, quorum int }

// pick returns the value to propose. Among the highest-ballot votes it picks the value that may have been chosen, or
// any value if none can have been. must reports whether the value may have been chosen.
func (c *choice) pick(r rule) (v wire.Vote, must bool) {
	if r.quorum == 0 || !isFast(c.Ballot) {
		return c.Vote, true
	}
	counts := make([]int, 1, 1+len(c.others))
	counts[0] = c.votes
	for i := range c.others {
		counts = append(counts, c.others[i].votes)
	}
	i, must := chooseFast(counts, r)
	if i == 0 {
		return c.Vote, must
	}
	return c.others[i-1].Vote, must
}

// chooseFast picks the value to propose when the highest ballot is fast, so that several values may have votes (Fast
// Paxos, section 3.1, O4). counts holds the number of votes for each value, and best is the index of the value to
// propose.
//
// A value may have been chosen if its voters and all nodes that did not report together form a fast quorum. At most one
// value qualifies, because any two fast quorums and the reporters share a node. That value must be proposed again. If
// no value qualifies, any value may be proposed, and chooseFast picks the one with the most votes.
//
// The threshold is therefore quorum - (nodes - reporters) votes. Requiring a majority of all nodes instead could miss a
// chosen value.
func chooseFast(counts []int, r rule) (best int, must bool) {
	for i, n := range counts {
		if n > counts[best] {
			best = i
		}
	}
	need := r.quorum - (r.nodes - r.reporters)
	if plant.Is(plant.FastMajority) {
		if need = majority(r.nodes); counts[best] < need {
			return 0, false
		}
	}
	return best, counts[best] >= need
}
