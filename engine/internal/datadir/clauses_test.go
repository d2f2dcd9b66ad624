package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// The tests in this file change one fact at a time. They fail if a clause of a condition is lost ('make clauses').

// testDir is the data directory of node 1. Its log is in memory.
type testDir struct {
	Settings
	t   *testing.T
	mem *memfs.FS

	stores map[wire.GroupID]api.StateMachine // the other groups keep their state in memory
	reason string                            // the result of Host.RecoveryReason
}

// newTestDir returns an empty directory for a cluster of the given size.
func newTestDir(t *testing.T, size wire.NodeID) *testDir {
	d := &testDir{t: t, mem: memfs.New(), stores: map[wire.GroupID]api.StateMachine{}}
	d.Settings = Settings{Dir: t.TempDir(), FS: d.mem, Node: 1, Cluster: 7, Groups: 1, Members: map[wire.NodeID]string{}}
	for id := range size {
		d.Members[id+1] = ""
	}
	d.must(os.Mkdir(d.SnapDir(), 0o700))
	return d
}

func (d *testDir) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *testDir) bootstrap() *testDir {
	d.t.Helper()
	_, err := start(d.Settings, Loader{Bootstrap: true})
	d.must(err)
	return d
}

// withLog opens the log for fn.
func (d *testDir) withLog(fn func(*wal.Log) error) {
	d.t.Helper()
	log, err := wal.Open(d.WAL(wal.Config{SegmentBytes: testSegmentBytes}))
	d.must(err)
	d.must(log.Replay(func(*wire.Record) error { return nil }))
	d.must(errors.Join(fn(log), log.Close()))
}

// append makes the records durable in the log.
func (d *testDir) append(recs ...wire.Record) {
	d.t.Helper()
	d.withLog(func(log *wal.Log) (err error) {
		if _, err = log.Append(recs); err == nil {
			_, err = log.Sync()
		}
		return err
	})
}

// snapshot writes a snapshot that holds only the members and a cluster UUID, and returns its path.
func (d *testDir) snapshot(fs snapshot.FS, g wire.GroupID, s wire.Slot, uuid uint64) string {
	d.t.Helper()
	members := paxos.Config{Nodes: d.Nodes()}.Founding()
	head := apply.AppendMembers(nil, members, apply.UUID{Number: uuid, Confirmed: uuid != 0}, 0)
	path, _, err := snapshot.Write(fs, d.SnapDir(), snapshot.Meta{Cluster: d.Cluster, Group: g, Slot: s},
		func(w io.Writer) error { _, err := w.Write(head); return err })
	d.must(err)
	return path
}

func parsed(enc []byte) wire.Batch {
	b, err := wire.ParseBatch(enc)
	if err != nil {
		panic(err)
	}
	return b
}

// changeOfMembers returns a batch that makes nodes 1 and 2 the members.
func changeOfMembers() wire.Batch {
	f := wire.NewMembersAccept(&wire.Membership{Last: 3, Members: []wire.Member{{Node: 1}, {Node: 2}}})
	return parsed(f.Bytes()[wire.AcceptHeadroom:])
}

// recordOf returns an Accept or Learn record with the ballot (counter, 1).
func recordOf(kind wire.Kind, g wire.GroupID, counter uint32, s, chosen wire.Slot, v wire.Batch) wire.Record {
	m := wire.Message{Kind: kind, Group: g, From: 1, Ballot: wire.NewBallot(counter, 1), Slot: s, Chosen: chosen, Value: v}
	return wire.Record{Kind: kind, Group: g, Ballot: m.Ballot, Slot: s, Chosen: chosen, Frame: m.Encode(7)}
}

// TestLogThatMayLackVotes checks what a start makes of a log that is shorter than it has been, or that has a mark. A
// node that took such a log for intact, or for one with only an unfinished write, would vote too early.
func TestLogThatMayLackVotes(t *testing.T) {
	const unfinished, damaged = "unfinished write: torn", "a sector is gone"
	for name, c := range map[string]struct {
		size  wire.NodeID
		mark  string
		older bool
		l     Loader
		want  string
	}{
		"older":                     {3, "", true, Loader{}, "damaged"},
		"older and unfinished":      {3, unfinished, true, Loader{}, "damaged"},
		"older, with accepted tail": {3, "", true, Loader{AcceptTornTail: true}, "refused"},
		"older, without a quorum":   {1, "", true, Loader{}, "refused"},
		"older and known damaged":   {2, damaged, true, Loader{}, "damaged"},
		"new, beside an old length": {3, "", true, Loader{Bootstrap: true}, "intact"},
		"unfinished":                {3, unfinished, false, Loader{}, "unfinished"},
		"unfinished and strict":     {3, unfinished, false, Loader{StrictTornTail: true}, "damaged"},
		"strict":                    {3, "", false, Loader{StrictTornTail: true}, "intact"},
	} {
		d := newTestDir(t, c.size)
		if !c.l.Bootstrap {
			d.bootstrap()
		}
		if c.mark != "" {
			d.withLog(func(log *wal.Log) error { return log.MarkSuspect(c.mark) })
		}
		if c.older {
			d.NoteLogLength(1000)
		}
		got := "intact"
		recovering, err := start(d.Settings, c.l)
		if err != nil {
			got = "refused"
		} else if recovering {
			d.withLog(func(log *wal.Log) error {
				if got = "damaged"; log.Unfinished() {
					got = "unfinished"
				}
				return nil
			})
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s: %v", name, got, c.want, err)
		}
	}
}

// TestDamageIsNotExcused checks that a damaged log in a copy does not get the easier recovery of a mere copy, and that an
// operator cannot vouch for a log that was replaced. Either node could vote without the votes that it has lost.
func TestDamageIsNotExcused(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.withLog(func(log *wal.Log) error { return log.MarkSuspect("a sector is gone") })
	l := Loader{Settings: d.Settings, Copied: true, Host: testHost{s: &d.Settings}, Log: slog.New(slog.DiscardHandler),
		Tuning: wal.Config{SegmentBytes: testSegmentBytes}}
	log, err := l.OpenLog()
	d.must(err)
	states, err := l.Load()
	d.must(errors.Join(err, log.Close()))
	if s := paxos.New(d.Paxos(1).WithDefaults(), states[0]).Status(); s.Suspect == "" || s.TornTail {
		t.Errorf("a damaged copy: recovers because of %q, as after a torn tail: %v", s.Suspect, s.TornTail)
	}
	if _, err := start(d.Settings, Loader{AcceptTornTail: true}); err != nil {
		t.Errorf("vouching for a damaged log: %v", err)
	}
	d.must(wal.Rejoin(d.WAL(l.Tuning), "its log was put aside"))
	if _, err := start(d.Settings, Loader{AcceptTornTail: true}); !errors.Is(err, ErrLogLost) {
		t.Errorf("vouching for a replaced log: %v", err)
	}
}

// TestUsedDirectoryIsNotNew checks that no trace of an earlier life lets a node bootstrap, which would forget its votes.
// An unattended node may rejoin instead, but only if it can recover.
func TestUsedDirectoryIsNotNew(t *testing.T) {
	withSnapshot := func(d *testDir) { d.snapshot(nil, 1, 5, 0) }
	for name, c := range map[string]struct {
		size wire.NodeID
		l    Loader
		edit func(*testDir)
	}{
		"checkpoint": {3, Loader{Bootstrap: true}, func(d *testDir) { d.snapshot(snapshotter.Checkpoints(nil), 1, 5, 0) }},
		"store": {3, Loader{Bootstrap: true}, func(d *testDir) {
			d.must(d.mem.MkdirAll(d.StoreDir(1)))
			d.mem.WriteFile(filepath.Join(d.StoreDir(1), "db"), []byte("state"))
		}},
		"a quorum of one": {3, Loader{Unattended: true}, func(d *testDir) {
			withSnapshot(d)
			d.Quorums = paxos.Quorums{Prepare: 3, Accept: 1}
		}},
	} {
		d := newTestDir(t, c.size)
		c.edit(d)
		if _, err := start(d.Settings, c.l); !errors.Is(err, wal.ErrHistory) {
			t.Errorf("%s: %v", name, err)
		}
	}
	d := newTestDir(t, 1)
	if _, err := start(d.Settings, Loader{Unattended: true}); !errors.Is(err, ErrAlone) {
		t.Errorf("a single node with an empty directory: %v", err)
	}
	if _, err := start(d.Settings, Loader{Unattended: true, Bootstrap: true}); err != nil {
		t.Errorf("a single node that may bootstrap: %v", err)
	}
}

// TestSettingsChangeOnlyWithoutData checks when a start may replace the stored mode. Votes and data mean something else
// under other settings, and without a handshake no peer would check the new ones.
func TestSettingsChangeOnlyWithoutData(t *testing.T) {
	for name, edit := range map[string]func(*testDir, *Loader){
		"":              func(*testDir, *Loader) {},
		"no handshake":  func(_ *testDir, l *Loader) { l.Handshake = false },
		"restored":      func(d *testDir, _ *Loader) { d.must(d.writeOrigin(1, "")) },
		"snapshot":      func(d *testDir, _ *Loader) { d.snapshot(nil, 1, 5, 0) },
		"no descriptor": func(d *testDir, _ *Loader) { d.must(d.mem.Remove(filepath.Join(d.Dir, "descriptor"))) },
		"vote":          func(d *testDir, _ *Loader) { d.append(recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch())) },
	} {
		d, l := newTestDir(t, 3).bootstrap(), Loader{Handshake: true}
		edit(d, &l)
		d.Mode = paxos.ModeBasic
		_, err := start(d.Settings, l)
		if name == "" && err != nil || name != "" && !errors.As(err, new(*wal.IdentityError)) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// TestUnwrittenSettings checks which starts go on although the descriptor file cannot be written. A node that forgot a
// longer lease would break that lease after its next restart.
func TestUnwrittenSettings(t *testing.T) {
	longerLease := func(s *Settings) { s.Learn, s.Lease = paxos.LearnAll, time.Second }
	moreGroups := func(s *Settings) { s.Groups = 2 }
	for name, c := range map[string]struct {
		err    error
		l      Loader
		edit   func(*Settings)
		starts bool
	}{
		"more groups":             {syscall.ENOSPC, Loader{}, moreGroups, true},
		"broken disk":             {syscall.EIO, Loader{}, moreGroups, false},
		"longer lease":            {syscall.ENOSPC, Loader{}, longerLease, false},
		"longer lease, handshake": {syscall.ENOSPC, Loader{Handshake: true}, longerLease, true},
		"bootstrap":               {syscall.ENOSPC, Loader{Bootstrap: true}, moreGroups, false},
		"other mode":              {syscall.ENOSPC, Loader{Handshake: true}, func(s *Settings) { s.Mode = paxos.ModeBasic }, false},
	} {
		d := newTestDir(t, 3)
		if !c.l.Bootstrap {
			d.bootstrap()
		}
		d.mem.SetHook(func(op memfs.Op) error {
			if op.Kind == "writev" && strings.Contains(filepath.Base(op.Name), "descriptor") {
				return c.err
			}
			return nil
		})
		c.edit(&d.Settings)
		if _, err := start(d.Settings, c.l); (err == nil) != c.starts {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestLevelAtStart checks which starts assume the highest level. A node that did so in a cluster with the last release would
// write entries that it executes differently.
func TestLevelAtStart(t *testing.T) {
	for name, c := range map[string]struct {
		join bool
		l    Loader
		want int
	}{
		"bootstrap":       {false, Loader{Bootstrap: true}, identity.Level},
		"join":            {true, Loader{Bootstrap: true}, 0}, // its floor follows once the state machine is known
		"join, handshake": {true, Loader{Bootstrap: true, Handshake: true}, identity.Level},
		"unattended":      {false, Loader{Unattended: true}, feature.Lowest},
		"rejoin":          {false, Loader{Rejoin: true, Handshake: true}, feature.Lowest},
	} {
		d := newTestDir(t, 3)
		d.Join = c.join
		_, err := start(d.Settings, c.l)
		d.must(err)
		if s, err := identity.ReadDescriptor(d.mem, d.Dir); s.Level != c.want || err != nil {
			t.Errorf("%s: level %d, want %d: %v", name, s.Level, c.want, err)
		}
	}
}

// TestOldLevelIsKept checks that loading an old directory does not raise its level, which says which release wrote the log,
// and that HoldUpgrade is refused there. Either would end the chance to roll back.
func TestOldLevelIsKept(t *testing.T) {
	for level := range feature.Lowest + 1 {
		d := newTestDir(t, 3).bootstrap()
		d.setLevel(level)
		_, err := start(d.Settings, Loader{Handshake: true})
		d.must(err)
		d.HoldUpgrade = true
		if _, err := start(d.Settings, Loader{Handshake: true}); (err != nil) != (level < feature.Lowest) {
			t.Errorf("a hold at level %d: %v", level, err)
		}
		if s, err := identity.ReadDescriptor(d.mem, d.Dir); s.Level != level || err != nil {
			t.Errorf("level %d has become %d: %v", level, s.Level, err)
		}
	}
}

// TestDroppedGroupIsRefused checks that a node does not start without a group in which it has voted.
func TestDroppedGroupIsRefused(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.append(recordOf(wire.KindAccept, 2, 1, 1, 0, emptyBatch()))
	if _, err := start(d.Settings, Loader{}); err == nil {
		t.Error("the node has started")
	}
}

// TestWhichChangeIsChosen checks when a log shows that a vote for a membership change was chosen. A change that is taken
// for chosen hides the members before it, which may still be the ones that vote.
func TestWhichChangeIsChosen(t *testing.T) {
	for name, c := range map[string]struct {
		next   wire.Record
		chosen bool
	}{
		"same ballot":      {recordOf(wire.KindAccept, 1, 1, 2, 1, emptyBatch()), true},
		"promise":          {wire.PromiseRecord(7, 1, 1, wire.NewBallot(2, 1), 1, nil), true},
		"other ballot":     {recordOf(wire.KindAccept, 1, 2, 2, 1, emptyBatch()), false},
		"not yet in reach": {recordOf(wire.KindAccept, 1, 1, 2, 0, emptyBatch()), false},
	} {
		scan := memberScan{known: paxos.Config{Nodes: []wire.NodeID{1}}.Founding()}
		vote := recordOf(wire.KindAccept, 1, 1, 1, 0, changeOfMembers())
		scan.load(&vote)
		scan.load(&c.next)
		if _, open := scan.members(8); (len(open) == 0) != c.chosen {
			t.Errorf("%s: open changes: %v", name, open)
		}
	}
}

// TestChangeInAnyGroupCounts checks that a later group does not hide a change, and that a log shows that its node has joined.
func TestChangeInAnyGroupCounts(t *testing.T) {
	c, s := paxos.Config{Nodes: []wire.NodeID{1, 2, 3}}.WithDefaults(), api.Situation{Node: 1}
	changed, unchanged := memberScan{known: c.Founding()}, memberScan{known: c.Founding()}
	vote := recordOf(wire.KindLearn, 1, 1, 1, 0, changeOfMembers())
	changed.load(&vote)
	addGroup(&s, &changed, c)
	addGroup(&s, &unchanged, c)
	if !s.Changed {
		t.Errorf("after a change: %+v", s)
	}
	if !(Settings{}).asLogged(wal.Identity{Protocol: "multi joined groups=2"}).Join {
		t.Error("a joined node's log is taken for an initial member's")
	}
}

// TestRejoinKeepsAnIntactLog checks that a rejoin does not discard votes that may be the last copy of a chosen value.
func TestRejoinKeepsAnIntactLog(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	_, err := start(d.Settings, Loader{Rejoin: true})
	d.must(err)
	d.withLog(func(log *wal.Log) error {
		if log.Lost() {
			t.Error("the log was moved aside")
		}
		return nil
	})
}

// TestShorterLeaseWaits checks that a start with a handshake also waits for the lease that the last run may have granted.
func TestShorterLeaseWaits(t *testing.T) {
	const granted = 50 * time.Millisecond
	d := newTestDir(t, 3)
	d.Lease = granted
	d.bootstrap().Lease = time.Millisecond
	began := time.Now()
	_, err := start(d.Settings, Loader{Handshake: true})
	s, _ := identity.ReadDescriptor(d.mem, d.Dir)
	if took := time.Since(began); err != nil || took < granted || s.Descriptor[identity.Lease] != "1ms" {
		t.Errorf("started after %v with the stored lease %q: %v", took, s.Descriptor[identity.Lease], err)
	}
}

// fakeStore is a store that opens with a fixed result.
type fakeStore struct {
	api.DiskStateMachine
	mark string
	err  error
}

func (s fakeStore) Open(string) (string, error)   { return s.mark, s.err }
func (fakeStore) Close() error                    { return nil }
func (fakeStore) Snapshot() (api.Snapshot, error) { return emptyView{}, nil }

type emptyView struct{}

func (emptyView) WriteTo(io.Writer) (int64, error) { return 0, nil }
func (emptyView) Release()                         {}

var errCorrupt = errors.New("corrupt")

// TestWhichStoreIsRebuilt checks that a store is moved aside only if it is damaged and a snapshot replaces it. A locked
// store is intact, and one that is newer than the log is the only sign that the node has lost votes.
func TestWhichStoreIsRebuilt(t *testing.T) {
	for name, c := range map[string]struct {
		open, want      error
		snapshot        wire.Slot
		newer, failed   bool
		rebuild, remove bool
	}{
		"intact":         {rebuild: true},
		"damaged":        {open: errCorrupt, snapshot: 5, rebuild: true, remove: true},
		"has failed":     {open: errCorrupt, snapshot: 5, failed: true, remove: true},
		"not asked":      {open: errCorrupt, snapshot: 5},
		"older snapshot": {open: errCorrupt, snapshot: 4, rebuild: true, want: ErrNoDonor},
		"locked":         {open: api.ErrStoreLocked, snapshot: 5, rebuild: true, want: api.ErrStoreLocked},
		"newer":          {newer: true, snapshot: 5, rebuild: true, want: ErrOutdatedLog},
	} {
		d := newTestDir(t, 3).bootstrap()
		d.append(wire.TrimRecord(7, 1, 1, 5))
		sm := d.addStore(1, c.open)
		if c.newer {
			sm.mark = snapshotter.Mark{Cluster: 7, Node: 1, Group: 1, Slot: 9}.String()
		}
		if c.snapshot > 0 {
			d.snapshot(nil, 1, c.snapshot, 0)
		}
		if c.failed {
			d.must(d.NoteStoreFailed())
		}
		l := Loader{Settings: d.Settings, RebuildStore: c.rebuild, Log: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) api.StateMachine { return sm }}
		err := l.rebuildStores()
		if files, _ := d.storeFiles(1); !errors.Is(err, c.want) || (len(files) == 0) != c.remove {
			t.Errorf("%s: the store has the files %v: %v", name, files, err)
		}
	}
}

// TestRecoveryTakesTheNewestState checks the choice between a store of slot 5 and a snapshot. The older one may not reach
// the log, and a locked store must not be given up as damaged.
func TestRecoveryTakesTheNewestState(t *testing.T) {
	for name, c := range map[string]struct {
		open                       error
		snapshot, checkpoint, want wire.Slot // want is 0 for an error
	}{
		"only the store":       {want: 5},
		"older snapshot":       {snapshot: 3, want: 5},
		"unconfirmed commit":   {snapshot: 7, checkpoint: 9, want: 7},
		"damaged":              {open: errCorrupt, snapshot: 3, want: 3},
		"locked":               {open: api.ErrStoreLocked, snapshot: 3},
		"locked, but replaced": {open: api.ErrStoreLocked, snapshot: 7, want: 7},
	} {
		d, s := newTestDir(t, 3), newSource("dir")
		sm := d.addStore(1, c.open)
		s.id, s.newStore = wal.Identity{Cluster: 7, Node: 1}, func(wire.GroupID) api.DiskStateMachine { return sm }
		if c.snapshot > 0 {
			d.snapshot(nil, 1, c.snapshot, 0)
		}
		if c.checkpoint > 0 {
			d.snapshot(snapshotter.Checkpoints(nil), 1, c.checkpoint, 0)
		}
		if f, err := s.newest(&d.Settings, 1); (err != nil) != (c.want == 0) || err == nil && f.Meta.Slot != c.want {
			t.Errorf("%s: %+v, %v", name, f, err)
		}
	}
}

// sourceWith returns a directory of node 1 whose log holds the given chosen values.
func sourceWith(t *testing.T, values ...wire.Batch) *source {
	s := newSource("dir")
	s.id, s.states[1] = wal.Identity{Cluster: 7, Node: 1, Members: []wire.NodeID{1}}, paxos.NewState(0)
	for i, v := range values {
		r := recordOf(wire.KindLearn, 1, 1, wire.Slot(i+1), wire.Slot(i), v)
		if err := s.states[1].Load(&r); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// uuidEntry returns a batch with one step of choosing the cluster UUID.
func uuidEntry(uuid uint64, step wire.FoundingStep) wire.Batch {
	enc, blk := make([]byte, wire.BatchHeaderSize), wire.Directive{Kind: wire.DirectiveUUID, Value: uuid, Arg: uint8(step)}.Append(nil)
	wire.PutBatchHeader(enc, wire.BatchBlocks, wire.CompressNone, 1, 0, len(blk), len(blk))
	return parsed(append(enc, blk...))
}

// TestUUIDFromTheLog checks that only a recovery as a new cluster replaces a confirmed UUID. With an earlier cluster's,
// a directory could be merged with that cluster's directories.
func TestUUIDFromTheLog(t *testing.T) {
	const first, second = uint64(wire.FoundingMin), uint64(wire.FoundingMin + 1<<40)
	for step, want := range map[wire.FoundingStep]uint64{wire.FoundingClosed: first, wire.FoundingAnew: second} {
		s := sourceWith(t, uuidEntry(first, wire.FoundingClosed), uuidEntry(second, step))
		if err := s.findUUID(); err != nil || s.stored.UUID != want {
			t.Errorf("step %v: UUID %x: %v", step, s.stored.UUID, err)
		}
	}
}

// TestNewLogHasNoOldMembers checks that a recovery drops the old cluster's changes of the members. The new node would
// otherwise count the votes of the old cluster's nodes, or wait for them.
func TestNewLogHasNoOldMembers(t *testing.T) {
	d, p := newTestDir(t, 1).bootstrap(), &refounding{sys: &System{}, dirs: []*source{sourceWith(t, changeOfMembers())}}
	p.Cluster, p.Node = 7, 1
	d.withLog(func(log *wal.Log) error {
		err := p.writeLog(log, &api.RefoundedGroup{Group: 1, Last: 1}, wire.FoundingMin)
		_, syncErr := log.Sync()
		return errors.Join(err, syncErr)
	})
	if s := Examine(d.Settings); !s.Alone() {
		t.Errorf("the new node is not alone: %+v", s)
	}
}

// TestOnlyACoveringSnapshotCounts checks that a store is not given up for a snapshot that ends before the log begins.
func TestOnlyACoveringSnapshotCounts(t *testing.T) {
	d := newTestDir(t, 1)
	if d.snapshot(nil, 1, 5, 0); !d.hasSnapshot(1, 5) || d.hasSnapshot(1, 6) || d.hasSnapshot(2, 1) {
		t.Error("the snapshot of slot 5 of group 1 does not cover exactly that")
	}
}

// TestBackupMatchesItsFiles checks that a restore refuses a snapshot that the backup does not describe. The new cluster
// would start with another group's state, or with groups from different clusters.
func TestBackupMatchesItsFiles(t *testing.T) {
	const uuid = wire.FoundingMin
	for name, c := range map[string]struct {
		cluster wire.ClusterID
		group   wire.GroupID
		slot    wire.Slot
		uuid    uint64
		ok      bool
	}{
		"as described":  {7, 2, 5, uuid, true},
		"no UUID yet":   {7, 2, 5, 0, true},
		"other cluster": {8, 2, 5, uuid, false},
		"other group":   {7, 3, 5, uuid, false},
		"other slot":    {7, 2, 4, uuid, false},
		"other UUID":    {7, 2, 5, uuid + 1, false},
	} {
		d := newTestDir(t, 1)
		first := d.snapshot(nil, 1, 5, uuid)
		d.Cluster = c.cluster
		backups := []api.Backup{{Cluster: 7, Group: 1, Groups: 2, Mode: "multi", Slot: 5}, {Group: 2, Slot: 5}}
		if _, err := OS.readBackup(backups, []string{first, d.snapshot(nil, c.group, c.slot, c.uuid)}); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
	one := []api.Backup{{Cluster: 7, Group: 1, Groups: 1, Node: 1, Mode: "multi", Founders: []wire.NodeID{1}}}
	half := []api.Backup{one[0]}
	half[0].Groups = 2
	for name, c := range map[string]struct {
		backups []api.Backup
		files   []string
	}{"no groups": {}, "no files": {one, nil}, "one of two groups": {half, []string{""}}} {
		if _, err := OS.PlanRestore(api.RefoundConfig{}, c.backups, c.files); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// sourceChange changes the directories of nodes 1 and 2.
type sourceChange func(a, b *source)

// sources returns the directories of nodes 1 and 2 of a healthy cluster, after the changes.
func sources(changes []sourceChange) (a, b *source) {
	of := func(id, peer wire.NodeID) *source {
		s := newSource("dir")
		s.id, s.voted = wal.Identity{Cluster: 7, Node: id}, true
		s.stored = identity.Saved{UUID: 5, Confirmed: true, Start: identity.Start{Directory: uint64(id), Count: 2},
			Met: map[wire.NodeID]identity.Start{peer: {Directory: uint64(peer), Count: 2}}}
		return s
	}
	a, b = of(1, 2), of(2, 1)
	for _, change := range changes {
		change(a, b)
	}
	return a, b
}

func aOpen(a, _ *source)       { a.stored.Confirmed = false }
func aNeverMet(a, _ *source)   { a.stored.Met = nil }
func aNoVotes(a, _ *source)    { a.voted = false }
func bNeverMet(_, b *source)   { b.stored.Met = nil }
func bNoVotes(_, b *source)    { b.voted = false }
func bOtherUUID(_, b *source)  { b.stored.UUID = 6 }
func bNoUUID(_, b *source)     { b.stored.UUID, b.stored.Confirmed = 0, false }
func bMoved(_, b *source)      { b.stored.Directory = 9 }
func bRecovered(_, b *source)  { b.stored.Count += 1 << 20 }
func bNoIdentity(_, b *source) { b.stored = identity.Saved{} }
func noUUIDs(a, b *source)     { bNoUUID(a, b); bNoUUID(b, a) }

// TestDirectoriesOfOneCluster checks, in both orders, which directories may be merged. Merging two clusters mixes their
// logs, and refusing a directory of the same cluster loses its writes.
func TestDirectoriesOfOneCluster(t *testing.T) {
	other := func(s identity.Setting) sourceChange {
		return func(a, b *source) { a.settings[s], b.settings[s] = "a", "b" }
	}
	for want, cases := range map[bool]map[string][]sourceChange{
		true: {
			"healthy":                       nil,
			"other origin, same UUID":       {other(identity.Origin)},
			"two UUIDs, one open":           {bOtherUUID, aOpen},
			"two UUIDs, one has met":        {bOtherUUID, aOpen, aNeverMet},
			"one open UUID, never met":      {bNoUUID, aOpen, aNeverMet, bNeverMet},
			"one confirmed UUID":            {bNoUUID},
			"moved, but without votes":      {noUUIDs, bMoved, bNoVotes},
			"no UUIDs and no identity file": {noUUIDs, bNoIdentity},
		},
		false: {
			"other mode":                       {other(identity.Mode)},
			"other origin":                     {other(identity.Origin), noUUIDs},
			"two confirmed UUIDs":              {bOtherUUID},
			"two UUIDs, never met":             {bOtherUUID, aOpen, aNeverMet, bNeverMet},
			"moved":                            {noUUIDs, bMoved},
			"one confirmed UUID, never met":    {bNoUUID, aNeverMet},
			"never met, and no identity there": {bNoIdentity, aNeverMet},
		},
	} {
		for name, changes := range cases {
			a, b := sources(changes)
			if x, y := a.differsFrom(b), b.differsFrom(a); (x == "") != want || (y == "") != want {
				t.Errorf("%s: %q, and in the other order %q", name, x, y)
			}
		}
	}
}

// TestDirectoryThatMayLackVotes checks when node 2's directory counts as complete. The operator would otherwise be told
// that no write is missing, without evidence.
func TestDirectoryThatMayLackVotes(t *testing.T) {
	for want, cases := range map[bool]map[string][]sourceChange{
		true: {
			"healthy":                nil,
			"shares the UUID":        {aNeverMet, bNeverMet},
			"has met the other":      {noUUIDs, aNeverMet},
			"the other has no votes": {noUUIDs, aNeverMet, bNeverMet, aNoVotes},
			"no identity file":       {bNoIdentity},
			"no votes, but is known": {bNoVotes},
			"moved and recovered":    {bMoved, bRecovered},
		},
		false: {
			"moved":                        {bMoved},
			"moved and restarted":          {bMoved, func(_, b *source) { b.stored.Count++ }},
			"recovered in another cluster": {bMoved, bRecovered, bOtherUUID},
			"replaced by a recovery":       {func(a, _ *source) { a.stored.Met[2] = identity.Start{Directory: 9, Count: 1 << 20} }},
			"older copy":                   {func(_, b *source) { b.stored.Count = 1 }},
			"nothing in common":            {noUUIDs, aNeverMet, bNeverMet},
			"emptied":                      {aNeverMet, bNoVotes},
		},
	} {
		for name, changes := range cases {
			a, b := sources(changes)
			if why := (&refounding{dirs: []*source{a, b}}).doubtAbout(b); (why == "") != want {
				t.Errorf("%s: %q", name, why)
			}
		}
	}
	a, b := sources(nil)
	torn := newSource("torn")
	torn.id.Node, torn.doubt = 3, "its last write is torn"
	three := wire.Membership{Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}}}
	for _, dirs := range [][]*source{{a}, {a, b}, {a, b, torn}} {
		why := (&refounding{dirs: dirs}).missing(paxos.Config{Mode: paxos.ModeFast}, three)
		if (why == "") != (len(dirs) == 2) {
			t.Errorf("mode fast, %d directories: %q", len(dirs), why)
		}
	}
}

// TestStateOfOtherDirectories checks where a recovery finds the state. An older snapshot may not reach the logs, and an
// auxiliary node knows which slots are chosen but does not have them.
func TestStateOfOtherDirectories(t *testing.T) {
	a, b := sources(nil)
	a.snaps[1], b.snaps[1] = &snapshot.File{Meta: snapshot.Meta{Slot: 9}}, &snapshot.File{Meta: snapshot.Meta{Slot: 3}}
	for _, dirs := range [][]*source{{a, b}, {b, a}, {a, newSource("empty")}} {
		if f := (&refounding{dirs: dirs}).snapshot(1); f != a.snaps[1] {
			t.Errorf("the newest snapshot is %+v", f)
		}
	}
	a.states[1], b.trimmed[1], b.damaged[1] = paxos.NewState(9), 5, errors.New("damaged")
	for protocol, covers := range map[string]bool{"": true, "multi aux=1": false} {
		a.id.Protocol = protocol
		if err := (&refounding{dirs: []*source{a, b}}).checkDamaged(1, 0); (err == nil) != covers {
			t.Errorf("protocol %q: %v", protocol, err)
		}
	}
}

// loader completes l for the directory.
func (d *testDir) loader(l Loader) *Loader {
	l.Settings, l.Host, l.Log = d.Settings, testHost{s: &d.Settings}, slog.New(slog.DiscardHandler)
	l.Tuning.SegmentBytes = testSegmentBytes
	return &l
}

// TestTornTailDoesNotExcuseAge checks that a torn tail explains a short log only if the operator accepts it. With a
// relaxed fsync policy, nothing else would make an older copy of the log recover its votes.
func TestTornTailDoesNotExcuseAge(t *testing.T) {
	for _, accept := range []bool{false, true} {
		d, vote := newTestDir(t, 3).bootstrap(), recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch())
		d.append(vote)
		names, err := d.mem.List(d.WALDir())
		d.must(err)
		for _, name := range names {
			d.mem.Corrupt(filepath.Join(d.WALDir(), name), func(p []byte) []byte {
				if i := bytes.Index(p, vote.Frame.Bytes()); i >= 0 {
					p[i+40] ^= 1
				}
				return p
			})
		}
		d.NoteLogLength(1000)
		if recovering, err := start(d.Settings, Loader{AcceptTornTail: accept}); recovering == accept || err != nil {
			t.Errorf("accepted: %v, recovering: %v, %v", accept, recovering, err)
		}
	}
}

// unsyncedFS cannot sync a directory. Its Remove only returns a fixed result.
type unsyncedFS struct {
	snapshot.FS
	removed error
}

func (f unsyncedFS) Remove(string) error { return f.removed }
func (unsyncedFS) SyncDir(string) error  { return syscall.EIO }

// TestStaleLengthIsRemovedDurably checks that a start syncs the removal of a stale log length. If a power loss brought
// it back, the recovered log would be taken for an older copy again.
func TestStaleLengthIsRemovedDurably(t *testing.T) {
	for _, removed := range []error{nil, os.ErrNotExist} {
		d := newTestDir(t, 3).bootstrap()
		d.NoteLogLength(1000)
		d.SnapshotFS = unsyncedFS{snapshot.OS(), removed}
		if _, err := start(d.Settings, Loader{}); !errors.Is(err, syscall.EIO) {
			t.Errorf("Remove returns %v: %v", removed, err)
		}
	}
}

// TestForeignLogIsNamed checks that another node's log is reported as such, even if its settings differ too. The
// operator would otherwise be told to adapt the settings to the wrong directory.
func TestForeignLogIsNamed(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.Mode = paxos.ModeBasic
	node, cluster := d.Settings, d.Settings
	node.Node, cluster.Cluster = 2, 8
	for want, s := range map[string]Settings{"not of node 2": node, "not of cluster 8": cluster} {
		if _, err := start(s, Loader{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestOtherStateMachineIsRefused checks that neither a rejoin nor a change of the members lets a node start with
// another state machine. The log does not record its name, so no later check would notice.
func TestOtherStateMachineIsRefused(t *testing.T) {
	for _, rejoin := range []bool{false, true} {
		d := newTestDir(t, 3)
		d.StateMachineName = "kv"
		d.bootstrap().StateMachineName = "queue"
		if !rejoin {
			d.append(recordOf(wire.KindLearn, 1, 1, 1, 0, changeOfMembers()))
		}
		if _, err := start(d.Settings, Loader{Rejoin: rejoin}); !errors.As(err, new(*wal.IdentityError)) {
			t.Errorf("rejoin: %v: %v", rejoin, err)
		}
	}
}

// TestWhatIsAmended checks that a lost log does not count as a change of the settings, which would forget the stored
// lease, and that a joining node without votes may correct its list of peers.
func TestWhatIsAmended(t *testing.T) {
	d := newTestDir(t, 3)
	if a, err := d.loader(Loader{}).compareDescriptor(); err != nil || a.Amended {
		t.Errorf("a directory without a log is amended or refused: %v", err)
	}
	d.Join = true
	d.bootstrap().Members[4] = ""
	if _, err := start(d.Settings, Loader{Handshake: true}); err != nil {
		t.Errorf("a joining node with another peer: %v", err)
	}
}

// TestWhatAStartStores checks which starts raise the level, mark the log and store the state machine's name. Older
// builds must not open a new log, and a restart must not store a name that no peer has confirmed.
func TestWhatAStartStores(t *testing.T) {
	type result struct{ raised, marked, named bool }
	for name, c := range map[string]struct {
		l       Loader
		amended bool
		want    result
	}{
		"bootstrap":          {Loader{Bootstrap: true}, false, result{true, true, true}},
		"unattended":         {Loader{Bootstrap: true, Unattended: true, Handshake: true}, false, result{true, true, true}},
		"rejoin":             {Loader{Bootstrap: true, Rejoin: true}, false, result{false, false, true}}, // marked with its floor
		"amended":            {Loader{Handshake: true}, true, result{true, true, true}},
		"restart":            {Loader{}, false, result{false, false, true}},
		"restart, handshake": {Loader{Handshake: true}, false, result{}},
	} {
		var got result
		d := newTestDir(t, 3)
		d.StateMachineName = "kv"
		log, err := wal.Open(d.loader(Loader{Bootstrap: true}).walConfig())
		d.must(err)
		d.must(log.Close())
		d.must(d.loader(c.l).storeDescriptor(&identity.Agreement{Own: d.descriptor(), Amended: c.amended}))
		got.marked = wal.RefusesOlderBuilds(d.mem, d.WALDir())
		s, err := identity.ReadDescriptor(d.mem, d.Dir)
		got.raised, got.named = s.Level == identity.Level, s.Descriptor[identity.StateMachine] == "kv"
		if got != c.want || err != nil {
			t.Errorf("%s: %+v, want %+v: %v", name, got, c.want, err)
		}
	}
}

// fakeDonor gives its answers in order. Before each one, it refuses a request that the client is not waiting for.
type fakeDonor struct {
	conn    *transport.ClientConn
	answers []string
}

func (*fakeDonor) Closed(error) {}

func (d *fakeDonor) Frame(f *wire.Buffer) {
	defer f.Release()
	var m wire.Control
	if wire.DecodeControl(f.Bytes(), &m) != nil || len(d.answers) == 0 {
		_ = d.conn.Close()
		return
	}
	for _, reply := range []wire.Control{
		{Kind: wire.KindAdminReply, Request: m.Request + 100, Status: wire.StatusBusy},
		{Kind: wire.KindAdminReply, Request: m.Request, Status: wire.StatusOK, Text: []byte(d.answers[0])},
	} {
		out := wire.Get(256)
		wire.AppendControl(out, 7, 1, 2, &reply)
		d.conn.Send(out)
	}
	d.answers = d.answers[1:]
}

// TestWhichDonorIsUsed checks that a rebuild stores a peer's snapshot only if it is of this cluster and reaches the log.
// The node would otherwise serve another cluster's state, or give up its store for a snapshot that it cannot use.
func TestWhichDonorIsUsed(t *testing.T) {
	const uuid = uint64(wire.FoundingMin)
	file, err := os.ReadFile(newTestDir(t, 3).snapshot(nil, 1, 5, uuid))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		uuid           uint64
		welcome, offer string // more JSON fields
		need           wire.Slot
		ok             bool
	}{
		"same cluster":      {uuid, "", "", 5, true},
		"other cluster":     {uuid + 1, "", "", 5, false},
		"older snapshot":    {uuid, "", "", 6, false},
		"malformed welcome": {uuid, `,"founding":1`, "", 5, false},
		"malformed offer":   {uuid, "", `,"node":"two"`, 5, false},
	} {
		peer, err := transport.Listen(transport.Config{Self: 2, Cluster: 7, Addr: "127.0.0.1:0"})
		d := newTestDir(t, 3).bootstrap()
		d.must(err)
		t.Cleanup(func() { _ = peer.Close() })
		peer.ServeClients(func(conn *transport.ClientConn) transport.ClientHandler {
			return &fakeDonor{conn, []string{fmt.Sprintf(`{"founding":"%016x"%s}`, c.uuid, c.welcome),
				fmt.Sprintf(`{"slot":5,"size":%d%s}`, len(file), c.offer), string(file)}}
		})
		d.must(peer.Serve(func(wire.NodeID, *wire.Buffer) {}))
		d.must(identity.Create(d.mem, filepath.Join(d.Dir, IdentityFile), uuid, 1))
		peers := &donors{Loader: d.loader(Loader{}), addrs: []string{peer.Addr().String()}}
		err = peers.fetch(1, c.need)
		if peers.close(); (err == nil) != c.ok || d.hasSnapshot(1, 1) != c.ok {
			t.Errorf("%s: has a snapshot: %v, %v", name, d.hasSnapshot(1, 1), err)
		}
	}
}

// snapshotHost is a node whose groups all have the same state machine and snapshot. It counts what they are given.
type snapshotHost struct {
	testHost
	sm                 api.StateMachine
	latest             *snapshot.File // nil if there is none
	restored, replayed int
}

func (h *snapshotHost) NewGroup(*paxos.Config) (Snapshots, Applier, error) { return h, h, nil }
func (h *snapshotHost) Machine() api.StateMachine                          { return h.sm }
func (h *snapshotHost) Replayed(wire.Slot, int64)                          { h.replayed++ }
func (*snapshotHost) UseStore(wire.NodeID, func() error) error             { return nil }

func (h *snapshotHost) Latest() (*snapshot.File, error) {
	if h.latest == nil {
		return nil, snapshot.ErrNone
	}
	return h.latest, nil
}

func (h *snapshotHost) Load(*snapshot.File) (paxos.Memberships, error) {
	h.restored++
	return h.s.Paxos(1).Founding(), nil
}

func (h *snapshotHost) Version() int { return 0 }
func (h *snapshotHost) LoadCheckpoint(*snapshot.File, string) (paxos.Memberships, error) {
	return h.s.Paxos(1).Founding(), nil
}

// withSnapshotHost returns a loader whose groups have the state machine sm, and a snapshot of slot s unless s is 0.
func (d *testDir) withSnapshotHost(sm api.StateMachine, s wire.Slot) (*Loader, *snapshotHost) {
	l, h := d.loader(Loader{}), &snapshotHost{testHost: testHost{s: &d.Settings}, sm: sm}
	if l.Host = h; s > 0 {
		h.latest = &snapshot.File{Meta: snapshot.Meta{Slot: s}}
	}
	return l, h
}

// TestReplayAroundASnapshot restarts from a snapshot of slot 5. The node must keep the log before it, and must not take
// a UUID from there or from another group, because that may be an earlier cluster's.
func TestReplayAroundASnapshot(t *testing.T) {
	const uuid = uint64(wire.FoundingMin)
	value := uuidEntry(uuid, wire.FoundingAnew)
	for name, c := range map[string]struct {
		rec      wire.Record
		uuid     uint64
		replayed int
	}{
		"after the snapshot": {recordOf(wire.KindLearn, 1, 1, 6, 5, value), uuid, 0},
		"in the snapshot":    {recordOf(wire.KindLearn, 1, 1, 5, 4, value), 0, 1},
		"other group":        {recordOf(wire.KindLearn, 2, 1, 6, 5, value), 0, 0},
		"promise":            {wire.PromiseRecord(7, 1, 1, wire.NewBallot(1, 1), 0, nil), 0, 0},
	} {
		d := newTestDir(t, 3)
		d.Groups = 2
		d.bootstrap().append(c.rec)
		l, h := d.withSnapshotHost(nil, 5)
		log, err := l.OpenLog()
		d.must(err)
		d.must(errors.Join(l.load(), log.Close()))
		trimmed := scanDir(d.Settings).groups[c.rec.Group].trimmed
		if l.Refounded != c.uuid || h.replayed != c.replayed || trimmed != 0 {
			t.Errorf("%s: UUID %x, %d records in the snapshot, trimmed to %d", name, l.Refounded, h.replayed, trimmed)
		}
	}
}

// TestStartTrimsOnAFullDisk checks that a start goes on if there is no room to finish trimming the log. The node could
// otherwise not start until an operator makes room.
func TestStartTrimsOnAFullDisk(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	l := d.loader(Loader{})
	log, err := l.OpenLog()
	d.must(err)
	defer log.Close()
	l.Groups, l.groups = 0, []loadedGroup{{state: paxos.NewState(5), slot: 5, trimmed: 5}} // so that Trim must write
	d.mem.SetHook(func(op memfs.Op) error {
		if op.Kind == "writev" {
			return syscall.ENOSPC
		}
		return nil
	})
	d.must(l.load())
}

// TestWhenASnapshotOverwritesAStore checks that an older snapshot does not overwrite a store, which would lose the
// commands between them, and that a foreign store is not used if the snapshot that should overwrite it has vanished.
func TestWhenASnapshotOverwritesAStore(t *testing.T) {
	for slot, want := range map[wire.Slot]int{3: 0, 7: 1} {
		d := newTestDir(t, 3)
		d.snapshot(nil, 1, slot, 0)
		l, h := d.withSnapshotHost(d.addStore(1, nil), slot)
		if err := l.loadGroup(1); err != nil || h.restored != want {
			t.Errorf("the snapshot of slot %d was restored %d times: %v", slot, h.restored, err)
		}
	}
	d := newTestDir(t, 3)
	d.snapshot(nil, 1, 7, 0)
	l, _ := d.withSnapshotHost(fakeStore{mark: snapshotter.Mark{Cluster: 8, Node: 1, Group: 1, Slot: 5}.String()}, 0)
	if err := l.loadGroup(1); !errors.Is(err, snapshot.ErrNone) {
		t.Errorf("a foreign store: %v", err)
	}
}

// TestForeignStoreIsRefused checks that a store with a foreign mark is neither taken for empty, so that the log would be
// executed on top of its data, nor for evidence that this node has lost votes.
func TestForeignStoreIsRefused(t *testing.T) {
	d := newTestDir(t, 3)
	for _, mark := range []string{
		"not a mark",
		snapshotter.Mark{Cluster: 8, Node: 1, Group: 1, Slot: 5}.String(),
		snapshotter.Mark{Cluster: 7, Node: 2, Group: 1, Slot: 5}.String(),
		snapshotter.Mark{Cluster: 7, Node: 1, Group: 2, Slot: 5}.String(),
	} {
		if _, err := d.checkpointOf(1, mark); !isDamage(err) || errors.Is(err, ErrOutdatedLog) {
			t.Errorf("%q: %v", mark, err)
		}
	}
}

// checkedStore is a store that is checked in three steps. The second one returns err.
type checkedStore struct{ fakeStore }

func (s checkedStore) Check(from []byte) ([]byte, error) {
	switch string(from) {
	case "":
		return []byte("second"), nil
	case "second":
		return []byte("third"), s.err
	}
	return nil, nil
}

// TestCheckEndsAtDamage checks that an intact part of a store does not hide the damage in the part before it.
func TestCheckEndsAtDamage(t *testing.T) {
	for _, want := range []error{nil, errCorrupt} {
		if err := readAll(checkedStore{fakeStore{err: want}}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// TestWhichStoreIsReported checks that CheckStores reports a store that is damaged or has lost its state, unless a start
// would replace it. An operator relies on the answer to decide whether the directory is usable.
func TestWhichStoreIsReported(t *testing.T) {
	empty, corrupt := fakeStore{}, fakeStore{err: errCorrupt}
	for name, c := range map[string]struct {
		sm                            api.StateMachine
		checkpoint, trimmed, snapshot wire.Slot
		noFiles, damaged              bool
	}{
		"not on disk":           {checkpoint: 5},
		"files are gone":        {sm: empty, checkpoint: 5, noFiles: true, damaged: true},
		"damaged, no commit":    {sm: corrupt, damaged: true},
		"damaged, but replaced": {sm: corrupt, checkpoint: 5, snapshot: 6},
		"new, trimmed log":      {sm: empty, trimmed: 3},
		"empty, complete log":   {sm: empty, checkpoint: 5},
		"empty, trimmed log":    {sm: empty, checkpoint: 5, trimmed: 3, damaged: true},
		"empty, with snapshot":  {sm: empty, checkpoint: 5, trimmed: 3, snapshot: 3},
	} {
		d := newTestDir(t, 3).bootstrap()
		d.append(recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch()))
		if !c.noFiles {
			d.mem.WriteFile(filepath.Join(d.StoreDir(1), "db"), []byte("state"))
		}
		if c.checkpoint > 0 {
			d.snapshot(snapshotter.Checkpoints(nil), 1, c.checkpoint, 0)
		}
		if c.trimmed > 0 {
			d.append(wire.TrimRecord(7, 1, 1, c.trimmed))
		}
		if c.snapshot > 0 {
			d.snapshot(nil, 1, c.snapshot, 0)
		}
		_, err := CheckStores(d.Settings, func(wire.GroupID) api.StateMachine { return c.sm })
		if isDamage(err) != c.damaged || err != nil && !c.damaged {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestEveryStoreIsChecked checks that a rejoin and a rebuild find a damaged store whatever state group 1 is in. They
// must leave alone the files of an auxiliary node, which has no store, and the lost+found of a mount point.
func TestEveryStoreIsChecked(t *testing.T) {
	for how, check := range map[string]func(*Loader) error{
		"rebuild": (*Loader).rebuildStores,
		"rejoin":  func(l *Loader) error { _, err := l.rejoinStores(); return err },
	} {
		for name, c := range map[string]struct {
			group     wire.GroupID
			file      string
			auxiliary []wire.NodeID
			moved     bool
		}{
			"no checkpoint":       {1, "db", nil, true},
			"first store is gone": {2, "db", nil, true},
			"auxiliary":           {1, "db", []wire.NodeID{1}, false},
			"mount point":         {1, "lost+found", nil, false},
		} {
			d := newTestDir(t, 3).bootstrap()
			d.Groups, d.Auxiliary = 2, c.auxiliary
			d.mem.WriteFile(filepath.Join(d.StoreDir(c.group), c.file), []byte("state"))
			if c.group > 1 {
				d.snapshot(snapshotter.Checkpoints(nil), 1, 5, 0)
			}
			d.must(check(d.loader(Loader{RebuildStore: true,
				NewStateMachine: func(wire.GroupID) api.StateMachine { return fakeStore{err: errCorrupt} }})))
			if names, err := d.mem.List(d.StoreDir(c.group)); err != nil || slices.Contains(names, c.file) == c.moved {
				t.Errorf("%s, %s: the store has the files %v: %v", how, name, names, err)
			}
		}
	}
}

// TestPlanSeesAnyStore checks that a plan reports a store in any of its directories. The new node would otherwise be
// started with a state machine that keeps everything in memory.
func TestPlanSeesAnyStore(t *testing.T) {
	a, b := newTestDir(t, 3), newTestDir(t, 3)
	b.Node = 2
	a.bootstrap().append(recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch()))
	b.bootstrap().append(recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch()))
	a.mem.WriteFile(filepath.Join(a.StoreDir(1), "db"), []byte("state"))
	mems := map[string]*memfs.FS{a.Dir: a.mem, b.Dir: b.mem}
	sys := System{Files: func(dir string) (wal.FS, snapshot.FS) { return mems[dir], nil }}
	p := sys.newRefounding(api.RefoundConfig{From: []string{a.Dir, b.Dir}})
	defer p.Close()
	if err := p.read(); !p.OnDisk {
		t.Errorf("the plan has no store: %v", err)
	}
}

// TestWhatIsPlanned checks that a plan keeps a fixed group without data, because keys are mapped by the number of groups.
// It must not create a cluster from nothing, or let the epochs fall.
func TestWhatIsPlanned(t *testing.T) {
	p := &refounding{dirs: []*source{sourceWith(t, emptyBatch())}}
	p.dirs[0].id.Protocol = "multi groups=2"
	if err := p.plan(); err != nil || len(p.Groups) != 2 {
		t.Errorf("two fixed groups: %+v, %v", p.Groups, err)
	}
	p = &refounding{dirs: []*source{sourceWith(t)}}
	clear(p.dirs[0].states)
	if err := p.plan(); !errors.Is(err, ErrNoData) {
		t.Errorf("no data: %v", err)
	}
	p = &refounding{c: api.RefoundConfig{EpochMargin: -1}, dirs: []*source{sourceWith(t, emptyBatch())}}
	if p.plan() == nil {
		t.Error("a negative epoch margin is accepted")
	}
}

// TestChosenChangeAfterAHole checks that a change of the members that is known to be chosen replaces the members before
// it. The plan would otherwise ask for the directories of nodes that were removed.
func TestChosenChangeAfterAHole(t *testing.T) {
	p, change := &refounding{dirs: []*source{sourceWith(t)}}, recordOf(wire.KindLearn, 1, 1, 2, 0, changeOfMembers())
	c := p.config()
	c.Alpha = 1
	if err := errors.Join(p.dirs[0].states[1].Load(&change), p.planGroup(c, 1)); err != nil || len(p.force) != 1 {
		t.Errorf("may be in force: %+v, %v", p.force, err)
	}
}

// TestWhereTheVotesBegin checks the slot after which a recovery loads a directory's votes. Only a damaged store may leave
// a gap before the log, because only then does the plan look for those slots in other directories.
func TestWhereTheVotesBegin(t *testing.T) {
	for name, c := range map[string]struct {
		damaged                 bool
		snapshot, trimmed, want wire.Slot
	}{
		"no store":          {false, 3, 4, 3},
		"no snapshot":       {true, 0, 4, 4},
		"older snapshot":    {true, 3, 4, 4},
		"covering snapshot": {true, 3, 2, 3},
	} {
		d, s := newTestDir(t, 3), newSource("dir")
		s.id, s.trimmed[1] = wal.Identity{Cluster: 7, Node: 1}, c.trimmed
		if c.damaged {
			sm := d.addStore(1, errCorrupt)
			s.newStore = func(wire.GroupID) api.DiskStateMachine { return sm }
		}
		if c.snapshot > 0 {
			d.snapshot(nil, 1, c.snapshot, 0)
		}
		st, err := s.state(&d.Settings, 1)
		if d.must(err); st.Chosen() != c.want {
			t.Errorf("%s: slot %d, want %d", name, st.Chosen(), c.want)
		}
	}
}

// TestNewAuxiliaryGetsNoData checks that a restore writes only a promise to an auxiliary node, which must hold no state.
func TestNewAuxiliaryGetsNoData(t *testing.T) {
	d, p := newTestDir(t, 3), &refounding{sys: &OS, dirs: []*source{sourceWith(t, emptyBatch())}}
	d.Auxiliary = []wire.NodeID{1}
	p.Cluster, p.Node, p.c.Members, p.Groups = 7, 1, d.Members, []api.RefoundedGroup{{Group: 1, Last: 1}}
	log, err := wal.Open(d.WAL(wal.Config{SegmentBytes: testSegmentBytes, Bootstrap: true}))
	d.must(err)
	d.must(errors.Join(p.writeGroups(&d.Settings, log, wire.FoundingMin), log.Close()))
	if groups := snapshotGroups(d.SnapshotFS, d.SnapDir()); len(groups) > 0 {
		t.Errorf("the directory has snapshots of %d groups", len(groups))
	}
	_, err = wal.InspectFS(d.DirFS(), d.WALDir(), func(e *wal.Entry) error {
		r := &e.Record
		if empty := r.Kind == wire.KindRecPromise && r.Chosen == 0; !empty && r.Kind != wire.KindRecMembers {
			t.Errorf("the log has a record of kind %v, with the chosen prefix %d", r.Kind, r.Chosen)
		}
		return nil
	})
	d.must(err)
}

// TestSpellingOfSettings checks that equal settings are recorded alike. Nodes would otherwise refuse each other, or
// their own logs.
func TestSpellingOfSettings(t *testing.T) {
	if p := (&Settings{Groups: 1, GroupsFixed: true}).protocol(); p != "" {
		t.Errorf("one fixed group is recorded as %q", p)
	}
	for _, s := range []Settings{{Learn: paxos.LearnAll}, {Auxiliary: []wire.NodeID{3}}} {
		s.Members, s.Quorums = map[wire.NodeID]string{1: "", 2: "", 3: ""}, paxos.Quorums{Prepare: 3}
		if got := s.descriptor()[identity.Quorums]; got != "p1=3,p2=2" {
			t.Errorf("%+v: the quorums are recorded as %q", s, got)
		}
	}
}

// TestRoleOfANode checks what a directory says about its node. An operator who is wrongly told that the node was removed,
// or has never voted, may delete its votes.
func TestRoleOfANode(t *testing.T) {
	c := paxos.Config{Nodes: []wire.NodeID{1}}.WithDefaults()
	scan := memberScan{known: paxos.Memberships{{From: 1, Last: 5, Members: []wire.Member{{Node: 1}},
		ReadReplicas: []wire.Member{{Node: 2}, {Node: 3}}}}}
	promotion := recordOf(wire.KindAccept, 1, 1, 1, 0, changeOfMembers())
	scan.load(&promotion)
	for _, id := range []wire.NodeID{1, 2, 3, 4, 6} {
		s := api.Situation{Node: id}
		if addGroup(&s, &scan, c); s.ReadReplica != (id == 3) || s.Removed != (id == 4) || s.NeedsAll {
			t.Errorf("%+v", s)
		}
	}
	for _, join := range []bool{false, true} { // a joining node lists only the nodes that it contacts
		s := api.Situation{Node: 1}
		c.Nodes, c.Join, c.Quorums = []wire.NodeID{1, 2, 3}, join, paxos.Quorums{Prepare: 3, Accept: 1}
		if addGroup(&s, &scan, c); s.NeedsAll == join {
			t.Errorf("join: %v: %+v", join, s)
		}
	}
}

// TestScanOfSnapshots checks that the members come from the newest snapshot or checkpoint, and that a directory counts as
// fully read unless one of them is damaged. A damaged one may hide a change of the members.
func TestScanOfSnapshots(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.append(recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch()))
	d.snapshot(snapshotter.Checkpoints(nil), 1, 5, 0)
	path := d.snapshot(nil, 1, 7, 0)
	if dir := scanDir(d.Settings); !dir.whole || dir.groups[1].slot != 7 {
		t.Errorf("fully read: %v, with the members of slot %d", dir.whole, dir.groups[1].slot)
	}
	if d.must(os.WriteFile(path, []byte("damaged"), 0o600)); scanDir(d.Settings).whole {
		t.Error("a damaged snapshot is not noticed")
	}
	if d.must(os.RemoveAll(d.SnapDir())); !scanDir(d.Settings).whole {
		t.Error("a node without a directory for snapshots counts as damaged")
	}
}
