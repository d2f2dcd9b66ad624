package paxos

import (
	"math/bits"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestChooseFast checks that the fast-ballot rule always picks a value that is or may be chosen, and that it reports a
// value as mandatory only in that case. It enumerates every way in which up to five nodes can abstain or vote for up to
// three values, every set of reporting nodes and every quorum size.
func TestChooseFast(t *testing.T) {
	const values = 3
	bound, free := 0, 0
	for n := 1; n <= 5; n++ {
		for prepare := 1; prepare <= n; prepare++ {
			for quorum := fastQuorum(n, prepare); quorum <= n; quorum++ {
				for code := range pow(values+1, n) {
					votes := make([]int, n) // each node's value, or 0 if it did not vote
					total := [values + 1]int{}
					for i, c := 0, code; i < n; i, c = i+1, c/(values+1) {
						votes[i] = c % (values + 1)
						total[votes[i]]++
					}
					for set := range 1 << n {
						if bits.OnesCount(uint(set)) < prepare {
							continue
						}
						picked, must := pickOf(t, votes, nodeSet(set), rule{bits.OnesCount(uint(set)), n, quorum})
						if picked == 0 {
							continue // no reporting node has voted
						}
						for v := 1; v <= values; v++ {
							if total[v] >= quorum && (picked != v || !must) {
								t.Fatalf("%d nodes, fast quorum %d, votes %v, %b report: value %d is chosen, %d is picked (must: %v)",
									n, quorum, votes, set, v, picked, must)
							}
						}
						// The value must be proposed again exactly if it could have been chosen: that is, if its known
						// voters plus all silent nodes would make up a fast quorum.
						reported, silent := 0, n-bits.OnesCount(uint(set))
						for i := range votes {
							if set>>i&1 == 1 && votes[i] == picked {
								reported++
							}
						}
						if must != (reported+silent >= quorum) {
							t.Fatalf("%d nodes, fast quorum %d, votes %v, %b report: picks %d, must: %v", n, quorum,
								votes, set, picked, must)
						}
						if must {
							bound++
						} else {
							free++
						}
					}
				}
			}
		}
	}
	t.Logf("the value was mandatory %d times and free %d times", bound, free)
	if bound == 0 || free == 0 {
		t.Error("the enumeration did not cover both mandatory and free values")
	}
}

// pickOf picks a value from the votes of the nodes in set, as a coordinator does. It returns 0 if none of them has
// voted.
func pickOf(t *testing.T, votes []int, set nodeSet, r rule) (value int, must bool) {
	var c choice
	fast := wire.NewBallot(4, 2)
	for i, v := range votes {
		if set.has(i) && v != 0 {
			c.add(wire.Vote{Slot: 1, Ballot: fast, Value: choiceValues[v-1]})
		}
	}
	if c.Ballot == 0 {
		return 0, false
	}
	// A vote at a lower ballot must not affect the result.
	c.add(wire.Vote{Slot: 1, Ballot: wire.NewBallot(3, 1), Value: choiceValues[0]})
	v, must := c.pick(r)
	for i := range choiceValues {
		if string(choiceValues[i].Bytes()) == string(v.Value.Bytes()) && v.Ballot == fast {
			return i + 1, must
		}
	}
	t.Fatal("picked a value that no node voted for")
	return 0, false
}

var choiceValues = func() (vs [3]wire.Batch) {
	for i := range vs {
		f := testAccept(string(rune('a' + i)))
		b, err := wire.ParseBatch(append([]byte(nil), batchOf(f)...))
		if err != nil {
			panic(err)
		}
		f.Release()
		vs[i] = b
	}
	return vs
}()

func pow(b, n int) int {
	p := 1
	for range n {
		p *= b
	}
	return p
}

// TestFastQuorums checks that a fast quorum size is accepted only if any two fast quorums and a phase 1 quorum share a
// node. It also checks that the default with majorities is three quarters of the nodes, rounded up.
func TestFastQuorums(t *testing.T) {
	for n := 1; n <= 9; n++ {
		if got, want := (Quorums{}).Of(n).Fast, (3*n+3)/4; got != want {
			t.Errorf("%d nodes: a fast quorum of %d, want %d", n, got, want)
		}
		for prepare := 1; prepare <= n; prepare++ {
			for fast := 1; fast <= n; fast++ {
				q := Quorums{prepare, n - prepare + 1, fast}
				if back, err := ParseQuorums(q.String()); err != nil || back != q {
					t.Errorf("%v reads back as %v, %v", q, back, err)
				}
				// Each fast quorum leaves out n-fast nodes, so two of them leave out up to twice as many. If that is
				// enough for a phase 1 quorum, the three quorums may have no node in common.
				apart := min(n, 2*(n-fast)) >= prepare
				if err := q.CheckIn(ModeFast, n); (err != nil) != apart {
					t.Errorf("%v of %d nodes: %v", q, n, err)
				}
				if err := q.CheckIn(ModeMulti, n); err == nil {
					t.Errorf("%v of %d nodes was accepted in mode multi", q, n)
				}
			}
		}
	}
}

// TestBallotPairs checks that both ballots of a pair belong to exactly one node. If another node owned a ballot in the
// pair, a vote at the fast ballot would not be a valid promise for the classic ballot.
func TestBallotPairs(t *testing.T) {
	var last wire.Ballot
	for above := range uint32(2000) {
		for _, n := range []wire.NodeID{1, 2, 63, 64, 1000} {
			bs := ballots{self: n, pairs: true}
			b := bs.above(above)
			if b.Counter() <= above || !isFast(b) || isFast(classicOf(b)) || fastOf(classicOf(b)) != b ||
				!pairOwner(b) || !pairOwner(classicOf(b)) {
				t.Fatalf("node %d above counter %d: %v, %v", n, above, b, classicOf(b))
			}
			for _, m := range []wire.NodeID{1, 2, 63, 64, 1000} {
				if other := wire.NewBallot(b.Counter(), m); m != n &&
					(pairOwner(other) || pairOwner(classicOf(other))) {
					t.Fatalf("%v and %v belong to the same pair", b, other)
				}
			}
			last = max(last, b)
		}
	}
	bs := ballots{self: 3, pairs: true}
	if b := bs.above(1<<32 - 1); b != 0 || last == 0 {
		t.Errorf("there is a ballot above the last: %v", b)
	}
}
