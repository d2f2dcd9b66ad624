package replica

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// fixture is the loop of a single-node group, together with everything that it needs. Nothing runs in the background.
type fixture struct {
	*Loop
	applier *apply.Applier
	disk    *commit.Steps
	syncer  *commit.Syncer
	onClock func()
	sent    int // number of frames sent
	now     int64
	applied int // number of commands executed
}

// stub answers the calls whose results the tests don't depend on.
type stub struct{ f *fixture }

func (s stub) Now() int64                                { return s.f.now }
func (s stub) Send(_ wire.NodeID, f *wire.Buffer)        { s.f.sent++; f.Release() }
func (stub) Link(wire.NodeID, int64) flow.State          { return flow.State{} }
func (stub) DialState(wire.NodeID) wire.DialState        { return wire.DialUnknown }
func (stub) RoundTrip(wire.NodeID) (time.Duration, bool) { return 0, false }
func (s stub) Submit(w *commit.Work)                     { s.f.syncer.Put(w) }
func (stub) SyncNanos() int64                            { return 0 }
func (stub) Refusal(int) wire.Status                     { return wire.StatusOK }
func (stub) Fail(err error)                              { panic(err) }
func (stub) Addr(wire.NodeID) string                     { return "" }
func (stub) Contact(wire.NodeID, string, bool)           {}
func (stub) Outdated(string)                             {}
func (stub) NeedsPeers() bool                            { return false }
func (stub) AnyRecovering() bool                         { return false }
func (stub) ChecksReach() bool                           { return false }
func (stub) CheckReach(wire.Member, func(string))        {}
func (stub) Joining(wire.NodeID) bool                    { return false }
func (stub) CheckChange(paxos.Change) error              { return nil }
func (stub) MembersChanged(_, _ *Members)                {}
func (stub) Wake()                                       {}
func (stub) Run()                                        {}
func (stub) Displaced() wire.NodeID                      { return 0 }
func (stub) Degraded(wire.NodeID) bool                   { return false }
func (stub) HandedOver(wire.NodeID, string)              {}
func (stub) Voted()                                      {}
func (stub) Recovering(bool)                             {}
func (stub) AwaitsInit() bool                            { return false }
func (stub) AwaitsClearance() bool                       { return false }
func (stub) NewlyInvited() bool                          { return false }
func (stub) NextUUID() (uint64, wire.FoundingStep)       { return 0, 0 }
func (stub) Record(int64)                                {}
func (s stub) LeaseTime() int64                          { return s.f.LeaseTime() }
func (stub) Leader() wire.NodeID                         { return 1 }
func (stub) Epoch() wire.Ballot                          { return 0 }
func (stub) Missing() uint32                             { return 0 }
func (stub) Resume(*request.ReadBatch)                   {}
func (stub) Route(*request.Query, wire.QueryMode)        {}

func (f *fixture) LeaseTime() int64 {
	if f.onClock != nil {
		f.onClock()
	}
	return 1
}

// applierHost schedules nothing, because fixture.run steps the applier.
type applierHost struct {
	apply.Host
	f *fixture
}

func (applierHost) Now() int64    { return 1 }
func (applierHost) Schedule()     {}
func (h applierHost) Progressed() { h.f.Nudge() }

// counter counts commands.
type counter struct {
	api.StateMachine
	count *int
}

func (m counter) Apply(_ wire.Slot, b wire.Batch, out *api.Replies) {
	*m.count += b.Commands()
	out.AppendEmpty(b.Commands())
}

// disk is a log that stores nothing, and the host of its syncer.
type disk struct {
	commit.Log
	commit.Host
}

func (disk) Append([]wire.Record) (wire.LSN, error)  { return 0, nil }
func (disk) Sync() (wire.LSN, error)                 { return 0, nil }
func (disk) Now() int64                              { return 1 }
func (disk) Written([]wire.Record, int64)            {}
func (disk) Synced(int64)                            {}
func (disk) Send(_ wire.NodeID, f *wire.Buffer) bool { f.Release(); return true }
func (disk) Resumed()                                {}

// newFixture returns a fixture whose node leads.
func newFixture(t *testing.T, lease time.Duration) *fixture {
	f := &fixture{syncer: commit.New(disk{}, disk{})}
	f.disk = f.syncer.Steps()
	s, log := stub{f}, slog.New(slog.DiscardHandler)
	pc := paxos.Config{Cluster: 1, Group: 1, Self: 1, Nodes: []wire.NodeID{1}, Lease: int64(lease), Fresh: true}.WithDefaults()
	requests := request.NewTracker(s, 1<<20, nil)
	snapshots := snapshotter.New(snapshotter.Config{First: 1 << 30, Every: 1 << 30, EveryMax: 1 << 30, Log: log}, keeperHost{})
	f.applier = apply.New(apply.Config{Members: pc.Founding(), Alpha: pc.Alpha, Requests: requests, Snapshots: snapshots,
		Log: log, Latency: s, LevelsAbove: func(feature.Levels) feature.Levels { return feature.Levels{} }},
		applierHost{f: f}, counter{count: &f.applied})
	f.Loop = New(Config{
		Group: 1, Node: 1, Tick: time.Millisecond, Lease: lease, Window: pc.Window, PeerItems: 64, PeerBytes: 1 << 20,
		SyncBacklog: 1 << 20, ApplyBacklog: 1 << 20, TailBytes: 1 << 20,
		Gate: &pacing.Gate{}, Clock: func() int64 { return 0 },
		Load: &Load{}, Requests: requests, Applier: f.applier, Snapshots: snapshots, Log: log, Stages: Stages{s, s, s, s, s},
	}, s, s, nil)
	f.Start(paxos.New(pc, paxos.NewState(0)), 0)
	for i := 0; !f.leading(); i++ {
		if i == 1000 {
			t.Fatalf("no leader: %+v", f.core.Status())
		}
		f.Iterate(true)
		f.run()
	}
	return f
}

type keeperHost struct{ snapshotter.Host }

func (keeperHost) Now() int64      { return 1 }
func (keeperHost) LogBytes() int64 { return 0 }

// run steps the disk, the applier and the loop until none of them has work.
func (f *fixture) run() {
	for more := true; more; more = f.Due() || f.disk.WriteDue() {
		f.Iterate(false)
		f.Flush()
		if err := errors.Join(f.disk.Write(), f.disk.Sync()); err != nil {
			panic(err)
		}
		f.applier.Step()
	}
}

// errorList records the outcomes of commands.
type errorList []error

func (l *errorList) CommandDone(r *api.CommandResult) { *l = append(*l, r.Err) }

func (f *fixture) submit(t *testing.T, outcomes *errorList) {
	if err := f.Go([]byte("x"), 0, outcomes); err != nil {
		t.Fatal(err)
	}
}

// TestReplyWaitsForTheDisk checks that a command is neither executed nor acknowledged before its record is durable.
func TestReplyWaitsForTheDisk(t *testing.T) {
	f := newFixture(t, 0)
	var outcomes errorList
	f.submit(t, &outcomes)
	for range 3 {
		f.Iterate(true)
		f.Flush()
		f.applier.Step()
	}
	if f.applied > 0 || len(outcomes) > 0 {
		t.Fatalf("before the sync: %d executed, outcomes %v", f.applied, outcomes)
	}
	if f.run(); f.applied != 1 || !slices.Equal(outcomes, errorList{nil}) {
		t.Errorf("after the sync: %d executed, outcomes %v", f.applied, outcomes)
	}
}

// TestShutdownReportsEachOutcome checks that a proposed command ends as unknown and a queued one as not executed. A
// client that mistook the first for the second would retry a command that may have been chosen.
func TestShutdownReportsEachOutcome(t *testing.T) {
	f := newFixture(t, 0)
	var proposed, queued errorList
	f.submit(t, &proposed)
	f.Iterate(false)
	f.submit(t, &queued)
	f.Shutdown()
	if !slices.Equal(proposed, errorList{api.ErrUnknown}) || !slices.Equal(queued, errorList{api.ErrClosed}) {
		t.Errorf("proposed: %v, queued: %v", proposed, queued)
	}
	if n := f.requests.Bytes(); n != 0 {
		t.Errorf("%d bytes still count as pending", n)
	}
}

// TestLeaseClockIsReadAfterArrival checks that the loop reads the lease clock after it has dequeued its events, and
// before it handles them. If a follower counted its lease grant from an earlier time, the grant could expire while the
// leader still relies on it.
func TestLeaseClockIsReadAfterArrival(t *testing.T) {
	f, inOrder := newFixture(t, time.Second), false
	f.Nudge() // any event will do; handling this one clears shared.nudged
	f.onClock = func() { inOrder = inOrder || !f.Due() && f.shared.nudged.Load() }
	if f.Iterate(false); !inOrder {
		t.Error("the clock was not read between taking an event and handling it")
	}
}

// TestFeedSkipsInstalledSlots checks that slots covered by a peer's snapshot are not delivered, even if the core still
// has them. The replica did not execute those slots, so it would deliver their duplicate commands too.
func TestFeedSkipsInstalledSlots(t *testing.T) {
	f := newFixture(t, 0)
	for range 3 {
		f.submit(t, new(errorList))
		f.run()
	}
	s := f.applier.Applied() - 1
	f.applier.Skips.Trim(s) // as after a snapshot is installed
	ask := func(from wire.Slot) *request.Feed {
		feed := &request.Feed{Next: from, Done: make(chan struct{})}
		f.Feed(feed)
		f.run()
		<-feed.Done
		for _, c := range feed.Held {
			c.Frame.Release()
		}
		return feed
	}
	var trimmed *api.TrimmedError
	if feed := ask(1); !errors.As(feed.Err, &trimmed) || trimmed.Oldest != s+1 || len(feed.Held) > 0 {
		t.Errorf("from 1 on: %d slots, %v, want the error that slot %d is the oldest", len(feed.Held), feed.Err, s+1)
	}
	if feed := ask(s + 1); feed.Err != nil || len(feed.Held) == 0 {
		t.Errorf("from %d on: %d slots, %v", s+1, len(feed.Held), feed.Err)
	}
}

// TestPauseIsNotMadeUp checks that a loop makes up for the ticks that it planned to sleep through, but not for a pause
// beyond them. A burst of ticks after a pause would start an election before the leader's messages are read.
func TestPauseIsNotMadeUp(t *testing.T) {
	f := newFixture(t, 0)
	for _, paused := range []bool{false, true} {
		f.now = f.NextTick()
		f.Step(true)
		before, planned := f.clock.ticks, f.clock.slack
		if f.now = f.NextTick() - 1; f.TickDue() || planned < 2 {
			t.Fatalf("a tick is due early, or the loop plans to sleep for only %d ticks", planned)
		}
		if f.now++; paused {
			f.now += int64(time.Minute)
		}
		if f.Step(true); f.clock.ticks-before != uint64(planned) || f.NextTick() <= f.now {
			t.Errorf("paused: %v: %d ticks, %d planned", paused, f.clock.ticks-before, planned)
		}
	}
}

// TestLostVotesCancelTheOutbox checks that a frame that was built before the core learned of lost votes is never sent. That
// includes the iteration that handles the report, because it first answers the frames that were queued earlier.
func TestLostVotesCancelTheOutbox(t *testing.T) {
	f := newFixture(t, 0)
	for i, want := range []int{0, 0, 1} {
		f.Iterate(false)
		f.out.send(2, wire.Get(0))
		if i == 0 {
			f.VotesLost("a peer knows a later start")
		}
		f.sent = 0
		f.Flush()
		if f.sent != want {
			t.Errorf("iteration %d: %d frames sent, want %d", i, f.sent, want)
		}
	}
}

// TestShutdownAnswersQueuedRequests checks each kind of request that can be in the mailbox when the loop stops. A caller
// that gets no answer waits forever.
func TestShutdownAnswersQueuedRequests(t *testing.T) {
	f := newFixture(t, 0)
	var outcomes errorList
	done := func(err error) { outcomes = append(outcomes, err) }
	frame := wire.GetCopy(wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0))
	blk, _, _ := wire.ParseBlock(frame.Bytes())
	f.Propose(frame, blk, 0, api.CompletionFunc(func(r *api.Result) { done(r.Err()) }))
	f.Query(&request.Query{To: answerFunc(done)})
	f.Transfer(2, done)
	f.ChangeMembers(paxos.Change{}, done)
	feed := &request.Feed{Next: 1, Done: make(chan struct{})}
	f.Feed(feed)
	f.Shutdown()
	if done(feed.Err); !slices.Equal(outcomes, slices.Repeat(errorList{api.ErrClosed}, 5)) {
		t.Errorf("outcomes %v, want ErrClosed five times", outcomes)
	}
}

// TestChangeGetsItsOwnOutcome requests two membership changes for one iteration, of which the first ends at once. The
// second must not take over that outcome: its caller would believe that a node which does not exist has been added.
func TestChangeGetsItsOwnOutcome(t *testing.T) {
	f := newFixture(t, 0)
	request := func(changes ...paxos.Change) []errorList {
		outcomes := make([]errorList, len(changes))
		for i, ch := range changes {
			f.ChangeMembers(ch, func(err error) { outcomes[i] = append(outcomes[i], err) })
		}
		for range 20 {
			f.Iterate(true)
			f.run()
		}
		return outcomes
	}
	move := paxos.Change{Move: wire.Member{Node: 1, Addr: "new:1"}}
	if got := request(move); !slices.Equal(got[0], errorList{nil}) {
		t.Fatalf("the move ended with %v", got[0])
	}
	got := request(move, paxos.Change{Add: wire.Member{Node: 2, Addr: "absent:1"}})
	if !slices.Equal(got[0], errorList{nil}) || !slices.Equal(got[1], errorList{api.ErrBusy}) {
		t.Errorf("the repeated move ended with %v and the addition with %v, want nil and ErrBusy", got[0], got[1])
	}
	if got := request(move); !slices.Equal(got[0], errorList{nil}) {
		t.Errorf("afterwards, the move ended with %v", got[0])
	}
}

type answerFunc func(error)

func (f answerFunc) Answered(a *wire.Answer, _ string) { f(request.StatusError(a.Status, 0, "")) }

// TestGatedMessagesCountAsBacklog checks that messages that wait for the disk are bounded like records. Each promise may
// be as large as the log's tail, and a candidate asks again and again while the disk hangs.
func TestGatedMessagesCountAsBacklog(t *testing.T) {
	f := newFixture(t, 0)
	promise := wire.GetCopy(make([]byte, f.c.SyncBacklog+1))
	f.dispatchRecords(&paxos.Output{Messages: []paxos.Outgoing{{To: 2, Frame: promise, Gate: 1}}, LastLSN: 1})
	if f.Flush(); !f.overloaded() {
		t.Errorf("the backlog is %d bytes", f.SyncBacklog())
	}
	if f.run(); f.SyncBacklog() != 0 {
		t.Errorf("%d bytes are left", f.SyncBacklog())
	}
}

// TestLateVoteWakesOnlyAnIdleLeader checks that a vote for a chosen slot costs a busy leader no iteration. A quiescent
// leader has no next iteration, so it must be woken, or the vote would stay in its mailbox.
func TestLateVoteWakesOnlyAnIdleLeader(t *testing.T) {
	for _, quiescent := range []bool{false, true} {
		f := newFixture(t, 0)
		if f.Iterate(false); quiescent {
			f.takeEvents()
			f.quiescence.idle = true
			f.postponeEvents()
		}
		vote := wire.Message{Kind: wire.KindAccepted, Group: 1, From: 2, Ballot: f.ballot, Slot: f.chosen, Count: 1}
		if f.Receive(vote.Kind, vote.Encode(1)); f.Due() != quiescent {
			t.Errorf("quiescent: %v, woken: %v", quiescent, f.Due())
		}
	}
}

// TestGatherLeavesNoEmptyBlock checks the cut of a block that exactly fills a batch. An empty remainder would be proposed
// without any command.
func TestGatherLeavesNoEmptyBlock(t *testing.T) {
	f := newFixture(t, 0)
	var outcomes errorList
	f.submit(t, &outcomes)
	f.submit(t, &outcomes)
	if f.singles.take(2, f.requests, f.admitGathered); len(f.singles.blocks) != 0 {
		t.Errorf("a block of %d commands is left", f.singles.blocks[0].Len())
	}
	f.Shutdown()
}
