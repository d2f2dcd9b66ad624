package paxos

import (
	"bytes"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A log of v0.1.0 in mode fast has only votes, and the values that won against them. However long it is, a node must
// load it, leave no more slots open than an election can recover, and take no losing vote for a chosen value.
func TestLongFastLogWithoutPrefix(t *testing.T) {
	const (
		last      = 2*wire.SlotsAheadMax + 100
		lostEarly = 7                             // the vote has lost, and the winner was learned
		undecided = last - wire.SlotsAheadMax + 1 // the vote may have lost, although later proposers were ahead
	)
	vote, winner := testAccept("vote"), testAccept("winner")
	defer vote.Release()
	defer winner.Release()
	ballot := wire.NewBallot(2, 1)
	st := NewState(0)
	defer func() { st.log.dropTo(st.log.last()) }()
	load := func(r wire.Record) {
		t.Helper()
		if err := st.Load(&r); err != nil {
			t.Fatal(err)
		}
	}
	voteIn := func(s, chosen wire.Slot) {
		t.Helper()
		load(wire.Record{Kind: wire.KindAccept, Scope: wire.ScopeAny, Ballot: ballot, Slot: s, Chosen: chosen, Frame: vote})
	}
	for s := wire.Slot(1); s <= last; s++ {
		voteIn(s, s-1)
		if s == lostEarly+1 {
			load(wire.Record{Kind: wire.KindLearn, Ballot: ballot, Slot: lostEarly, Frame: winner})
		}
	}
	if st.chosen != undecided-1 {
		t.Errorf("the chosen prefix is %d, want %d", st.chosen, undecided-1)
	}
	if got := st.log.get(lostEarly).frame; !bytes.Equal(got.Bytes(), winner.Bytes()) {
		t.Errorf("slot %d has the losing vote", lostEarly)
	}
	voteIn(last+1, undecided-1) // the node's own value, which it may offer beyond the limit after a collision
	if st.chosen != undecided-1 {
		t.Errorf("after a vote for an own value, the chosen prefix is %d, want %d", st.chosen, undecided-1)
	}
}

// A node of v0.1.0 that has lagged has a few open votes, followed only by learned values. That log must load at any
// length, but not if a slot is missing.
func TestLongFastLogAfterLag(t *testing.T) {
	const last = 2*wire.SlotsAheadMax + 100
	value := testAccept("value")
	defer value.Release()
	for _, missing := range []wire.Slot{0, 50} {
		st := NewState(0)
		var err error
		for s := wire.Slot(1); s <= last && err == nil; s++ {
			r := wire.Record{Kind: wire.KindLearn, Ballot: wire.NewBallot(2, 1), Slot: s, Frame: value}
			if s <= 100 {
				r.Kind = wire.KindAccept
				r.Scope = wire.ScopeAny
			}
			if s != missing {
				err = st.Load(&r)
			}
		}
		if whole := err == nil && st.chosen == last; whole != (missing == 0) {
			t.Errorf("without slot %d: the chosen prefix is %d: %v", missing, st.chosen, err)
		}
		st.log.dropTo(st.log.last())
	}
}
