package paxos

import (
	"fmt"
	"math"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A candidate that skipped a configuration could count a promise that its node has forgotten (rule 4).
func TestCandidateGivesUpAfterChange(t *testing.T) {
	c := played(t, "cluster nodes=4 window=2 alpha=2; elect node=1; run ticks=10; isolate node=3; "+
		"change node=1 remove=4; run ticks=10; heal").c
	r := c.node(3).r
	r.begin()
	r.proposer.startPreVote()
	r.proposer.startPrepare()
	r.learner.ask(1, c.node(1).r.learner.chosen)
	c.collect(c.node(3))
	if r.election.role != Preparing {
		t.Fatalf("node 3 is %v", r.election.role)
	}
	for len(c.net) > 0 {
		c.deliver(0)
	}
	if r.members.current().Slot == 0 || r.election.role != Follower {
		t.Errorf("node 3 is %v with the members %v", r.election.role, r.Memberships())
	}
}

// Restores raise a cluster's ballots without bound. A new or wiped node must follow them, but no node may follow an absurd one.
func TestNewNodeFollowsHighBallots(t *testing.T) {
	for _, counter := range []uint32{100 * wire.BallotJumpMax, math.MaxUint32} {
		c := played(t, "cluster nodes=3; join; crash node=3; rot node=3; restart node=3").c
		for id, isNew := range map[wire.NodeID]bool{2: false, 3: true, 4: true} {
			m := wire.Message{Kind: wire.KindHeartbeat, From: 1, Ballot: wire.NewBallot(counter, 1)}
			if got := c.node(id).r.validate(&m); got != (isNew && counter != math.MaxUint32) {
				t.Errorf("node %d accepts the counter %d: %v", id, counter, got)
			}
		}
	}
}

// Requests that wait for a hung disk must not be repeated, or they would fill the node's memory.
func TestRequestsDoNotPileUp(t *testing.T) {
	c := played(t, "cluster nodes=3; crash node=1; torn node=1; restart node=1; poll node=1; tick node=1 count=500").c
	if n := len(c.node(1).waiting); n != 2 {
		t.Errorf("%d messages wait for the disk, want one for each peer", n)
	}
}

// A joining node holds its messages until its first sync. They must not pile up if that hangs.
func TestJoinerBehindHungDisk(t *testing.T) {
	const script = "cluster nodes=3; elect node=1; join; change node=1 add=4; wait ticks=60"
	before := len(played(t, script).c.node(4).waiting)
	if after := len(played(t, script+"; wait ticks=60").c.node(4).waiting); before == 0 || after > before {
		t.Errorf("%d messages waited for the disk, and later %d", before, after)
	}
}

// A read replica that starts over on an empty directory looks new. It must still wait out a lease that it may have granted.
func TestJoinerWaitsOutItsGrant(t *testing.T) {
	g := newGrantor(&Config{Lease: 10, Fresh: true, Join: true})
	for _, now := range []int64{100, 109, 111} {
		g.setClock(now)
		if g.blocks(2) != (now < 110) {
			t.Errorf("at %d, promises are blocked: %v", now, g.blocks(2))
		}
	}
}

// Any two recovery quorums must share a node, or a node could recover twice with the same number. Only in a cluster of two is
// that so without a majority.
func TestRecoveryQuorumSizes(t *testing.T) {
	for nodes, want := range map[int]int{2: 1, 3: 2, 4: 3, 5: 3, 6: 4} {
		c := played(t, fmt.Sprintf("cluster nodes=%d", nodes)).c
		if got := c.node(1).r.recovery.quorum(); got != want {
			t.Errorf("%d nodes: %d replies are enough, want %d", nodes, got, want)
		}
	}
}

// A joining node on a copy may be a voter without knowing it. Unlike one that was only rebooted, it must not give up
// waiting for a leader.
func TestJoiningCopyWaitsForLeader(t *testing.T) {
	for damage, waits := range map[string]bool{"copy": true, "reboot": false} {
		c := played(t, "cluster nodes=3; join; isolate node=4; crash node=4; torn node=4 "+damage+
			"; restart node=4; run ticks=500").c
		if got := c.node(4).r.recovery.state.on(); got != waits {
			t.Errorf("%s: still recovering: %v", damage, got)
		}
	}
}

// Only the reply from the new address to a heartbeat of this change may prove that a recovering node has moved.
func TestPresentMustAnswerTheMove(t *testing.T) {
	for name, c := range map[string]struct {
		from   wire.NodeID
		change func(*wire.Message)
		proves bool
	}{
		"the reply":        {3, func(*wire.Message) {}, true},
		"another node":     {2, func(*wire.Message) {}, false},
		"an earlier round": {3, func(m *wire.Message) { m.Round-- }, false},
		"another ballot":   {3, func(m *wire.Message) { m.Ballot = wire.NewBallot(1, 2) }, false},
	} {
		r := played(t, "cluster nodes=3; elect node=1; run ticks=5; change node=1 move=3 addr=b").c.node(1).r
		l := r.proposer.leading
		m := wire.Message{Kind: wire.KindPresent, Ballot: l.election.ballot, Round: l.round}
		c.change(&m)
		if l.onPresent(&m, r.index(c.from)); l.reached() != c.proves {
			t.Errorf("%s: reached: %v", name, l.reached())
		}
	}
}
