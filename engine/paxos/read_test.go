package paxos

import (
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// stepUntil runs the cluster in small steps until done returns true. Each step delivers one message, syncs one disk or
// ticks all nodes. It can therefore stop in the middle of an exchange, so that a test can examine a short-lived state.
func (c *simCluster) stepUntil(what string, done func() bool) {
	for range 100_000 {
		if done() {
			return
		}
		unsynced := slices.IndexFunc(c.nodes, func(nd *testNode) bool { return nd.r != nil && nd.synced < len(nd.disk) })
		switch {
		case len(c.net) > 0:
			c.deliver(0)
		case unsynced >= 0:
			c.sync(c.nodes[unsynced], 1<<30)
		default:
			for _, nd := range c.nodes {
				if nd.r != nil {
					c.tick(nd)
				}
			}
		}
	}
	c.t.Fatalf("never happened: %s", what)
}

// inject delivers a message that the test has made up.
func (c *simCluster) inject(to *testNode, m wire.Message) {
	m.Group = 1
	f := m.Encode(testCluster)
	defer f.Release()
	c.hand(packet{from: m.From, to: to.id, frame: f.Bytes()})
}

// changeStage is how far a membership change has got.
type changeStage int

const (
	changeBegun    changeStage = iota // a joining node is still catching up
	changeProposed                    // proposed but not chosen
	changeFound                       // proposed by a leader that crashed, and found by node 2 in phase 1
	changeChosen                      // chosen but not in force
	changeInForce
)

// changeUpTo has node 1 carry out a membership change up to the given stage. It returns the leader.
func (c *simCluster) changeUpTo(ch Change, stage changeStage) *testNode {
	nd := c.node(1)
	ms := &nd.r.members
	c.stepUntil("the last change ends", func() bool { return nd.r.proposer.leading.inherited && len(c.net) == 0 })
	if ch.Add.Node != 0 {
		c.join(0)
	}
	if o, err := c.change(nd, ch); o != Taken {
		c.t.Fatalf("%+v: %v: %v", ch, o, err)
	}
	if stage >= changeProposed {
		c.stepUntil("the change is proposed", func() bool { return len(ms.proposed) > 0 })
	}
	if stage == changeFound {
		c.to(wire.KindAccept, 1, 2)
		c.crash(nd, 0)
		c.net, nd = nil, c.node(2)
		for _, other := range c.nodes {
			other.clock += 10 * testLease
		}
		c.tick(nd)
		c.candidate(2)
		c.stepUntil("node 2 leads", func() bool { return nd.r.proposer.leading != nil })
	}
	if stage >= changeChosen {
		c.stepUntil("the change is chosen", ms.upcoming)
	}
	if stage >= changeInForce {
		c.stepUntil("the change is in force", ms.stable)
	}
	return nd
}

const testLease = 1000

// TestWhoseAnswersCount checks which sets of nodes are enough to confirm a read and to grant a lease. It covers every
// stage of every kind of membership change. The leader must not count a non-voter, or overlook a configuration that may
// decide slots. Otherwise another leader could commit writes that the read misses.
func TestWhoseAnswersCount(t *testing.T) { whoseAnswersCount(t) }

func whoseAnswersCount(t testing.TB) {
	type voters = [][]wire.NodeID
	add, replica := Change{Add: wire.Member{Node: 4}}, Change{Add: wire.Member{Node: 4}, ReadReplica: true}
	three, four, five := []wire.NodeID{1, 2, 3}, []wire.NodeID{1, 2, 3, 4}, []wire.NodeID{1, 2, 3, 4, 5}
	for _, s := range []struct {
		nodes   int
		quorums Quorums
		changes []Change // the test completes all of these but the last, which it takes up to stage
		stage   changeStage
		want    voters // each of these configurations must have a quorum
	}{
		{3, Quorums{}, []Change{add}, changeBegun, voters{three}},
		{3, Quorums{}, []Change{add}, changeProposed, voters{three, four}},
		{3, Quorums{}, []Change{add}, changeFound, voters{three, four}},
		{3, Quorums{}, []Change{add}, changeChosen, voters{three, four}},
		{3, Quorums{}, []Change{add}, changeInForce, voters{four}},
		{3, Quorums{}, []Change{replica}, changeProposed, voters{three}},
		{3, Quorums{}, []Change{replica}, changeInForce, voters{three}},
		{3, Quorums{}, []Change{replica, {Promote: 4}}, changeBegun, voters{three}},
		{3, Quorums{}, []Change{replica, {Promote: 4}}, changeProposed, voters{three, four}},
		{3, Quorums{}, []Change{replica, {Promote: 4}}, changeChosen, voters{three, four}},
		{4, Quorums{}, []Change{{Add: wire.Member{Node: 5}}}, changeProposed, voters{four, five}},
		{4, Quorums{}, []Change{{Add: wire.Member{Node: 5}}}, changeChosen, voters{four, five}},
		{5, Quorums{}, []Change{{Remove: 5}}, changeProposed, voters{five, four}},
		{5, Quorums{}, []Change{{Remove: 5}}, changeChosen, voters{five, four}},
		{4, Quorums{}, []Change{{Remove: 4}}, changeProposed, voters{four, three}},
		{4, Quorums{}, []Change{{Remove: 4}}, changeChosen, voters{four, three}},
		{4, Quorums{}, []Change{{Remove: 4}}, changeInForce, voters{three}},
		{4, Quorums{}, []Change{{Remove: 1}}, changeProposed, voters{four, {2, 3, 4}}},
		{4, Quorums{}, []Change{{Remove: 1}}, changeChosen, voters{four, {2, 3, 4}}},
		{4, Quorums{}, []Change{{Remove: 1}}, changeInForce, voters{{2, 3, 4}}},
		{1, Quorums{}, []Change{{Add: wire.Member{Node: 2}, ReadReplica: true}}, changeInForce, voters{{1}}},
		{1, Quorums{}, []Change{{Add: wire.Member{Node: 2}}}, changeProposed, voters{{1}, {1, 2}}},
		{2, Quorums{}, []Change{{Remove: 1}}, changeInForce, voters{{2}}},
		{5, Quorums{Prepare: 2, Accept: 4}, []Change{{Remove: 5}}, changeChosen, voters{five, four}},
		{5, Quorums{Prepare: 4, Accept: 2}, []Change{{Remove: 5}}, changeChosen, voters{five, four}},
	} {
		for set, sets := 0, 1; set < sets; set++ {
			c := newTestCluster(t, s.nodes, Config{Seed: 1, Lease: testLease, Window: 2, Alpha: 4, Quorums: s.quorums})
			(&trace{c: c, quiet: true}).elect(t, c.node(1))
			last := len(s.changes) - 1
			for _, ch := range s.changes[:last] {
				c.changeUpTo(ch, changeInForce)
			}
			leader := c.changeUpTo(s.changes[last], s.stage)
			sets = 1 << (len(c.nodes) - 1)
			answer := []wire.NodeID{leader.id}
			for i, nd := range c.others(leader) {
				if set>>i&1 == 1 {
					answer = append(answer, nd.id)
				}
			}
			// A new leader has no lease until its first slot (the barrier) is chosen.
			wantRead, wantLease := true, s.stage != changeFound
			for _, members := range s.want {
				silent := len(slices.DeleteFunc(slices.Clone(members),
					func(n wire.NodeID) bool { return slices.Contains(answer, n) }))
				q := s.quorums.of(len(members))
				wantRead, wantLease = wantRead && len(members)-silent >= q.Accept, wantLease && silent < q.Prepare
			}
			if read, lease := c.answeredBy(leader, answer[1:]); read != wantRead || lease != wantLease {
				t.Fatalf("%+v: with answers of nodes %v, read confirmed: %v, want %v; lease held: %v, want %v", s, answer,
					read, wantRead, lease, wantLease)
			}
			c.close()
		}
	}
}

// answeredBy lets the leader's lease expire and starts a read. The given nodes then acknowledge the heartbeat, whether
// or not it was sent to them. answeredBy reports whether the read is confirmed, and whether the leader holds a lease.
func (c *simCluster) answeredBy(leader *testNode, nodes []wire.NodeID) (read, lease bool) {
	leader.clock += 10 * testLease
	leader.r.Clock(leader.now(c))
	c.read(leader)
	for _, n := range nodes {
		c.inject(leader, c.heartbeatAck(leader, n))
	}
	return c.answers[c.token].OK, leader.r.Lease().Until > leader.now(c)
}

// heartbeatAck returns node n's answer to a heartbeat that the leader has just sent.
func (c *simCluster) heartbeatAck(leader *testNode, n wire.NodeID) wire.Message {
	return wire.Message{Kind: wire.KindHeartbeatAck, From: n, Ballot: leader.r.election.ballot,
		Round: leader.r.proposer.leading.round, Stamp: uint64(leader.now(c)), Span: testLease}
}

// ledCluster returns a cluster that node 1 leads, with leases.
func ledCluster(t testing.TB, nodes int) (c *simCluster, leader *testNode) {
	c = newTestCluster(t, nodes, Config{Seed: 1, Lease: testLease})
	(&trace{c: c, quiet: true}).elect(t, c.node(1))
	return c, c.node(1)
}

// TestAnswersThatConfirmNothing checks that a read is not confirmed by a heartbeat reply for an earlier round, a future
// round or another ballot. Such a reply does not prove that the sender still followed this leader after the read
// arrived.
func TestAnswersThatConfirmNothing(t *testing.T) {
	for name, spoil := range map[string]func(m *wire.Message){
		"earlier round":  func(m *wire.Message) { m.Round-- },
		"later round":    func(m *wire.Message) { m.Round++ },
		"other ballot":   func(m *wire.Message) { m.Ballot = wire.NewBallot(m.Ballot.Counter()-1, 1) },
		"unknown sender": func(m *wire.Message) { m.From = 9 },
	} {
		c, leader := ledCluster(t, 3)
		c.read(leader)
		c.read(leader)
		good := c.heartbeatAck(leader, 2)
		bad := good
		spoil(&bad)
		if c.inject(leader, bad); c.answers[c.token].OK {
			t.Errorf("%s: the read is confirmed", name)
		}
		if c.inject(leader, good); !c.answers[c.token].OK {
			t.Errorf("%s: the right answer does not confirm the read", name)
		}
		c.close()
	}
}

// TestPassiveNodesConfirmNothing checks, in every mode, that a node that may have lost a promise or a vote does not
// help to confirm a linearizable read. It may have forgotten a newer write or leader, so the read could be stale.
func TestPassiveNodesConfirmNothing(t *testing.T) {
	for _, mode := range []Mode{ModeMulti, ModeBasic, ModeFast} {
		for name, spoil := range map[string]func(c *simCluster, nd *testNode){
			"healthy":    nil,
			"recovering": func(c *simCluster, nd *testNode) { nd.r.Doubt("the test says so"); c.collect(nd) },
			"restarted":  func(c *simCluster, nd *testNode) { c.crash(nd, 0); c.start(nd) },
			"diverged":   func(_ *simCluster, nd *testNode) { nd.r.audit.divergence.on = true },
		} {
			c, reader := runningCluster(t, 3, Config{Mode: mode})
			other := c.others(reader)[0]
			if spoil != nil {
				spoil(c, other)
			}
			c.net = nil
			c.read(reader)
			c.confirmBy(reader, other)
			if got := c.answers[c.token].OK; got != (spoil == nil) {
				t.Errorf("mode %v, %s node: read confirmed: %v", mode, name, got)
			}
			c.close()
		}
	}
}

// TestHeartbeatRevealsLostVote sends a follower a heartbeat that proves that the follower has lost a vote. The follower
// must not reply, because a reply would confirm a read and grant a lease.
func TestHeartbeatRevealsLostVote(t *testing.T) {
	c, leader := ledCluster(t, 3)
	defer c.close()
	if _, ok := answer(c.node(2).r, wire.Message{Kind: wire.KindHeartbeat, From: 1, Ballot: leader.r.election.ballot,
		Slot: 9, Round: 1}, wire.KindHeartbeatAck); ok {
		t.Error("a node whose log lacks a vote answers the heartbeat")
	}
}

// TestReadsFailWithTheLeadership checks that a pending read fails when the leader steps down or enters recovery. If the
// read stayed queued and the node became leader again, the read would be confirmed at an outdated slot.
func TestReadsFailWithTheLeadership(t *testing.T) {
	for name, end := range map[string]func(r *Replica){
		"resigns":  func(r *Replica) { r.Resign("the test says so") },
		"recovers": func(r *Replica) { r.Doubt("the test says so") },
	} {
		c, leader := ledCluster(t, 3)
		c.read(leader)
		end(leader.r)
		c.collect(leader)
		if a, ok := c.answers[c.token]; !ok || a.OK || leader.r.Lease() != (Lease{}) {
			t.Errorf("the leader %s: read ended: %v, %+v; lease %+v", name, ok, a, leader.r.Lease())
		}
		c.close()
	}
}

// runningCluster returns an idle cluster with no messages in flight, and one of its nodes that accepts reads.
func runningCluster(t testing.TB, nodes int, cfg Config) (c *simCluster, reader *testNode) {
	cfg.Seed = 1
	c = newTestCluster(t, nodes, cfg)
	c.settle(100, func() bool { return false })
	c.net = nil
	return c, c.leader()
}

// confirmBy delivers the reader's request for a read confirmation to the node other, and then delivers the reply.
func (c *simCluster) confirmBy(reader, other *testNode) {
	c.to(wire.KindHeartbeat, reader.id, other.id)
	c.to(wire.KindHeartbeatAck, other.id, reader.id)
}

// others returns all nodes but nd.
func (c *simCluster) others(nd *testNode) []*testNode {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(other *testNode) bool { return other == nd })
}

// TestRecoveringNodeServesNoReads checks, in every mode, that a node that enters recovery fails its pending reads and
// accepts no new ones. Otherwise it would count itself toward their quorum, although it may have lost votes.
func TestRecoveringNodeServesNoReads(t *testing.T) {
	for _, mode := range []Mode{ModeMulti, ModeBasic, ModeFast} {
		c, reader := runningCluster(t, 3, Config{Mode: mode})
		if mode == ModeFast {
			// Use a follower, because the coordinator's reads would fail anyway when it steps down.
			reader = c.others(reader)[0]
		}
		c.read(reader)
		reader.r.Doubt("the test says so")
		c.collect(reader)
		if a, ok := c.answers[c.token]; !ok || a.OK {
			t.Errorf("mode %v: the waiting read has ended: %v, %+v", mode, ok, a)
		}
		if o := reader.r.Read(99); o != NotLeader {
			t.Errorf("mode %v: a new read is %v", mode, o)
		}
		c.close()
	}
}

// TestReadQuorumSizes checks the size of the quorum that confirms a read. A leader needs a phase 2 quorum, which
// intersects any quorum that elected a newer leader. In the modes where any node can get a value chosen, a read needs a
// phase 1 quorum, which intersects any quorum that chose a write. The test also checks that a delayed reply to an
// earlier round does not cancel a node's confirmation.
func TestReadQuorumSizes(t *testing.T) {
	for _, s := range []struct {
		mode    Mode
		quorums Quorums
		need    int
	}{
		{ModeMulti, Quorums{Prepare: 2, Accept: 4}, 4},
		{ModeMulti, Quorums{Prepare: 4, Accept: 2}, 2},
		{ModeBasic, Quorums{Prepare: 2, Accept: 4}, 2},
		{ModeBasic, Quorums{Prepare: 4, Accept: 2}, 4},
		{ModeFast, Quorums{Prepare: 4, Accept: 2}, 4},
	} {
		c, reader := runningCluster(t, 5, Config{Mode: s.mode, Quorums: s.quorums})
		c.read(reader)
		for _, other := range c.others(reader) {
			c.to(wire.KindHeartbeat, reader.id, other.id)
		}
		delayed := c.net
		c.net = nil
		c.read(reader)
		for i, other := range c.others(reader) {
			if c.confirmBy(reader, other); c.answers[c.token].OK != (i+2 >= s.need) {
				t.Errorf("%+v: with %d answers, confirmed: %v", s, i+2, c.answers[c.token].OK)
			}
			for _, p := range delayed {
				c.hand(p)
			}
		}
		c.close()
	}
}

// TestReadCoversOwnVotes checks that a read waits for a slot in which the reading node has voted. It covers the
// configurations in which another node can learn first that the slot is chosen, and so may already have acknowledged
// the write.
func TestReadCoversOwnVotes(t *testing.T) {
	for _, cfg := range []Config{{Learn: LearnAll}, {Mode: ModeFast}, {Mode: ModeBasic}} {
		c, reader := runningCluster(t, 3, cfg)
		others := c.others(reader)
		s, _ := c.propose(reader, "a")
		c.sync(reader, 1<<30)
		c.to(wire.KindPrepare, reader.id, others[0].id)
		c.to(wire.KindPromise, others[0].id, reader.id)
		c.net = nil
		c.read(reader)
		if c.confirmBy(reader, others[1]); c.answers[c.token].Slot < s {
			t.Errorf("mode %v: the read is answered with %+v, after a vote in slot %d", cfg.Mode, c.answers[c.token], s)
		}
		c.close()
	}
}

// TestReadReplicaVotesLeaveNoTrace checks that a leader neither counts nor remembers a vote from a read replica. If it
// remembered the vote, a read replica that restarts on an empty directory would seem to have lost votes, and would be
// forced into recovery.
func TestReadReplicaVotesLeaveNoTrace(t *testing.T) {
	c, leader := ledCluster(t, 3)
	defer c.close()
	c.changeUpTo(Change{Add: wire.Member{Node: 4}, ReadReplica: true}, changeInForce)
	s, _ := c.propose(leader, "a")
	c.sync(leader, 1<<30)
	c.inject(leader, wire.Message{Kind: wire.KindAccepted, From: 4, Ballot: leader.r.election.ballot, Slot: s, Count: 1})
	if voted := leader.r.peers[leader.r.index(4)].voted; leader.applied >= s || voted != 0 {
		t.Errorf("applied slot %d of %d, and noted a vote in slot %d", leader.applied, s, voted)
	}
}

// Reads that arrive together must share one round of heartbeats, or each would cost a message to every peer.
func TestReadsShareARound(t *testing.T) {
	c, leader := ledCluster(t, 3)
	defer c.close()
	before := leader.r.proposer.leading.round
	leader.batches = 100 // the output is taken after that many inputs
	for range 100 {
		c.read(leader)
	}
	c.inject(leader, c.heartbeatAck(leader, 2))
	if rounds := leader.r.proposer.leading.round - before; rounds != 1 || !c.answers[c.token].OK {
		t.Errorf("%d rounds, and the last read has the answer %+v", rounds, c.answers[c.token])
	}
}
