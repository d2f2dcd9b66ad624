package admission

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// TestViewOfTwo checks that one of two members is not told that the other can help it to recover.
func TestViewOfTwo(t *testing.T) {
	if newFixture(t, 2, Config{}).View().Unchanged {
		t.Error("the recovery would never finish")
	}
}

// TestNewMembersAreJudgedAgain checks that a peer is checked again when its messages or its votes begin to count. It was
// admitted with weaker checks, and may have lost its data.
func TestNewMembersAreJudgedAgain(t *testing.T) {
	peer := []wire.NodeID{2}
	ranks := []replica.Members{{}, {Senders: peer}, {Senders: peer, Voters: peer}}
	for i, was := range ranks {
		for j, now := range ranks {
			f := newFixture(t, 2, Config{RunID: 1})
			_ = f.Check(2, newFixture(t, 2, Config{Node: 2, RunID: 2}).IdentityFor(1, transport.Standing{}))
			f.LearnedUUID(wire.FoundingMin, true)
			f.run(11 * time.Second) // so that the polls slow down
			now.Configs = make([]wire.Membership, 1)
			f.MembersChanged(&was, &now)
			f.run(1)
			if (len(f.disconnected) > 0) != (j > i) {
				t.Errorf("from %+v to %+v: judged again: %v", was, now, j <= i)
			}
		}
	}
}

// TestOnlyAnInvitationAdmits checks that no other frame lets a joining node take part. It may be a voter that has lost
// its data.
func TestOnlyAnInvitationAdmits(t *testing.T) {
	for _, c := range []struct {
		kind               wire.Kind
		malformed, invited bool
	}{
		{wire.KindReadIndex, false, false},
		{wire.KindSeen, true, false},
		{wire.KindSeen, false, true},
		{wire.KindInvite, true, false},
		{wire.KindInvite, false, true},
	} {
		f := newFixture(t, 3, Config{Node: 4, RunID: 1, Bootstrap: true, Join: true})
		peer := newFixture(t, 3, Config{Node: 2, RunID: 2, Bootstrap: true})
		_ = f.Check(2, peer.IdentityFor(4, transport.Standing{}))
		f.passes(wire.Message{Kind: c.kind, From: 2, Round: f.registry.Own().Directory}, c.malformed)
		if f.passes(wire.Message{Kind: wire.KindBack, From: 2}, false) != c.invited {
			t.Errorf("%+v: invited: %v", c, !c.invited)
		}
	}
}

// TestInvitationNeedsEveryOwnGroup checks that no peer is invited if a group that this node leads or belongs to cannot
// confirm its members. That group may have made the peer a voter. The node must not wait for a leader that can never
// confirm them.
func TestInvitationNeedsEveryOwnGroup(t *testing.T) {
	for _, c := range []struct {
		leader, member   wire.NodeID
		removed, invites bool
		readReplica      bool
	}{
		{leader: 9, member: 9, invites: true},
		{leader: 1, member: 9},
		{leader: 9, member: 1},
		{leader: 9, member: 9, readReplica: true},
		{leader: 0, member: 1},
		{leader: 9, member: 1, removed: true, invites: true},
	} {
		f := newFixture(t, 1, Config{RunID: 1})
		f.g.leader = 1
		f.g.members.Senders = []wire.NodeID{1, 2, 4}
		*f.h = fakeGroup{cutOff: true, leader: c.leader, removed: c.removed, members: membersOf(c.member)}
		if c.readReplica {
			f.h.members.Newest().ReadReplicas = []wire.Member{{Node: 1}}
		}
		f.Invite(4, 7)
		if (len(f.sent) > 0) != c.invites {
			t.Errorf("%+v: sent %v", c, f.sent)
		}
	}
}

// TestInvitationAsksOtherGroups checks that a leader outside group 2 invites only after a member of that group has
// answered, and only once. The answer needs a quorum, and a node without a vote.
func TestInvitationAsksOtherGroups(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*fakeGroup)
		answers bool
	}{
		"new node":  {func(*fakeGroup) {}, true},
		"voter":     {func(g *fakeGroup) { g.members = membersOf(2, 4) }, false},
		"no quorum": {func(g *fakeGroup) { g.cutOff = true }, false},
		"no member": {func(g *fakeGroup) { g.members = membersOf(3) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 2, Config{RunID: 1})
			f.g.leader = 1
			f.g.members.Senders = []wire.NodeID{1, 2, 4}
			f.h.members = membersOf(2)
			other := newFixture(t, 2, Config{Node: 2, RunID: 2})
			other.h.leader = 3
			c.change(other.h)

			f.Invite(4, 7)
			f.expectKinds(wire.KindInviteCheck)
			f.deliver(other)
			other.sent = append(other.sent, other.sent...) // as if another member had answered too
			other.deliver(f)
			if c.answers {
				f.expectKinds(wire.KindInvite)
			} else {
				f.expectKinds()
			}
		})
	}
}

// TestFramesOfNonMembers checks which frames of a non-member reach a group. Its snapshot could replace the state, and a
// node of another cluster could report members that this one never had.
func TestFramesOfNonMembers(t *testing.T) {
	for _, c := range []struct {
		kind              wire.Kind
		from              wire.NodeID
		runID             uint64
		confirmed, passes bool
	}{
		{wire.KindSnapChunk, 2, 0, false, true},
		{wire.KindSnapChunk, 4, 0, false, false},
		{wire.KindMembers, 4, 0, false, true},
		{wire.KindMembers, 4, 1, false, true},
		{wire.KindMembers, 4, 1, true, false},
		{wire.KindMembers, 2, 1, true, true},
		{wire.KindHeld, 4, 1, true, true}, // the core decides
	} {
		f := newFixture(t, 3, Config{RunID: c.runID})
		f.LearnedUUID(wire.FoundingMin, c.confirmed)
		m := wire.Message{Kind: c.kind, From: c.from, Slot: 1, Members: wire.AppendMembership(nil, f.g.members.Newest())}
		if f.passes(m, false) != c.passes {
			t.Errorf("%+v: passes: %v", c, !c.passes)
		}
	}
}

// TestOnlyTheAddingLeaderInvites checks that a peer is not invited by a follower, or by a leader that is not adding it.
func TestOnlyTheAddingLeaderInvites(t *testing.T) {
	for _, c := range []struct {
		leader, hears wire.NodeID
		invites       bool
	}{{1, 4, true}, {9, 4, false}, {1, 5, false}} {
		f := newFixture(t, 1, Config{RunID: 1})
		f.g.leader = c.leader
		f.g.members.Senders = []wire.NodeID{1, c.hears}
		f.h.leader = c.leader
		if f.Invite(4, 7); (len(f.sent) > 0) != c.invites {
			t.Errorf("%+v: sent %v", c, f.sent)
		}
	}
}

func (f *fixture) expectKinds(want ...wire.Kind) {
	f.t.Helper()
	if !slices.EqualFunc(f.sent, want, func(m wire.Message, k wire.Kind) bool { return m.Kind == k }) {
		f.t.Errorf("sent %+v, want %v", f.sent, want)
	}
}

// TestCatchUpEnds checks that a change that waits for group 1 gets exactly one answer, even if the barrier never passes.
func TestCatchUpEnds(t *testing.T) {
	f := newFixture(t, 1, Config{RunID: 1})
	var results []bool
	note := func(current bool) { results = append(results, current) }
	f.CatchUp(note)
	f.g.cutOff = true
	f.CatchUp(note)
	f.run(5 * time.Second)
	if !slices.Equal(results, []bool{true, false}) {
		t.Errorf("while the node runs: %v", results)
	}
	f.CatchUp(note)
	f.Close()
	f.CatchUp(note)
	if !slices.Equal(results, []bool{true, false, false, false}) {
		t.Errorf("after Close: %v", results)
	}
}
