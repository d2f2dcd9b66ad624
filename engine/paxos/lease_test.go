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

// TestGrantsThatDoNotCount checks that a leader ignores a lease grant that is longer than it asked for, or that is for
// another ballot. It also checks that a delayed old grant does not shorten the leader's lease.
func TestGrantsThatDoNotCount(t *testing.T) {
	for name, spoil := range map[string]func(m *wire.Message){
		"too long":     func(m *wire.Message) { m.Span++ },
		"other ballot": func(m *wire.Message) { m.Ballot = wire.NewBallot(m.Ballot.Counter()-1, 1) },
		"late":         func(m *wire.Message) { m.Stamp = 1 },
	} {
		c, leader := ledCluster(t, 3)
		was := leader.r.Lease()
		leader.clock += 10
		for _, n := range []wire.NodeID{2, 3} {
			m := c.heartbeatAck(leader, n)
			spoil(&m)
			c.inject(leader, m)
		}
		if got := leader.r.Lease(); got != was {
			t.Errorf("%s: the lease has changed from %+v to %+v", name, was, got)
		}
		c.close()
	}
}

// TestGrantIsNoLongerThanConfigured checks that a follower never grants a lease longer than its own Config.Lease. After
// a restart it has forgotten its grants and waits only for that duration, so a longer grant would be broken.
func TestGrantIsNoLongerThanConfigured(t *testing.T) {
	c, leader := ledCluster(t, 3)
	defer c.close()
	ack, _ := answer(c.node(2).r, wire.Message{Kind: wire.KindHeartbeat, From: 1, Ballot: leader.r.election.ballot,
		Stamp: 1, Span: 2 * testLease}, wire.KindHeartbeatAck)
	if ack.Span != testLease {
		t.Errorf("it grants %d, want %d", ack.Span, testLease)
	}
}

// TestGrantBinds checks that a node which has granted a lease helps to elect no other node until the grant expires,
// whatever happens to the node in between. Otherwise the holder's reads would miss the new leader's writes.
func TestGrantBinds(t *testing.T) {
	rival := wire.NewBallot(7, 4)
	recovers := func(c *simCluster, nd *testNode) {
		c.poll(nd)
		for _, n := range []wire.NodeID{3, 4, 5} {
			c.to(wire.KindHealRequest, nd.id, n)
			c.to(wire.KindHealReply, n, nd.id)
		}
	}
	for name, happen := range map[string]func(c *simCluster, nd *testNode){
		"nothing":                  func(*simCluster, *testNode) {},
		"the leader seems to exit": func(_ *simCluster, nd *testNode) { nd.r.PeerGone(1) },
		"another node resigns": func(c *simCluster, nd *testNode) {
			c.inject(nd, wire.Message{Kind: wire.KindResign, From: 3, Ballot: wire.NewBallot(5, 3)})
		},
		"a change is chosen": func(c *simCluster, _ *testNode) { c.changeUpTo(Change{Remove: 5}, changeChosen) },
		"the leader is removed": func(c *simCluster, nd *testNode) {
			c.changeUpTo(Change{Remove: 1}, changeInForce)
			c.read(c.node(1))
			c.to(wire.KindHeartbeat, 1, nd.id)
		},
		"it restarts": func(c *simCluster, nd *testNode) {
			c.crash(nd, 0)
			c.start(nd)
		},
		"it restarts as a new node and recovers": func(c *simCluster, nd *testNode) {
			c.crash(nd, 0)
			c.rot(nd, 1<<30)
			nd.recoveryReason, nd.starts = "", 0
			c.start(nd)
			nd.r.Doubt("a peer remembers it")
			recovers(c, nd)
		},
		"it recovers the rival's ballot": func(c *simCluster, nd *testNode) {
			c.node(4).r.begin()
			c.node(4).r.acceptor.promise(rival)
			c.collect(c.node(4))
			nd.r.Doubt("a peer remembers it")
			recovers(c, nd)
		},
	} {
		c, _ := ledCluster(t, 5)
		nd := c.node(2)
		happen(c, nd)
		c.net = nil
		for range 100 {
			c.tick(nd)
		}
		if st := nd.r.Status(); st.Role != Follower || st.Suspect != "" {
			t.Errorf("%s: node 2 is %v (%s)", name, st.Role, st.Suspect)
		}
		helps := func() (preVote, promise bool) {
			nd.r.Clock(nd.now(c))
			ack, _ := answer(nd.r, wire.Message{Kind: wire.KindProbe, From: 4, Ballot: wire.NewBallot(8, 4)},
				wire.KindProbeAck)
			_, promise = answer(nd.r, wire.Message{Kind: wire.KindPrepare, From: 4, Ballot: rival, Slot: 1},
				wire.KindPromise)
			return ack.Granted, promise
		}
		if preVote, promise := helps(); preVote || promise {
			t.Errorf("%s: during the grant, pre-vote: %v, promise: %v", name, preVote, promise)
		}
		nd.clock += testLease
		if preVote, promise := helps(); !preVote || !promise {
			t.Errorf("%s: after the grant, pre-vote: %v, promise: %v", name, preVote, promise)
		}
		c.close()
	}
}

// TestNoResignForPreVote checks that a node never sends Resign for a ballot at which it has not led. It could still
// become leader at that ballot, and a delayed Resign would then cancel the followers' lease grants while it relies on
// them. The trace lease_late_resign shows the steps.
func TestNoResignForPreVote(t *testing.T) { noResignForPreVote(t) }

func noResignForPreVote(t testing.TB) {
	c := newTestCluster(t, 3, Config{Seed: 1, Lease: testLease, Spread: true})
	defer c.close()
	nd := c.node(1)
	resigns := func() (n int) {
		c.net = nil
		for range 2 * repeatResignTicks {
			c.tick(nd)
		}
		for _, p := range c.net {
			if wire.Kind(p.frame[5]) == wire.KindResign {
				n++
			}
		}
		return n
	}
	c.stepUntil("a pre-vote", func() bool { return nd.r.election.role == Probing })
	c.inject(nd, wire.Message{Kind: wire.KindPrepare, From: 2, Ballot: wire.NewBallot(1, 2), Slot: 1})
	for nd.r.election.role != Probing {
		c.tick(nd)
	}
	c.inject(nd, wire.Message{Kind: wire.KindPrepare, From: 3, Ballot: wire.NewBallot(1, 3), Slot: 1})
	if n := resigns(); n > 0 {
		t.Fatalf("%d Resign messages after a failed pre-vote", n)
	}
	c.candidate(1)
	c.stepUntil("node 1 leads", func() bool { return nd.r.proposer.leading != nil })
	nd.r.Resign("the test says so")
	c.collect(nd)
	if resigns() == 0 {
		t.Fatalf("a former leader does not repeat its Resign")
	}
}

// TestRestartedNodeAndItsLeader checks that a restarted node makes no promise before its first clock reading, because a
// lease that it granted earlier may still be valid. It must still answer a Prepare from the current leader. Leaders
// send those during a membership change, which should not wait for a lease to expire.
func TestRestartedNodeAndItsLeader(t *testing.T) {
	r := New(Config{Cluster: testCluster, Group: 1, Self: 2, Nodes: []wire.NodeID{1, 2, 3}, Lease: testLease}, nil)
	defer r.Close()
	for range r.c.ElectionTicks/2 + 1 { // wait for the startup check to time out
		r.Tick()
	}
	prepare := wire.Message{Kind: wire.KindPrepare, From: 1, Ballot: wire.NewBallot(1, 1), Slot: 1}
	if _, ok := answer(r, prepare, wire.KindPromise); ok {
		t.Error("it promises without knowing the time")
	}
	r.Clock(5 * testLease)
	r.Clock(1) // a clock that goes back must not shorten the grant
	answer(r, wire.Message{Kind: wire.KindHeartbeat, From: 1, Ballot: prepare.Ballot, Span: testLease}, 0)
	if _, until := r.lease.grant.Holder(0); until != 6*testLease {
		t.Errorf("the grant lasts until %d", until)
	}
	if _, ok := answer(r, prepare, wire.KindPromise); !ok {
		t.Error("it does not answer its leader")
	}
	// Recovery can adopt a later ballot of the same node, which is then a candidate like any other.
	prepare.Ballot = wire.NewBallot(2, 1)
	r.begin()
	r.acceptor.promise(prepare.Ballot)
	release(drain(r))
	if _, ok := answer(r, prepare, wire.KindPromise); ok {
		t.Error("it helps to elect its former leader while a forgotten grant may be valid")
	}
}

// TestGrantStopsOwnElection checks that a node that has granted a lease does not start phase 1 for itself until the
// lease expires, even if its pre-vote has succeeded.
func TestGrantStopsOwnElection(t *testing.T) {
	c, leader := ledCluster(t, 3)
	defer c.close()
	nd := c.node(2)
	nd.r.begin()
	nd.r.election.role, nd.r.election.ballot = Probing, wire.NewBallot(5, 2)
	nd.r.proposer.startPrepare()
	if c.collect(nd); nd.r.acceptor.promised != leader.r.election.ballot {
		t.Errorf("it has promised %v", nd.r.acceptor.promised)
	}
}
