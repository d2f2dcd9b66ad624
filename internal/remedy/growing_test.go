package remedy

import (
	"regexp"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A damaged node whose first peer is not a voter yet can ask no node, so it must get more advice than to wait.
func TestOnlyVoterInForceIsStuck(t *testing.T) {
	two := Situation{Node: 1, Members: []wire.NodeID{1, 2}, Changed: true, Whole: true}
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
	want := regexp.MustCompile(`has other voters, move .* still the only voter, restore a copy .* refound`)
	for _, cause := range []Cause{LogGone, Empty, CorruptLog, UnrepairedTail} {
		c := example(cause, 1)
		c.Whole = false
		if r := For(c); !want.MatchString(r.String()) {
			t.Errorf("cause %d: a node that knows only itself is told: %v", cause, r)
		}
	}
}

// If --quorum lets one node form a quorum, that stays so when voters are added. Unseen voters are then no help.
func TestQuorumOfOneCannotJoinAgain(t *testing.T) {
	c := example(LogGone, MinMembers)
	c.Whole = false
	c.NeedsAll = true
	if r := For(c); r.Has(JoinAgain) {
		t.Errorf("the advice is: %v", r)
	}
}
