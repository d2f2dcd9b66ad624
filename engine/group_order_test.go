package engine

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// These tests check the order of the steps within one loop iteration, because other goroutines can observe the node
// between any two steps. Each test inspects the node in the middle of an iteration, from a hook that runs when the node
// sends a frame, reads the clock or calls the state machine.

const orderLease = time.Second

// steppedLeader is node 1 of three, run step by step. The test plays the other two nodes.
type steppedLeader struct {
	t       *testing.T
	d       *driver
	g       *groupDriver
	receive func(wire.NodeID, *wire.Buffer)
	clock   int64
	hung    bool // if set, the step method does not run the applier
	replies []wire.Message
	dials   map[wire.NodeID][]string

	onSend  func(to wire.NodeID, m *wire.Message)
	onClock func()
	onQuery func()
}

func (s *steppedLeader) Serve(h func(wire.NodeID, *wire.Buffer)) error { s.receive = h; return nil }
func (s *steppedLeader) Close() error                                  { return nil }
func (s *steppedLeader) Stats() transport.Stats                        { return transport.Stats{} }
func (s *steppedLeader) Reach(id wire.NodeID, addrs ...string)         { s.dials[id] = slices.Clone(addrs) }

// Send takes a frame from the leader, and queues the reply that a follower would send if it accepted every request.
func (s *steppedLeader) Send(to wire.NodeID, f *wire.Buffer) bool {
	defer f.Release()
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		s.t.Fatal(err)
	}
	if s.onSend != nil {
		s.onSend(to, &m)
	}
	r := wire.Message{Group: 1, From: to, Ballot: m.Ballot}
	switch m.Kind {
	case wire.KindProbe:
		r.Kind, r.Granted = wire.KindProbeAck, true
	case wire.KindPrepare:
		r.Kind, r.Slot, r.Parts, r.First, r.Last = wire.KindPromise, m.Slot, 1, m.Slot, ^wire.Slot(0)
	case wire.KindAccept:
		r.Kind, r.Slot, r.Count, r.Chosen = wire.KindAccepted, m.Slot, 1, m.Chosen
	case wire.KindHeartbeat:
		r.Kind, r.Round, r.Stamp, r.Span, r.Chosen = wire.KindHeartbeatAck, m.Round, m.Stamp, m.Span, m.Chosen
	default:
		return true
	}
	s.replies = append(s.replies, r)
	return true
}

func (s *steppedLeader) deliver(m wire.Message) { s.receive(m.From, m.Encode(1)) }

// step delivers the replies and runs one iteration with a tick, followed by the disk and the applier.
func (s *steppedLeader) step() {
	for _, m := range s.replies {
		s.deliver(m)
	}
	s.replies = nil
	s.g.Turn(true)
	for s.d.WriteDue() || s.d.SyncDue() {
		s.d.Write()
		s.d.Sync()
	}
	if !s.hung {
		s.g.applyAll()
	}
}

func (s *steppedLeader) steps(n int) {
	for range n {
		s.step()
	}
}

// propose submits a block that opens a session.
func (s *steppedLeader) propose() {
	open := wire.GetCopy(wire.AppendBlockHeader(nil, 0, 1, 0, 0, 0))
	if err := s.g.g.ProposeBlock(open, CompletionFunc(func(*Result) {})); err != nil {
		s.t.Fatal(err)
	}
}

// serves reports whether a lease read would be answered now.
func (s *steppedLeader) serves() bool { return s.clock < s.g.Lease().Until }

// watchedQueries is a state machine that calls a function in each query.
type watchedQueries struct {
	StateMachine
	s *steppedLeader
}

func (w watchedQueries) Query(dst, req []byte) ([]byte, error) {
	if w.s.onQuery != nil {
		w.s.onQuery()
	}
	return w.StateMachine.Query(dst, req)
}

func newSteppedLeader(t *testing.T) *steppedLeader {
	s := &steppedLeader{t: t, clock: 1, dials: map[wire.NodeID][]string{}}
	d, err := newDriver(Config{
		Node: 1, Cluster: 1, Members: map[wire.NodeID]string{1: "a:1", 2: "b:1", 3: "c:1"}, Dir: t.TempDir(),
		Bootstrap: true, FS: memfs.New(), SegmentBytes: 64 << 10, Transport: s, Seed: 1, Lease: orderLease,
		Tick: time.Millisecond, HeartbeatTicks: 1, ElectionTicks: 10, Window: 2,
		NewStateMachine: func(wire.GroupID) StateMachine { return watchedQueries{fake.NewTally(1), s} },
	}, Limits{}, inspect.DriverConfig{
		Now: func() int64 { return s.clock }, Salt: func() uint64 { return 1 }, Core: func(*paxos.Config) {},
		Event: func(wire.GroupID, paxos.Event) {}, Chosen: func(wire.GroupID, wire.Slot, wire.Ballot, wire.Batch) {},
		Clock: func() int64 {
			if f := s.onClock; f != nil {
				s.onClock = nil
				f()
			}
			return s.clock
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	s.d, s.g = d, d.groups[0]
	t.Cleanup(func() {
		if s.onSend = nil; s.d != nil {
			s.d.Close()
		}
	})
	if s.steps(30); !s.serves() {
		t.Fatalf("node 1 has no lease: %+v", s.g.Status())
	}
	return s
}

// TestLeaseIsPublishedBeforeMessages checks that the loop publishes a change to the lease before it sends the related
// messages. In the other order, a follower could serve a newer slot or help to elect another leader while lease reads
// still used the old lease, and those reads would be stale.
func TestLeaseIsPublishedBeforeMessages(t *testing.T) {
	t.Parallel()
	rival := wire.NewBallot(9, 2)
	for name, happen := range map[string]func(s *steppedLeader){
		"a slot is chosen": func(s *steppedLeader) {
			s.propose()
			s.steps(5)
		},
		"leadership is transferred": func(s *steppedLeader) { s.g.HandOver(2); s.steps(3) },
		"another node leads": func(s *steppedLeader) {
			s.deliver(wire.Message{Kind: wire.KindHeartbeat, Group: 1, From: 2, Ballot: rival})
			s.step()
		},
		"the node stops": func(s *steppedLeader) { s.d.Close(); s.d = nil },
	} {
		s := newSteppedLeader(t)
		was, news := s.g.Lease(), 0
		s.onSend = func(_ wire.NodeID, m *wire.Message) {
			ends := m.Kind == wire.KindResign || m.Ballot == rival
			if ends || m.Chosen > was.From {
				news++
			}
			if l := s.g.Lease(); s.serves() && (ends || m.Chosen > l.From) {
				t.Errorf("%s: %v with chosen slot %d is sent while the lease is %+v", name, m.Kind, m.Chosen, l)
			}
		}
		if happen(s); news == 0 {
			t.Errorf("%s: no message told a peer", name)
		}
	}
}

// TestClockIsReadAfterEvents checks that the loop never handles a frame with a clock reading from before the frame
// arrived. A follower counts its lease grant from that reading, so the grant would expire while the leader still relies
// on it.
func TestClockIsReadAfterEvents(t *testing.T) {
	t.Parallel()
	s := newSteppedLeader(t)
	heartbeat := wire.Message{Kind: wire.KindHeartbeat, Group: 1, From: 2, Ballot: wire.NewBallot(9, 2),
		Span: uint64(orderLease)}
	s.onClock = func() { s.deliver(heartbeat) }
	if s.g.Turn(false); s.g.Status().Leader == 2 {
		t.Fatal("a frame that arrived while the clock was read is handled with that time")
	}
	s.clock += int64(10 * orderLease)
	s.steps(2)
	s.deliver(wire.Message{Kind: wire.KindPrepare, Group: 1, From: 3, Ballot: wire.NewBallot(10, 3), Slot: 2})
	if s.step(); s.g.Status().Promised != heartbeat.Ballot {
		t.Error("the grant was counted from before the heartbeat was handled")
	}
}

// TestLeaseIsCheckedAfterTheRead checks that a lease read is not answered if the lease ends while the state machine is
// being read, for example because the process is paused there.
func TestLeaseIsCheckedAfterTheRead(t *testing.T) {
	t.Parallel()
	for _, paused := range []bool{false, true} {
		s := newSteppedLeader(t)
		if paused {
			s.onQuery = func() { s.clock += int64(orderLease) }
		}
		answered := false
		s.g.Ask([]byte("k"), wire.QueryLease, func(*wire.Answer) { answered = true })
		if s.g.applyAll(); answered == paused {
			t.Errorf("paused: %v, answered without a quorum: %v", paused, answered)
		}
	}
}

// slotOfAnswer is a CommandDone that stores the slot of the answer.
type slotOfAnswer struct{ slot wire.Slot }

func (a *slotOfAnswer) CommandDone(r *CommandResult) { a.slot = r.Slot }

// TestLeaseReadSeesAnnouncedSlot checks that a lease read waits until every chosen slot is applied, because a follower
// may already have served such a slot. The read must wait even if it is batched with reads that were queued before the
// slot was chosen.
func TestLeaseReadSeesAnnouncedSlot(t *testing.T) {
	t.Parallel()
	s := newSteppedLeader(t)
	s.hung = true
	var early, late slotOfAnswer
	read := func(a *slotOfAnswer) {
		if err := s.g.g.GoQuery([]byte("k"), wire.QueryLease, a); err != nil {
			t.Fatal(err)
		}
	}
	read(&early)
	s.propose()
	s.steps(3)
	read(&late)
	s.g.applyAll()
	if chosen := s.g.Status().Chosen; chosen != 2 || late.slot != chosen || s.g.LeaseReads() != 2 {
		t.Errorf("slot %d is chosen, the read is answered at slot %d, %d lease reads", chosen, late.slot, s.g.LeaseReads())
	}
}

// TestAddressIsSetBeforeMessages moves a member to a new address, which the leader verifies with a heartbeat. That
// heartbeat must go to the new address. If it went to the old one, the member would answer, and a mistyped address
// would be accepted.
func TestAddressIsSetBeforeMessages(t *testing.T) {
	t.Parallel()
	s := newSteppedLeader(t)
	if err := s.g.ChangeMembers(paxos.Change{Move: wire.Member{Node: 3, Addr: "d:1"}}, func(error) {}); err != nil {
		t.Fatal(err)
	}
	sent := 0
	s.onSend = func(to wire.NodeID, m *wire.Message) {
		if to == 3 && m.Round > 0 {
			if sent++; !slices.Equal(s.dials[3], []string{"d:1"}) {
				t.Errorf("%v goes to %q", m.Kind, s.dials[3])
			}
		}
	}
	if s.step(); sent == 0 {
		t.Error("the new address is not tested in the iteration that begins the change")
	}
}
