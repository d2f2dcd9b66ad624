package adminapi

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// DigestOp, followed by a slot, is the administrative operation that returns a Digest.
const DigestOp = "digest "

// Digest describes a replica's state after a slot. A hash that the replica could not compute is empty.
type Digest struct {
	Slot    wire.Slot `json:"slot"`
	Hash    string    `json:"hash,omitempty"`    // the running hash; see engine.Hasher
	Results string    `json:"results,omitempty"` // the hash of the results, if the state machine is no Hasher or has an Observer
	Content string    `json:"content,omitempty"` // a hash of everything that a snapshot would hold
	Exact   bool      `json:"exact,omitempty"`   // equal states always have equal Content; see engine.Digester
}

// Agreement is the result of comparing the digests of one slot.
type Agreement struct {
	// Sound lists the nodes that agree with a majority of the members. It is nil if no majority agrees.
	Sound []wire.NodeID
	// Content reports whether they agree on the content, and not only on the running hash.
	Content bool
	// Odd lists the nodes that differ from that majority.
	Odd []wire.NodeID
	// Sides groups the nodes by their state if they differ and no side is a majority.
	Sides [][]wire.NodeID
}

// Agree compares the digests of one slot. voters holds the members that have a state, whether they have answered or not.
func Agree(digests map[wire.NodeID]Digest, voters map[wire.NodeID]bool) (a Agreement) {
	for _, content := range []bool{false, true} {
		byValue, exact := map[string][]wire.NodeID{}, true
		for id, d := range digests {
			if content && d.Content != "" {
				byValue[d.Hash+d.Content], exact = append(byValue[d.Hash+d.Content], id), exact && d.Exact
			} else if !content && d.Hash != "" {
				byValue[d.Hash] = append(byValue[d.Hash], id)
			}
		}
		sides, majority := largestFirst(byValue), -1
		for i, side := range sides {
			votes := 0
			for _, id := range side {
				if voters[id] {
					votes++
				}
			}
			if 2*votes > len(voters) {
				majority = i
			}
		}
		if majority < 0 {
			if sides = a.withoutOdd(sides); len(sides) > 1 && exact {
				return Agreement{Sides: sides}
			}
			continue
		}
		a.Sound, a.Content = sides[majority], content
		for _, side := range a.withoutOdd(slices.Delete(sides, majority, majority+1)) {
			a.Odd = append(a.Odd, side...)
		}
	}
	return a
}

// withoutOdd removes the sides that are already known to differ from the majority.
func (a *Agreement) withoutOdd(sides [][]wire.NodeID) [][]wire.NodeID {
	return slices.DeleteFunc(sides, func(side []wire.NodeID) bool { return slices.Contains(a.Odd, side[0]) })
}
