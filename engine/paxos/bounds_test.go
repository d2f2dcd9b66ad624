package paxos

import (
	"strconv"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// feed encodes m, delivers it to r, drains the output and returns its records.
func feed(r *Replica, m wire.Message) []wire.Record {
	m.Group = 1
	f := m.Encode(testCluster)
	d := mustDecode(f)
	r.Step(&d)
	f.Release()
	return drain(r)
}

// drain takes r's output, marks the records durable and returns them. It releases all frames except the records'
// frames.
func drain(r *Replica) []wire.Record { return drainSeeing(r, func(*wire.Message) {}) }

// drainSeeing is like drain, but also calls the see function for each outgoing message.
func drainSeeing(r *Replica, see func(*wire.Message)) []wire.Record {
	out := r.Output()
	recs := append([]wire.Record(nil), out.Records...)
	for _, m := range out.Messages {
		d := mustDecode(m.Frame)
		see(&d)
		m.Frame.Release()
	}
	for _, c := range out.Chosen {
		c.Frame.Release()
	}
	r.Durable(out.LastLSN)
	return recs
}

func release(recs []wire.Record) {
	for _, rec := range recs {
		rec.Frame.Release()
	}
}

// answer delivers m to r and returns r's reply of the given kind. The reply's frame is already released, so fields that
// point into it must not be used.
func answer(r *Replica, m wire.Message, kind wire.Kind) (sent wire.Message, ok bool) {
	m.Group = 1
	r.Step(&m)
	release(drainSeeing(r, func(d *wire.Message) {
		if d.Kind == kind {
			sent, ok = *d, true
		}
	}))
	return sent, ok
}

// TestPromiseRaisedByAcceptIsRecorded checks that an Accept which raises the promise also records it, even if the slot
// was already learned at that ballot. Otherwise a restarted replica would have a lower promise than it had reported.
func TestPromiseRaisedByAcceptIsRecorded(t *testing.T) {
	r := New(Config{Cluster: testCluster, Group: 1, Self: 3, Nodes: []wire.NodeID{1, 2, 3}, Fresh: true}, nil)
	f := testAccept("v")
	defer f.Release()
	v := wire.TrustedValue(f)
	b3, b5 := wire.NewBallot(3, 1), wire.NewBallot(5, 2)
	var recs []wire.Record
	recs = append(recs, feed(r, wire.Message{Kind: wire.KindHeartbeat, From: 1, Ballot: b3, Chosen: 1})...)
	recs = append(recs, feed(r, wire.Message{Kind: wire.KindLearn, From: 1, Ballot: b5, Slot: 1, Chosen: 1,
		Value: v})...)
	recs = append(recs, feed(r, wire.Message{Kind: wire.KindAccept, From: 2, Ballot: b5, Slot: 1, Value: v})...)
	st := NewState(0)
	for i := range recs {
		if err := st.Load(&recs[i]); err != nil {
			t.Fatal(err)
		}
	}
	if r.acceptor.promised != b5 || st.promised != b5 {
		t.Errorf("promised %v in memory and %v on the disk, want %v in both", r.acceptor.promised, st.promised, b5)
	}
}

// TestBallotsAreNotUsedUp checks that a flood of well-formed messages, each raising the ballot counter by the maximum
// step, cannot exhaust the ballots within one tick. The node could otherwise never start an election again
// (docs/reference/faults.md F40).
func TestBallotsAreNotUsedUp(t *testing.T) {
	r := New(Config{Cluster: testCluster, Group: 1, Self: 3, Nodes: []wire.NodeID{1, 2, 3}}, nil)
	own := wire.NewBallot(1, 3)
	for n := uint32(1); n <= 4095; n++ {
		feed(r, wire.Message{Kind: wire.KindReject, From: 1, Ballot: own,
			Promised: wire.NewBallot(n*wire.BallotJumpMax, 1)})
	}
	if r.ballots.counter > wire.BallotJumpMax {
		t.Errorf("the ballot counter rose to %d in one tick, the bound is %d", r.ballots.counter, wire.BallotJumpMax)
	}
	for range 100 {
		r.Tick()
		drain(r)
	}
	if r.election.role == Follower {
		t.Error("the node never starts another election")
	}
}

// TestOwnVotesStayBounded checks that the leader's queue of its own votes stays small even if the pipeline never
// empties.
func TestOwnVotesStayBounded(t *testing.T) {
	r := New(Config{Cluster: testCluster, Group: 1, Self: 1, Nodes: []wire.NodeID{1}}, nil)
	for i := 0; r.election.role != Leader || r.learner.chosen == 0; i++ {
		if i > 1000 {
			t.Fatal("a single-node cluster elects no leader")
		}
		r.Tick()
		release(drain(r))
	}
	release(drain(r))
	previous := r.disk.lsn
	for range 20_000 {
		if _, o := r.Propose(testAccept("x")); o != Taken {
			t.Fatal(o)
		}
		out := r.Output()
		release(out.Records)
		last := out.LastLSN
		r.Durable(previous) // only the previous slot is durable, so the queue is never empty
		for _, c := range r.Output().Chosen {
			c.Frame.Release()
		}
		previous = last
		r.Applied(r.learner.chosen)
		r.Trim(r.learner.chosen)
	}
	if n := len(r.acceptor.own.q); n > 1000 {
		t.Errorf("%d own votes queued with at most 2 in flight", n)
	}
}

// TestRepeatedOffersStayBounded checks that a duplicate Accept in a fast round does not queue the coordinator's own
// vote again. The queue is drained only when a new record becomes durable, so on an idle coordinator it would grow
// without bound.
func TestRepeatedOffersStayBounded(t *testing.T) {
	c := idle(t, Config{Mode: ModeFast}, 3)
	defer c.close()
	if _, o := c.propose(c.node(2), "a"); o != Taken {
		t.Fatal(o)
	}
	var offers []packet
	for _, p := range c.net {
		if wire.Kind(p.frame[5]) == wire.KindAccept && p.to == 1 {
			offers = append(offers, p)
		}
	}
	if len(offers) != 1 {
		t.Fatalf("%d offers to node 1, want 1", len(offers))
	}
	c.hand(offers[0])
	c.syncAll()
	for range 100 {
		c.hand(offers[0])
	}
	if own := &c.node(1).r.acceptor.own; len(own.q)-own.head > 1 {
		t.Errorf("%d own records are queued after 100 repeats", len(own.q)-own.head)
	}
}

// TestFollowerKnowsHowFarItIsBehind checks that a lagging follower reports the leader's chosen prefix in Status.Heard.
// Otherwise it would appear caught up, and a rolling restart could stop the next node too early.
func TestFollowerKnowsHowFarItIsBehind(t *testing.T) {
	r := New(Config{Cluster: testCluster, Group: 1, Self: 3, Nodes: []wire.NodeID{1, 2, 3}}, nil)
	feed(r, wire.Message{Kind: wire.KindHeartbeat, From: 1, Ballot: wire.NewBallot(3, 1), Chosen: 40})
	if s := r.Status(); s.Heard != 40 || s.Chosen != 0 {
		t.Errorf("Heard = %d and Chosen = %d, want 40 and 0", s.Heard, s.Chosen)
	}
}

// TestFastLogKeepsChosenPrefix checks that a ModeFast replica writes to disk how many slots are chosen, which cannot be
// inferred from its votes. Otherwise a restarted replica would treat every slot since the snapshot as undecided, and
// would fail to load a log with more than 2*SlotsAheadMax of them.
func TestFastLogKeepsChosenPrefix(t *testing.T) {
	c := idle(t, Config{Mode: ModeFast}, 3)
	defer c.close()
	const slots = 200
	for i := range slots {
		s, o := c.propose(c.node(2), strconv.Itoa(i))
		if o != Taken || !c.settle(10, func() bool { return c.node(2).r.learner.chosen >= s }) {
			t.Fatalf("slot %d: %v", s, o)
		}
	}
	c.syncAll()
	for _, nd := range c.nodes {
		c.crash(nd, 0)
		c.start(nd)
		if chosen := nd.r.Status().Chosen; chosen < slots-40 {
			t.Errorf("after a restart, node %d knows only %d of %d chosen slots", nd.id, chosen, slots)
		}
	}
}

// TestOlderBuildProvesNothing starts from a peer's snapshot and a log with a losing vote below it. An older build writes a
// promise record that looks like a proof that the vote was chosen. The replica must not offer that vote to its peers.
func TestOlderBuildProvesNothing(t *testing.T) {
	f := testAccept("v")
	defer f.Release()
	wire.SealAccept(f, testCluster, 1, 1, wire.NewBallot(1, 1), 1, 0)
	for doubtful, want := range map[bool]wire.Slot{false: 0, true: 1} {
		st, b := NewState(1), wire.NewBallot(1, 1)
		if st.Retain(ModeMulti); doubtful {
			st.OlderBuild()
		}
		st.Checksum(7)
		for _, rec := range []wire.Record{
			{Kind: wire.KindAccept, Ballot: b, Slot: 1, Frame: f},
			{Kind: wire.KindRecPromise, Ballot: b, Chosen: 1},
		} {
			if err := st.Load(&rec); err != nil {
				t.Fatal(err)
			}
		}
		r := New(Config{Cluster: testCluster, Group: 1, Self: 1, Nodes: []wire.NodeID{1, 2, 3}}, st)
		if got := r.Status().Trimmed; got != want {
			t.Errorf("doubtful: %v: the log is trimmed up to slot %d, want %d", doubtful, got, want)
		}
		release(drain(r))
		r.Close()
	}
}
