package paxos

import (
	"slices"
	"testing"
)

// TestOnlyProposerEndsBackoff checks that a proposer cuts a long back-off short once it is the only node that reaches a
// quorum, because nothing could be chosen in the meantime. While other nodes can propose, it must keep backing off, or
// competing proposers would preempt each other forever.
func TestOnlyProposerEndsBackoff(t *testing.T) {
	c := newTestCluster(t, 3, Config{Mode: ModeBasic, Quorums: Quorums{Prepare: 3, Accept: 2}, HoleTicks: 1000})
	defer c.close()
	c.settle(10, func() bool { return false })
	nd := c.node(1)
	s, outcome := c.propose(nd, "a")
	if outcome != Taken {
		t.Fatalf("proposal: %v", outcome)
	}
	r := nd.r.mode.(*basic)
	u, _ := r.find(s)
	r.pace, u.lost = r.roundTicksMax(), backoffDoublings // simulate the long back-off that follows many lost rounds
	u.phase, u.at = waiting, r.now+r.backoffMax(u)
	for range 3 * r.c.RetransmitTicks {
		r.peers[1].eligible, r.peers[1].beaconAt = true, r.now
		r.peers[1].heard, r.peers[2].heard = r.now, r.now
		if c.tick(nd); u.phase != waiting {
			t.Fatal("the back-off ended while node 2 could propose")
		}
	}
	// Cut the link between nodes 2 and 3, which leaves only node 1 with a quorum.
	for range 4 * r.c.ElectionTicks {
		c.net = slices.DeleteFunc(c.net, func(p packet) bool { return p.from != 1 && p.to != 1 })
		c.settle(1, func() bool { return false })
	}
	if c.where["a"] == 0 {
		t.Error("the only node with a quorum is still backing off")
	}
}

// TestDistinguishedProposerRetriesSoon lets the distinguished proposer lose many rounds in one slot. If its back-off
// grew as far as any other node's, the whole log would wait for that slot long after the competition had ended.
func TestDistinguishedProposerRetriesSoon(t *testing.T) {
	script := "cluster nodes=3 mode=basic backoff=distinguished; run ticks=10; propose node=1 values=(a)"
	r := played(t, script).c.node(1).r.mode.(*basic)
	u := r.runs[0]
	for range 100 {
		u.phase = preparing
		if r.giveUp(u, u.ballot); u.at-r.now > 8*max(r.pace, 1) {
			t.Fatalf("after %d lost rounds of %d ticks, it waits for %d ticks", u.lost, r.pace, u.at-r.now)
		}
	}
}

// TestBackoffShrinksWithItsLimit gives a proposer the back-off that it drew while a disk was slow. Once the disks are fast
// again, the slot must not stay open for the rest of that time.
func TestBackoffShrinksWithItsLimit(t *testing.T) {
	c := played(t, "cluster nodes=3 mode=basic backoff=random; run ticks=10; propose node=1 values=(a)").c
	r := c.node(1).r.mode.(*basic)
	u := r.runs[0]
	r.pace = 1 << 20
	u.phase, u.lost, u.at = waiting, 1, r.now+2*r.pace
	c.tick(c.node(1))
	if limit := 2 * r.roundTicksMax(); u.at > r.now+limit {
		t.Errorf("it waits for %d more ticks, want at most %d", u.at-r.now, limit)
	}
}
