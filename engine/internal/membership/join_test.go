package membership_test

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A node that has stopped asking must leave the list after ten seconds, while one that keeps asking stays.
func TestAnnouncementsExpire(t *testing.T) {
	var w membership.Waiting
	start := time.Unix(0, 0)
	w.Note(adminapi.Joiner{Node: 5}, start)
	w.Note(adminapi.Joiner{Node: 4}, start)
	w.Note(adminapi.Joiner{Node: 5, Reason: "newer"}, start.Add(time.Second))
	want := []adminapi.Joiner{{Node: 4}, {Node: 5, Reason: "newer"}}
	if got := w.List(start.Add(10 * time.Second)); !slices.Equal(got, want) {
		t.Errorf("after 10 s: got %v, want %v", got, want)
	}
	if got := w.List(start.Add(11 * time.Second)); !slices.Equal(got, want[1:]) {
		t.Errorf("after 11 s: got %v, want %v", got, want[1:])
	}
}

// Announcements come from the network, so their number is bounded. A full list must still take updates.
func TestAnnouncementsAreBounded(t *testing.T) {
	var w membership.Waiting
	now := time.Unix(0, 0)
	for id := range wire.NodeID(wire.NodesMax + 1) {
		w.Note(adminapi.Joiner{Node: id + 1}, now)
	}
	w.Note(adminapi.Joiner{Node: 1, Reason: "newer"}, now)
	if got := w.List(now); len(got) != wire.NodesMax || got[0].Reason != "newer" {
		t.Errorf("got %d nodes, starting with %+v", len(got), got[0])
	}
}

// A broken link to a running voter keeps a candidate out. A voter that is down must not, or it could never be replaced.
func TestOnlyRunningVotersMustBeReached(t *testing.T) {
	ln := testcluster.Listen(t)
	defer ln.Close()
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			conn.Close()
		}
	}()
	for _, c := range []struct{ runsBefore, runsAfter, refused bool }{
		{true, true, true},
		{true, false, false},
		{false, true, false},
	} {
		var dialed atomic.Bool
		checker := membership.Checker{
			Addr: func(wire.Member) string {
				dialed.Store(true)
				return ln.Addr().String()
			},
			Running: func(wire.NodeID) bool {
				if dialed.Load() {
					return c.runsAfter
				}
				return c.runsBefore
			},
		}
		err := checker.Check(t.Context(), wire.Member{Node: 4}, []wire.Member{{Node: 2}})
		if (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
