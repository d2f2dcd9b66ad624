package apply

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

var errInjected = errors.New("injected")

// applyBlocks applies the next slot, which holds the given blocks.
func applyBlocks(t *testing.T, a *Applier, commands int, blocks ...[]byte) {
	enc, payload := make([]byte, wire.BatchHeaderSize), bytes.Join(blocks, nil)
	wire.PutBatchHeader(enc, wire.BatchBlocks, wire.CompressNone, len(blocks), commands, len(payload), len(payload))
	frame := wire.GetCopy(append(enc, payload...))
	value, err := wire.ParseBatch(frame.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	a.Chosen(paxos.Chosen{Slot: a.applied + 1, Value: value, Frame: frame}, nil)
	a.Step()
}

// faultyMachine is a lazyMachine that cannot restore, gives oversized answers, and takes snapshots without a commit.
type faultyMachine struct {
	lazyMachine
	files, part error // the results of Check
}

func (faultyMachine) Restore(io.Reader) error { return errInjected }

func (faultyMachine) Query(_, _ []byte) ([]byte, error) {
	return make([]byte, wire.QueryBytesMax+1), nil
}

func (faultyMachine) Snapshot() (api.Snapshot, error) {
	return textView{strings.NewReader("state")}, nil
}

func (m faultyMachine) Check(from []byte) ([]byte, error) {
	if from == nil {
		return []byte{1}, m.files
	}
	return nil, m.part
}

// openFaultyStore is like openLazyStore, with a faultyMachine.
func openFaultyStore(t *testing.T, dir string) *lazyStore {
	s := openLazyStore(t, dir)
	s.a.sm = faultyMachine{lazyMachine: lazyMachine{s}}
	return s
}

// TestFailedRestoreIsReported checks that the commit after a restore does not hide that the restore has failed. The node
// would go on with half a state.
func TestFailedRestoreIsReported(t *testing.T) {
	s := openLazyStore(t, t.TempDir())
	s.apply(3)
	s.a.Snapshot()
	s.step()
	f, err := s.a.snapshots.Latest()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := openFaultyStore(t, s.dir).a.Load(f); !errors.Is(err, errInjected) {
		t.Errorf("the restore ends with %v", err)
	}
}

// TestFailedStoreIsLeftAlone checks each way to a commit after Apply has failed. The store may hold a part of the slot,
// which a restart would then execute a second time.
func TestFailedStoreIsLeftAlone(t *testing.T) {
	for name, then := range map[string]func(*lazyStore){
		"close":   func(s *lazyStore) { _ = s.a.CloseStore(true) },
		"barrier": func(s *lazyStore) { s.a.store.commitUpTo(2) },
		"retry":   func(s *lazyStore) { s.a.store.commitIfDue(true) },
		"digest":  func(s *lazyStore) { s.a.Digests.digest(make(chan adminapi.Digest, 1)) },
		"scrub":   func(s *lazyStore) { s.a.Scrubber.Scrub(func() error { return errInjected }, false); s.step() },
		"slot":    func(s *lazyStore) { s.apply(3) },
	} {
		s := openLazyStore(t, t.TempDir())
		if s.apply(2); name == "retry" {
			s.createErr = errInjected
			s.apply(3)
		}
		s.createErr, s.applyErr = nil, errInjected
		s.apply(s.a.applied + 1)
		s.applyErr = nil
		executed := s.n
		if then(s); s.durableSlot() != 1 || s.snapshots != 0 || s.n != executed || s.a.Scrubber.StoreLost() != nil {
			t.Errorf("%s: the store has confirmed %q, with %d snapshots and %d more commands", name, s.durable,
				s.snapshots, s.n-executed)
		}
	}
	for commit, want := range map[bool]wire.Slot{false: 1, true: 2} {
		s := openLazyStore(t, t.TempDir())
		s.apply(2)
		if err := s.a.CloseStore(commit); err != nil || s.durableSlot() != want {
			t.Errorf("closed with commit %v: the store has confirmed %q: %v", commit, s.durable, err)
		}
	}
}

// TestBarrierNeedsAConfirmedCommit checks that a barrier passes only behind a commit that the store has confirmed. Its
// caller would otherwise read a store that lacks acknowledged writes.
func TestBarrierNeedsAConfirmedCommit(t *testing.T) {
	s := openLazyStore(t, t.TempDir())
	if s.apply(3); !s.a.store.commitUpTo(3) || s.durableSlot() != 3 {
		t.Errorf("the store has confirmed %q", s.durable)
	}
	s.createErr = errInjected
	if s.apply(4); s.a.store.commitUpTo(4) || !s.a.store.commitUpTo(3) {
		t.Error("without a checkpoint, a barrier passes at slot 4, or fails at slot 3")
	}
	if s.a.Reader.checkQuery(errInjected); s.failed != nil {
		t.Errorf("an ordinary error of a query has stopped the node: %v", s.failed)
	}
	if s.a.Reader.checkQuery(api.ErrStoreFailed); s.failed == nil || s.a.store.commitUpTo(3) {
		t.Error("a barrier passes although the store has failed")
	}
}

// TestDeletedStoreIsRescued checks that a store whose files are gone commits nothing more, and that the node lives to save
// its state, whether or not it has had to pause. The open store may be the only copy.
func TestDeletedStoreIsRescued(t *testing.T) {
	for _, paused := range []bool{true, false} {
		s := openFaultyStore(t, t.TempDir())
		s.apply(2)
		for _, s.commitErr = range []error{upkeep.ErrStoreDeleted, nil} {
			s.a.Vacate()
			s.step()
		}
		if s.apply(4); s.n != 3 || s.a.Scrubber.Saved() || s.durableSlot() != 1 {
			t.Errorf("%d commands executed, saved: %v, confirmed %q", s.n, s.a.Scrubber.Saved(), s.durable)
		}
		s.a.dead, s.a.store.paused = paused, paused
		s.a.Scrubber.Scrub(func() error { return nil }, false)
		if s.a.Step(); !s.a.Scrubber.Saved() || s.failed != nil {
			t.Errorf("paused: %v, saved: %v, %v", paused, s.a.Scrubber.Saved(), s.failed)
		}
	}
}

// TestOnlyDamageStopsTheScrub checks that the node keeps running if a part cannot be read because files are gone, or for
// a transient reason. Stopping would close the only copy of a deleted store.
func TestOnlyDamageStopsTheScrub(t *testing.T) {
	for _, c := range []struct {
		files, part error
		stops       bool
	}{{nil, errInjected, true}, {errInjected, errInjected, false}, {nil, syscall.EMFILE, false}} {
		s := openLazyStore(t, t.TempDir())
		s.a.sm, s.a.store.scrubAt = faultyMachine{lazyMachine{s}, c.files, c.part}, []byte{1}
		if s.a.Scrubber.scrubPart(); (s.failed != nil) != c.stops {
			t.Errorf("%+v: %v", c, s.failed)
		}
	}
}

type hashedMachine struct{ api.StateMachine }

func (hashedMachine) StateHash() uint64 { return 1 }

// TestDigestIsOfItsSlot checks that a store that lags behind the applied slot is not hashed. A healthy replica would seem
// to have diverged.
func TestDigestIsOfItsSlot(t *testing.T) {
	for _, c := range []struct{ onDisk, lags bool }{{false, false}, {true, false}, {true, true}} {
		s, done := openFaultyStore(t, t.TempDir()), make(chan adminapi.Digest, 1)
		if c.lags {
			s.createErr = errInjected
		}
		if s.apply(1); !c.onDisk {
			s.a.store = nil
		}
		s.a.sm = hashedMachine{s.a.sm}
		s.a.Digests.digest(done)
		if d := <-done; (d.Content == "") != c.lags {
			t.Errorf("%+v: %+v", c, d)
		}
	}
}

// TestOversizedAnswerInABlock checks that an answer beyond the limit fails its own query. It could otherwise overflow the
// frame that carries the other answers.
func TestOversizedAnswerInABlock(t *testing.T) {
	s := openFaultyStore(t, t.TempDir())
	var got answers
	s.a.Query(&request.Query{To: &got, Count: 1, Req: wire.AppendCommand(nil, []byte("x"))})
	if s.step(); !bytes.Equal(got, wire.AppendAnswered(nil, wire.StatusTooLarge, nil)) {
		t.Errorf("the answer has %d bytes", len(got))
	}
}

// TestEvictedResultsAreKept fills the buffer of results in the middle of a slot. A retry must still find the results that
// were moved to their session early.
func TestEvictedResultsAreKept(t *testing.T) {
	a := newTestApplier(&testHost{}, &counter{})
	a.sessions.Open(9)
	a.replies.Max = 1
	block := func(seq wire.Seq) []byte { return append(wire.AppendBlockHeader(nil, 9, seq, 0, 1, 1), 0) }
	applyBlocks(t, a, 2, block(1), block(2))
	retry := choose(t, a, 2, 9, 1)
	if a.Step(); retry.Status != wire.StatusOK || !bytes.Equal(retry.Results, []byte{1, 1}) {
		t.Errorf("the retry gets %+v", retry)
	}
}

// TestWhichResultsFit checks that a result is dropped only if both it and the total are too large. One caller's large
// result must not cost another its own.
func TestWhichResultsFit(t *testing.T) {
	const large = 2 * api.ResultsBytesMax
	a := newTestApplier(&testHost{}, &counter{})
	a.run = applyRun{waiters: make([]api.Completion, 2), commands: 4, blocks: []runBlock{{}, {session: 9}}}
	a.replies.Blocks = []results.Mark{{Count: 2, Filled: large}, {Count: 2, Filled: large}}
	for i, limit := range []int{a.replies.Max, int(a.sessions.ReplyMax())} {
		if !a.Fits(i, 1, large, large) || !a.Fits(i, limit, limit, limit) || a.Fits(i, limit, large, large) {
			t.Errorf("block %d: the wrong results fit", i)
		}
	}
}

// TestFormerMembersAreDropped checks that the applier's members, which snapshots store, follow a change into force.
func TestFormerMembersAreDropped(t *testing.T) {
	a := newTestApplier(&testHost{}, &counter{})
	a.members, a.c.Alpha = paxos.Config{Nodes: []wire.NodeID{1}}.Founding(), 2
	frame := wire.NewMembersAccept(&wire.Membership{Last: 2, Members: []wire.Member{{Node: 1}, {Node: 2}}})
	change, err := wire.ParseBatch(frame.Bytes()[wire.AcceptHeadroom:])
	if err != nil {
		t.Fatal(err)
	}
	a.Chosen(paxos.Chosen{Slot: 1, Value: change, Frame: frame}, nil)
	choose(t, a, 2, 0, 1)
	if a.Step(); len(a.members) != 1 || !a.members[0].Has(2) {
		t.Errorf("members %v", a.members)
	}
}

// TestOnlyABackupHasNoVotes checks which snapshots are taken for a backup. A node that took its own for one would present
// itself as empty, although it has voted.
func TestOnlyABackupHasNoVotes(t *testing.T) {
	for a, want := range map[*Applier]wire.Slot{{}: 5, {ballot: 1}: 0, {uuid: UUID{Number: wire.FoundingMin}}: 0} {
		if a.applied = 5; a.BackupSlot() != want {
			t.Errorf("ballot %v, UUID %x: slot %d", a.ballot, a.uuid.Number, a.BackupSlot())
		}
	}
}

// TestWhichUUIDStays applies two UUIDs. Session IDs depend on the outcome, so a confirmed one must never change.
func TestWhichUUIDStays(t *testing.T) {
	for _, c := range []struct{ first, second, want UUID }{
		{UUID{1, false}, UUID{2, false}, UUID{1, false}},
		{UUID{1, false}, UUID{2, true}, UUID{2, true}},
		{UUID{1, true}, UUID{2, true}, UUID{1, true}},
	} {
		a := &Applier{host: uuidHost{}}
		a.applyUUID(c.first, false)
		if a.applyUUID(c.second, false); a.uuid != c.want {
			t.Errorf("%+v: got %+v", c, a.uuid)
		}
	}
}

// TestSaltsDoNotCollide opens sessions with salts that give the ID 0, and an ID that is in use. The first would have no
// exactly-once guarantee, and the second would share another client's replies.
func TestSaltsDoNotCollide(t *testing.T) {
	a := newTestApplier(&testHost{}, &counter{})
	for _, id := range []wire.SessionID{0, 1} {
		salt := wire.NewSessionID(a.applied+1, 0) ^ id
		applyBlocks(t, a, 0, wire.Directive{Kind: wire.DirectiveSaltedOpen, Value: uint64(salt)}.Append(nil))
	}
	if a.sessions.Has(0) || a.Sessions() != 2 {
		t.Errorf("%d sessions; one has the ID 0: %v", a.Sessions(), a.sessions.Has(0))
	}
}

// TestTimeGoesBackOnlyOnRequest checks that a leader with a slow clock does not revive what has expired.
func TestTimeGoesBackOnlyOnRequest(t *testing.T) {
	a := newTestApplier(&testHost{}, &counter{})
	for i, c := range []struct {
		blk  []byte
		want int64
	}{
		{wire.Directive{Kind: wire.DirectiveTime, Value: 20}.Append(nil), 20},
		{wire.Directive{Kind: wire.DirectiveTime, Value: 10}.Append(nil), 20},
		{wire.Directive{Kind: wire.DirectiveTimeReset, Value: 10}.Append(nil), 10},
	} {
		if applyBlocks(t, a, 0, c.blk); a.Time() != c.want {
			t.Errorf("after block %d the time is %d, want %d", i, a.Time(), c.want)
		}
	}
	reply := choose(t, a, 4, 0, 1)
	if a.Step(); len(reply.Results) == 0 {
		t.Error("a state machine without a clock executes nothing in a log that has a time")
	}
}

// TestImpossibleMembersAreRefused checks that a snapshot's configurations must exist and be in order. The core would
// otherwise count the votes of the wrong members.
func TestImpossibleMembersAreRefused(t *testing.T) {
	one := []wire.Member{{Node: 1}}
	first := wire.Membership{Slot: 9, From: 20, Last: 1, Members: one}
	for name, h := range map[string]paxos.Memberships{
		"none":             nil,
		"chosen earlier":   {first, {Slot: 8, From: 30, Last: 1, Members: one}},
		"in force earlier": {first, {Slot: 10, From: 19, Last: 1, Members: one}},
	} {
		if _, _, _, err := ReadMembers(bytes.NewReader(AppendMembers(nil, h, UUID{}, 0))); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}
