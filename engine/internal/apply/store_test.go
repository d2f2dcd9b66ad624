package apply

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// lazyStore is a DiskStateMachine that makes each commit durable as late as the interface allows. It also plays the
// applier's node and disk, and fails the test as soon as the applier relies on anything that a power loss could undo.
type lazyStore struct {
	counter
	snapshot.FS
	snapshotter.Host

	t   *testing.T
	a   *Applier
	dir string

	written, durable string // the marks of the last commit, and of the last one that is synced
	stalls           bool   // Commit does not confirm the previous commit either
	unsyncedNames    bool   // the store has created files since its directory was synced
	unsyncedRemovals bool   // checkpoints were removed since their directory was synced
	applyErr         error
	commitErr        error
	createErr        error // for checkpoints and snapshots

	now       int64
	trimmed   wire.Slot
	failed    error
	snapshots int
}

type storeHost struct{ testHost }

func (*storeHost) Progressed()                                      {}
func (*storeHost) OwnMembers(m paxos.Memberships) paxos.Memberships { return m }

// openLazyStore starts an applier on the snapshot directory dir. A commit is due after each slot.
func openLazyStore(t *testing.T, dir string) *lazyStore { return openLazyStoreEvery(t, dir, 1) }

// openLazyStoreEvery is like openLazyStore, but a commit is due after the given bytes of log.
func openLazyStoreEvery(t *testing.T, dir string, every int64) *lazyStore {
	s := &lazyStore{t: t, FS: snapshot.OS(), dir: dir, unsyncedNames: true}
	log := slog.New(slog.DiscardHandler)
	keeper := snapshotter.New(snapshotter.Config{FS: s, Dir: dir, Cluster: 7, Group: 1, Every: every, EveryMax: every,
		Retain: 1, Log: log}, lazyHost{s})
	members := paxos.Config{Nodes: []wire.NodeID{1}}.Founding()
	s.a = New(Config{Members: members, Requests: request.NewTracker(requestHost{}, 1<<20, nil), Log: log, Latency: &testHost{},
		Snapshots: keeper, Snapshotting: new(atomic.Int32)}, &storeHost{}, lazyMachine{s})
	if err := s.a.UseStore(1, func() error { s.unsyncedNames = false; return nil }); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *lazyStore) durableSlot() wire.Slot { return snapshotter.ParseMark(s.durable).Slot }

// apply applies the slots up to last.
func (s *lazyStore) apply(last wire.Slot) {
	s.t.Helper()
	for slot := s.a.applied + 1; slot <= last; slot++ {
		choose(s.t, s.a, slot, 0, 1)
		s.step()
	}
}

// step runs the applier, and checks that a restart would find the checkpoint of the durable commit.
func (s *lazyStore) step() {
	s.t.Helper()
	s.a.Step()
	if got := s.a.snapshots.Durable(); got > s.durableSlot() {
		s.t.Errorf("slot %d counts as durable, but the store has confirmed only %q", got, s.durable)
	}
	if s.durable != "" {
		s.checkpoint(s.durable)
	}
}

// checkpoint returns the checkpoint of a mark.
func (s *lazyStore) checkpoint(mark string) *snapshot.File {
	s.t.Helper()
	f, m, err := snapshotter.ReadCheckpoint(nil, s.dir, 1, 1, snapshotter.ParseMark(mark).Slot)
	if err != nil || m.String() != mark {
		s.t.Fatalf("the mark %q has no checkpoint: %v, %v", mark, m, err)
	}
	return f
}

func (s *lazyStore) Create(name string) (snapshot.FileHandle, error) {
	if s.createErr != nil {
		return nil, s.createErr
	}
	return s.FS.Create(name)
}
func (s *lazyStore) Remove(name string) error { s.unsyncedRemovals = true; return s.FS.Remove(name) }
func (s *lazyStore) SyncDir(string) error     { s.unsyncedRemovals = false; return nil }

// lazyMachine is the state machine of a lazyStore.
type lazyMachine struct{ *lazyStore }

func (lazyMachine) Open(string) (string, error) { return "", nil }
func (lazyMachine) Close() error                { return nil }

func (s lazyMachine) Apply(slot wire.Slot, b wire.Batch, out *api.Replies) {
	if s.counter.Apply(slot, b, out); s.applyErr != nil {
		out.Fail(s.applyErr)
	}
}

func (s lazyMachine) Commit(mark string) (string, error) {
	if s.checkpoint(mark); s.unsyncedNames {
		s.t.Error("the store commits to files whose names are not durable")
	}
	if s.commitErr != nil {
		return mark, s.commitErr
	}
	if !s.stalls {
		s.durable = s.written
	}
	s.written = mark
	return s.durable, nil
}

func (s lazyMachine) Snapshot() (api.Snapshot, error) {
	if s.snapshots++; s.durableSlot() != s.a.applied {
		s.t.Errorf("a snapshot of slot %d is taken, but the store has confirmed only %q", s.a.applied, s.durable)
	}
	return textView{strings.NewReader("state")}, nil
}

func (s lazyMachine) Restore(io.Reader) error {
	last, err := snapshotter.NewestName(snapshotter.Checkpoints(nil), s.dir, 1)
	if last > 0 || s.unsyncedRemovals {
		s.t.Errorf("after a crash, a checkpoint (slot %d) could vouch for the half-restored store", last)
	}
	s.written, s.durable, s.unsyncedNames = "", "", true
	return err
}

type textView struct{ *strings.Reader }

func (textView) Release() {}

// lazyHost is the snapshotter.Host of a lazyStore.
type lazyHost struct{ *lazyStore }

func (s lazyHost) Now() int64              { s.now++; return s.now }
func (lazyHost) LogBytes() int64           { return 0 }
func (lazyHost) Saving(wire.Slot)          {}
func (lazyHost) Stopping() <-chan struct{} { return nil }
func (lazyHost) Go(fn func()) bool         { fn(); return true }
func (s lazyHost) Fail(err error)          { s.failed = err }

func (s lazyHost) Trim(upTo wire.Slot) {
	if s.trimmed = upTo; upTo > s.durableSlot() {
		s.t.Errorf("the log is trimmed up to slot %d, but the store has confirmed only %q", upTo, s.durable)
	}
}

// TestLogOutlastsCommits checks that the log is trimmed only behind commits that the store has confirmed.
func TestLogOutlastsCommits(t *testing.T) {
	s := openLazyStore(t, t.TempDir())
	if s.apply(5); s.durableSlot() != 4 || s.trimmed != 3 {
		t.Fatalf("the store has confirmed %q, and the log is trimmed up to slot %d", s.durable, s.trimmed)
	}
	s.stalls = true
	s.apply(6)
	s.stalls = false
	s.a.Vacate()
	if s.step(); s.trimmed != 6 {
		t.Errorf("the log is vacated up to slot %d, want 6", s.trimmed)
	}
	s.apply(7)
	s.a.Snapshot()
	if s.step(); s.snapshots != 1 || s.failed != nil {
		t.Errorf("%d snapshots, %v", s.snapshots, s.failed)
	}
}

// TestStartRepeatsCommit covers a process that is killed during a commit. The store then opens with a mark that only
// the page cache holds, and the node is about to remove the older checkpoint and trim the log.
func TestStartRepeatsCommit(t *testing.T) {
	killed := openLazyStore(t, t.TempDir())
	killed.apply(3)
	s := openLazyStore(t, killed.dir)
	s.durable, s.written = killed.durable, killed.durable
	if _, err := s.a.LoadCheckpoint(s.checkpoint(killed.written), killed.written); err != nil {
		t.Fatal(err)
	}
	if s.step(); s.durable != killed.written || s.a.Applied() != 3 {
		t.Errorf("the node starts at slot %d, and the store has confirmed %q", s.a.Applied(), s.durable)
	}
}

// TestRestoreIntoStore checks that a restored store is durable before the node drops the log that the snapshot
// replaces, and that no earlier mark stays valid, not even one of the same slot.
func TestRestoreIntoStore(t *testing.T) {
	s := openLazyStore(t, t.TempDir())
	s.apply(3)
	s.a.Snapshot()
	s.step()
	f, err := s.a.snapshots.Latest()
	if err != nil {
		t.Fatal(err)
	}
	for marks := map[string]bool{s.durable: true}; len(marks) < 3; marks[s.durable] = true {
		now := s.now
		s = openLazyStore(t, s.dir) // the store is not trusted, so the node starts from the snapshot
		s.now = now
		if _, err := s.a.Load(f); err != nil || s.durableSlot() != 3 || marks[s.durable] {
			t.Fatalf("%v; the store has confirmed %q, and has had the marks %v", err, s.durable, marks)
		}
	}
}

// TestStoreFaults checks that the log outlasts a commit that has failed or is never confirmed.
func TestStoreFaults(t *testing.T) {
	fault := errors.New("injected")
	for name, c := range map[string]struct {
		inject func(*lazyStore)
		fatal  bool
	}{
		"checkpoint":  {func(s *lazyStore) { s.createErr = fault }, false},
		"commit":      {func(s *lazyStore) { s.commitErr = fault }, true},
		"unconfirmed": {func(s *lazyStore) { s.stalls = true }, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := openLazyStore(t, t.TempDir())
			s.apply(2)
			c.inject(s)
			s.apply(3)
			s.a.Vacate()
			if s.step(); (s.failed != nil) != c.fatal {
				t.Errorf("the node's error is %v", s.failed)
			}
		})
	}
}

// TestFailedApplyStopsTheNode checks that a slot that the store cannot apply ends the node with that error, on a follower
// too, where no client waits for the slot. The other replicas execute it, so a client must not be told that it failed.
func TestFailedApplyStopsTheNode(t *testing.T) {
	for _, leads := range []bool{true, false} {
		s, reply := openLazyStore(t, t.TempDir()), &wire.Reply{Status: wire.StatusUnknown}
		if s.applyErr = errors.New("injected"); leads {
			reply = choose(t, s.a, 1, 0, 1)
		} else {
			s.a.Chosen(chosen(t, 1, 0, 1), nil)
		}
		if s.step(); !errors.Is(s.failed, s.applyErr) || s.a.Applied() != 0 || reply.Status != wire.StatusUnknown {
			t.Errorf("leads: %v: error %v, slot %d applied, reply %v", leads, s.failed, s.a.Applied(), reply.Status)
		}
	}
}

// TestOldWritesAreCommittedInTheBackground checks that commands do not wait for a commit that is due only to its age. Every
// replica would otherwise pause each ten seconds. A full log does need the result at once.
func TestOldWritesAreCommittedInTheBackground(t *testing.T) {
	s := openLazyStoreEvery(t, t.TempDir(), 1<<20)
	retry := func() {
		s.a.RetrySnapshot(0, s.a.applied)
		s.step()
	}
	for slot := wire.Slot(1); slot <= 2; slot++ {
		s.apply(slot)
		s.now += int64(10 * time.Second)
		retry()
		retry()
		if written := snapshotter.ParseMark(s.written).Slot; written != slot || s.durableSlot() != slot-1 {
			t.Fatalf("after slot %d, the store has begun %q and finished %q", slot, s.written, s.durable)
		}
	}
	s.now += int64(10 * time.Second)
	retry()
	if s.a.snapshots.Durable() != 2 {
		t.Errorf("an idle store has confirmed only %q", s.durable)
	}
	s.apply(3)
	s.a.snapshots.ExpediteCommit()
	retry()
	if s.a.snapshots.Durable() != 3 {
		t.Errorf("beside a full log, the store has confirmed only %q", s.durable)
	}
}
