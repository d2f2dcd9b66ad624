package remedy

import (
	"slices"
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

// A node without its log may not know that voters were added. The operator takes the first step that is possible, so a
// recovery from them must come before the steps that lose writes.
func TestUnseenVotersComeFirst(t *testing.T) {
	c := example(LogGone, 1)
	c.Whole = false
	want := []Step{{OtherVoters, JoinAgain}, {Otherwise, RestoreCopy}, {Otherwise, Refound}}
	if r := For(c); !slices.Equal(r.Steps, want) {
		t.Errorf("a node that knows only itself is told: %v", r)
	}
}

// The sizes of quorums stay when voters are added, so unseen voters are no help to a node that alone is a quorum of several.
func TestQuorumOfOneCannotJoinAgain(t *testing.T) {
	c := example(LogGone, MinMembers)
	c.Whole = false
	c.NeedsAll = true
	if r := For(c); r.Has(JoinAgain) {
		t.Errorf("the advice is: %v", r)
	}
}
