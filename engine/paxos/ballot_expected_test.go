package paxos

import (
	"math"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A node must accept the ballot of a peer that was restored much later, without spending or widening what a faulty peer
// may add.
func TestExpectedCounter(t *testing.T) {
	const expected, jump = 1 << 27, wire.BallotJumpMax
	bs := ballots{self: 1, counter: 5, jump: jump, expected: expected}
	highest := func(want uint32) {
		t.Helper()
		if bs.tooHigh(wire.NewBallot(want, 2)) || !bs.tooHigh(wire.NewBallot(want+1, 2)) {
			t.Errorf("%+v does not accept counters up to exactly %d", bs, want)
		}
	}
	highest(expected + jump)
	bs.see(wire.NewBallot(expected+10, 2))
	highest(expected + jump)
	bs.counter = 0
	bs.trustPeers()
	highest(math.MaxInt32)
}
