package paxos

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestCandidateHoldsVotesOnce lets a leader fail with many values in flight, for which every follower has voted. A candidate
// that kept each peer's copy of them would exceed its memory, and no election would end.
func TestCandidateHoldsVotesOnce(t *testing.T) {
	const values = 30
	c := newTestCluster(t, 5, Config{Seed: 1, Window: values + 1, PromiseBytes: 1, PromiseTotalMax: 2000})
	defer c.close()
	leads := func() bool { return c.leader() != nil && c.leader().r.Status().InFlight == 0 }
	if !c.settle(200, leads) {
		t.Fatal("no first leader")
	}
	first := c.leader()
	var last wire.Slot
	for i := range values {
		last, _ = c.propose(first, fmt.Sprint(i))
	}
	c.crash(first, 0)
	if !c.settle(500, leads) {
		t.Fatal("no second leader")
	}
	if got := payload(c.leader().r.log.get(last).value()); got != fmt.Sprint(values-1) {
		t.Errorf("slot %d holds %q", last, got)
	}
}

// TestRepliesShareVotes gives a replica without votes the same recovery reply from two peers. It must hold a repeated value
// once, and still find that value after the first peer's reply is dropped. An election raises the peers' promise during their
// replies. The replica must remember that promise, and go on sharing the votes.
func TestRepliesShareVotes(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1})
	defer c.close()
	ps := &c.node(1).r.promises
	ps.restart()
	defer ps.drop()
	text := strings.Repeat("x", 10000)
	accept := testAccept(text)
	defer accept.Release()
	value, err := wire.ParseBatch(accept.Bytes()[wire.AcceptHeadroom:])
	if err != nil {
		t.Fatal(err)
	}
	low, high := wire.NewBallot(1, 2), wire.NewBallot(2, 3)
	for peer := 1; peer <= 2; peer++ {
		for _, part := range []wire.Message{
			{Ballot: low, First: 1, Last: 1},
			{Ballot: low, First: 2, Last: 3},
			{Ballot: high, First: 4, Last: ^wire.Slot(0)},
		} {
			part.Kind = wire.KindHealReply
			part.Group = 1
			part.From = ps.nodes[peer]
			part.Slot = part.First
			part.Parts = 1
			part.Incarnations = bestEffortStamp(1, 1)
			for s := part.First; s <= min(part.Last, 4); s++ {
				part.Votes = wire.AppendVote(part.Votes, wire.Vote{Slot: s, Ballot: low, Value: value})
			}
			m := mustDecode(part.Encode(0))
			ps.collect(&m, peer)
			m.Frame.Release()
		}
	}
	copies := func() int { return int(ps.bytes()) / len(text) }
	expect(t, "values held for both peers", copies(), 4+1) // the second peer's first part always stays
	ps.reset(1)
	expect(t, "values held for the second peer", copies(), 4)
	expect(t, "highest promise", ps.highest(), high)
	found, _ := ps.merge(false)
	if len(found) != 4 {
		t.Fatalf("it finds %d slots", len(found))
	}
	for i, v := range found {
		if v.Ballot != low || payload(v.Value) != text {
			t.Errorf("the vote in slot %d is lost", i+1)
		}
	}
}

// TestHighestPromiseOfReplies puts a peer's highest promise into a middle part that arrives early, as when a reply and its
// repetition interleave. A recovery must adopt that promise, but only while it has the peer's complete reply.
func TestHighestPromiseOfReplies(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1})
	defer c.close()
	ps := &c.node(1).r.promises
	ps.restart()
	defer ps.drop()
	deliver := func(peer int, promised wire.Ballot, first, last wire.Slot) {
		part := wire.Message{Kind: wire.KindHealReply, Group: 1, From: ps.nodes[peer], Ballot: promised,
			Slot: first, First: first, Last: last, Parts: 1, Incarnations: bestEffortStamp(1, 1)}
		m := mustDecode(part.Encode(0))
		ps.collect(&m, peer)
		m.Frame.Release()
	}
	low, high := wire.NewBallot(1, 2), wire.NewBallot(2, 3)
	const end = ^wire.Slot(0)
	deliver(2, low, 1, end)
	deliver(1, high, 2, 2)
	deliver(1, low, 1, 1)
	expect(t, "while the reply is incomplete", ps.highest(), low)
	deliver(1, low, 3, end)
	expect(t, "once it is complete", ps.highest(), high)
	ps.reset(1)
	deliver(1, low, 1, end)
	expect(t, "after it is dropped", ps.highest(), low)
}

// TestEarlyPartsKeepToMemory gives a replica the later parts of a reply whose first part it has dropped for lack of memory.
// If it kept the parts with chosen slots, each group would exceed the budget by a burst from each peer.
func TestEarlyPartsKeepToMemory(t *testing.T) {
	for _, tc := range []struct {
		name   string
		limit  int64
		chosen wire.Slot
		want   int
	}{
		{"no memory, chosen slots", 0, 9, 1}, // the part that exceeds the limit
		{"no memory, open slots", 0, 1, 3},
		{"enough memory", 1 << 20, 9, 3},
	} {
		c := newTestCluster(t, 3, Config{Seed: 1})
		ps := &c.node(1).r.promises
		ps.restart()
		ps.limit = tc.limit
		for s := wire.Slot(2); s <= 4; s++ {
			part := wire.Message{Kind: wire.KindHealReply, Group: 1, From: ps.nodes[1], Ballot: wire.NewBallot(1, 2),
				Slot: s, First: s, Last: s, Chosen: tc.chosen, Parts: 1, Incarnations: bestEffortStamp(1, 1)}
			m := mustDecode(part.Encode(0))
			ps.collect(&m, 1)
			m.Frame.Release()
		}
		if got := len(ps.parts[1].early); got != tc.want {
			t.Errorf("%s: it holds %d parts, want %d", tc.name, got, tc.want)
		}
		ps.drop()
		c.close()
	}
}
