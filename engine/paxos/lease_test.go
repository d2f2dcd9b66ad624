package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestNoGrantBeforeTheTimeIsKnown checks that a restarted replica grants no lease before the first call to Clock. Such
// a grant would expire too early by the replica's own clock.
func TestNoGrantBeforeTheTimeIsKnown(t *testing.T) {
	before := wire.Outstanding()
	r := New(Config{Cluster: testCluster, Group: 1, Self: 2, Nodes: []wire.NodeID{1, 2, 3}, Lease: 1000}, nil)
	granted := func() uint64 {
		ack, _ := answer(r, wire.Message{Kind: wire.KindHeartbeat, From: 1, Ballot: wire.NewBallot(1, 1), Stamp: 5,
			Span: 1000}, wire.KindHeartbeatAck)
		return ack.Span
	}
	for range r.c.ElectionTicks/2 + 1 { // wait for the startup check to time out
		r.Tick()
	}
	if span := granted(); span != 0 {
		t.Errorf("it grants %d ns without knowing the time", span)
	}
	r.Clock(7)
	if span := granted(); span != 1000 {
		t.Errorf("it grants %d ns once it knows the time", span)
	}
	r.Close()
	if left := wire.Outstanding() - before; left != 0 {
		t.Errorf("%d buffers were never released", left)
	}
}

// TestGrantOfTheFuture checks that a leader ignores a grant whose timestamp is in the future. Counting it would make
// the leader rely on its lease for too long.
func TestGrantOfTheFuture(t *testing.T) {
	c := newTestCluster(t, 3, Config{Seed: 1, Lease: 1000})
	defer c.close()
	tr := &trace{c: c, quiet: true}
	tr.elect(t, c.node(1))
	r := c.node(1).r
	until := r.proposer.leading.leaseUntil()
	if until == 0 {
		t.Fatal("there is no lease")
	}
	grant := wire.Message{Kind: wire.KindHeartbeatAck, Group: 1, From: 2, Ballot: r.election.ballot,
		Stamp: uint64(r.lease.now) + 1, Span: 1000}
	if r.Step(&grant); r.proposer.leading.leaseUntil() != until {
		t.Errorf("the lease lasts until %d, want %d", r.proposer.leading.leaseUntil(), until)
	}
	c.collect(c.node(1))
}
