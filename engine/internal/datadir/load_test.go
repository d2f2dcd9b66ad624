package datadir

import (
	"errors"
	"log/slog"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// testHost is a node whose groups have no snapshots.
type testHost struct {
	Host
	Applier
	s *Settings
}

func (h testHost) Paxos(g wire.GroupID) paxos.Config                  { return h.s.Paxos(g) }
func (h testHost) NewGroup(*paxos.Config) (Snapshots, Applier, error) { return h, h, nil }
func (testHost) Machine() api.StateMachine                            { return nil }
func (testHost) RecoveryReason() string                               { return "" }
func (testHost) Latest() (*snapshot.File, error)                      { return nil, snapshot.ErrNone }
func (testHost) Recovered(wire.Slot, bool) error                      { return nil }

// start loads the directory of s with the options in l, and returns whether the node must recover its votes.
func start(s Settings, l Loader) (recovering bool, err error) {
	l.Settings, l.Host, l.Log, l.Tuning.SegmentBytes = s, testHost{s: &s}, slog.New(slog.DiscardHandler), testSegmentBytes
	log, err := l.OpenLog()
	if err != nil {
		return false, err
	}
	states, err := l.Load()
	for _, st := range states {
		st.Close()
	}
	return l.Evidence.Verdict() != remedy.Intact, errors.Join(err, log.Close())
}

// TestKindsOfStart takes one directory through a series of starts. A node must never vote from an empty directory
// unless it is new, or from a directory that was made for other settings.
func TestKindsOfStart(t *testing.T) {
	s := Settings{Dir: t.TempDir(), FS: memfs.New(), Node: 1, Cluster: 7, Groups: 2, GroupsFixed: true,
		Members: map[wire.NodeID]string{1: "", 2: "", 3: ""}}
	if _, err := start(s, Loader{}); !errors.Is(err, wal.ErrNotBootstrapped) {
		t.Errorf("an empty directory: %v", err)
	}
	for _, l := range []Loader{{Bootstrap: true}, {}, {Unattended: true}} {
		if recovering, err := start(s, l); recovering || err != nil {
			t.Fatalf("%+v: recovering: %v, %v", l, recovering, err)
		}
	}
	other := s
	other.Groups = 3
	if _, err := start(other, Loader{}); !errors.As(err, new(*api.GroupsError)) {
		t.Errorf("another number of groups: %v", err)
	}
	other = s
	other.Mode = paxos.ModeBasic
	if _, err := start(other, Loader{}); !errors.As(err, new(*wal.IdentityError)) {
		t.Errorf("another mode: %v", err)
	}
	for _, l := range []Loader{{Rejoin: true}, {}} { // the second start must remember the first
		if recovering, err := start(s, l); !recovering || err != nil {
			t.Errorf("%+v: recovering: %v, %v", l, recovering, err)
		}
	}
	if got := Examine(s); !got.Whole || !got.CanRejoin() || len(got.Members) != 3 {
		t.Errorf("situation: %+v", got)
	}
}

func (testHost) Replayed(wire.Slot, int64) {}

// TestNewLogReliesOnTheSnapshot damages the snapshot of a node that has replaced its log. The node must not start with an
// empty state, because it would vote in the snapshot's slots a second time. With its original log, it needs no snapshot.
func TestNewLogReliesOnTheSnapshot(t *testing.T) {
	for name, replaced := range map[string]bool{"new log": true, "original log": false} {
		inEachGroup(t, name, func(t *testing.T, d *testDir, g wire.GroupID) {
			path := d.snapshot(nil, g, 5, 0)
			if replaced {
				d.loseLog()
			}
			d.must(d.start(Loader{}).err)
			d.damage(path)
			if err := d.start(Loader{}).err; (err != nil) != replaced || IsLoss(err) != replaced {
				t.Errorf("the start returns %v", err)
			}
		})
	}
}

// TestVotesAfterTheTrimAreLoaded checks that a trimmed log keeps its later votes, also on an auxiliary node, which has no
// snapshots.
func TestVotesAfterTheTrimAreLoaded(t *testing.T) {
	for _, auxiliary := range []bool{false, true} {
		d := newTestDir(t, 3)
		if auxiliary {
			d.Auxiliary = []wire.NodeID{1}
		}
		d.bootstrap().trim(1, 5)
		if !auxiliary {
			d.snapshot(nil, 1, 5, 0)
		}
		d.append(recordOf(wire.KindAccept, 1, 3, 6, 5, uuidEntry(wire.FoundingMin, wire.FoundingAnew)))
		s := d.expect(Loader{}, remedy.Intact)
		if r := s.replicas[0]; r.Trimmed != 5 || r.Last != 6 || r.Promised != wire.NewBallot(3, 1) {
			t.Errorf("auxiliary: %v: slots %d to %d, promise %v", auxiliary, r.Trimmed+1, r.Last, r.Promised)
		}
		if s.Refounded != 0 {
			t.Errorf("auxiliary: %v: has taken a UUID from a vote that may not be chosen", auxiliary)
		}
	}
}

// TestStartFinishesTrimming checks that a start frees the segments that a trim record covers. An idle node would otherwise
// keep them for good.
func TestStartFinishesTrimming(t *testing.T) {
	inEachGroup(t, "trimmed", func(t *testing.T, d *testDir, g wire.GroupID) {
		const last = testSegmentBytes / 512 // each write takes a sector
		d.snapshot(nil, g, last, 0)
		d.trim(g, last)
		d.withLog(func(log *wal.Log) (err error) {
			for s := wire.Slot(1); s <= last && err == nil; s++ {
				_, err = log.Append([]wire.Record{recordOf(wire.KindAccept, g, 1, s, 0, emptyBatch())})
			}
			return err
		})
		first := d.segment()
		d.expect(Loader{}, remedy.Intact)
		if d.segment() == first {
			t.Errorf("the log still begins with %s", first)
		}
	})
}

// TestShortageSkipsNoSnapshot checks that a lack of file descriptors is not taken for a missing snapshot.
func TestShortageSkipsNoSnapshot(t *testing.T) {
	d := twoGroups(t)
	d.failOpen(d.snapshot(nil, 1, 5, 0), syscall.EMFILE)
	if err := d.start(Loader{}).err; !errors.Is(err, syscall.EMFILE) {
		t.Errorf("the start returns %v", err)
	}
}

// TestOlderSnapshotDoesNotRewindAStore damages a snapshot that is newer than the store. The one before it is older than the
// store, so the node must not replay the log from there.
func TestOlderSnapshotDoesNotRewindAStore(t *testing.T) {
	d := twoGroups(t)
	d.addStore(1, nil)
	d.snapshot(nil, 1, 3, 0)
	d.damage(d.snapshot(nil, 1, 7, 0))
	if got := d.expect(Loader{}, remedy.Intact).replicas[0].Chosen; got != 5 {
		t.Errorf("the node continues after slot %d", got)
	}
}

// TestRecordWithoutGroupIsRefused checks that a record that no node writes is an error, and not a panic.
func TestRecordWithoutGroupIsRefused(t *testing.T) {
	d := twoGroups(t)
	d.trim(0, 5)
	if d.start(Loader{}).err == nil {
		t.Error("the node has started")
	}
}
