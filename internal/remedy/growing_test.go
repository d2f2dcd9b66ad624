package remedy

import (
	"testing"

	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

// A damaged node whose first peer is not a voter yet can ask no node, so it must get more advice than to wait.
func TestOnlyVoterInForceIsStuck(t *testing.T) {
	two := Situation{Node: 1, Members: []wire.NodeID{1, 2}, Changed: true, Whole: true, Level: feature.Recovery}
	for pending, want := range []bool{false, true} {
		r := For(Status{Suspect: true, HealQuorum: 1, PendingPeers: pending}.Case(two))
		if r.Has(AcceptTornTail) != want {
			t.Errorf("with %d pending peers: %v", pending, r)
		}
	}
}
