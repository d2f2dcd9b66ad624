package recovery

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// The tests in this file change one fact at a time. They fail if a clause of a condition is lost ('make clauses').

// testDir is the data directory of node 1. Its log is in memory.
type testDir struct {
	Settings
	t   *testing.T
	mem *vfs.Mem
}

// newTestDir returns an empty directory for a cluster of the given size.
func newTestDir(t *testing.T, size wire.NodeID) *testDir {
	d := &testDir{t: t, mem: vfs.NewMem()}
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
	log, err := wal.Open(d.WAL(wal.Config{SegmentBytes: 1 << 20}))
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
	head := apply.AppendMembers(nil, members, apply.UUID{Number: uuid, Confirmed: uuid != 0})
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
		"older, without a quorum":   {2, "", true, Loader{}, "refused"},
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
		Tuning: wal.Config{SegmentBytes: 1 << 20}}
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
		"two members": {2, Loader{Unattended: true}, withSnapshot},
		"joined":      {3, Loader{Unattended: true}, func(d *testDir) { withSnapshot(d); d.Join = true }},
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
	longerLease := func(s *Settings) { s.Groups, s.Lease = 2, time.Second }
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
		d.mem.SetHook(func(op vfs.Op) error {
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

// TestLevelAtStart checks which starts assume the highest level. A node that did so in a cluster with older builds would
// write entries that they execute differently.
func TestLevelAtStart(t *testing.T) {
	old := Loader{Bootstrap: true, Simulated: true} // leaves the level at 0
	for name, c := range map[string]struct {
		join   bool
		starts []Loader
		want   int
	}{
		"bootstrap":          {false, []Loader{{Bootstrap: true}}, identity.Level},
		"join":               {true, []Loader{{Bootstrap: true}}, 0},
		"join, handshake":    {true, []Loader{{Bootstrap: true, Handshake: true}}, identity.Level},
		"unattended":         {false, []Loader{{Unattended: true}}, 0},
		"restart":            {false, []Loader{old, {}}, 0},
		"restart, handshake": {false, []Loader{old, {Handshake: true}}, 0},
	} {
		d := newTestDir(t, 3)
		d.Join = c.join
		for _, l := range c.starts {
			_, err := start(d.Settings, l)
			d.must(err)
		}
		if s, err := identity.ReadDescriptor(d.mem, d.Dir); s.Level != c.want || err != nil {
			t.Errorf("%s: level %d, want %d: %v", name, s.Level, c.want, err)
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

// TestChangedMembersCannotRejoin checks that a change in any group, or having joined, rules out a rejoin. The node would
// recover its votes from a quorum of the wrong members.
func TestChangedMembersCannotRejoin(t *testing.T) {
	c, s := paxos.Config{Nodes: []wire.NodeID{1, 2, 3}}.WithDefaults(), api.Situation{Node: 1}
	changed, unchanged := memberScan{known: c.Founding()}, memberScan{known: c.Founding()}
	vote := recordOf(wire.KindLearn, 1, 1, 1, 0, changeOfMembers())
	changed.load(&vote)
	addGroup(&s, &changed, c)
	if addGroup(&s, &unchanged, c); s.CanRejoin() {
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

// store creates a store that has committed slot 5, and that fails to open with err unless that is nil.
func (d *testDir) store(err error) fakeStore {
	d.must(d.mem.MkdirAll(d.StoreDir(1)))
	d.mem.WriteFile(filepath.Join(d.StoreDir(1), "db"), []byte("state"))
	d.snapshot(snapshotter.Checkpoints(nil), 1, 5, 0)
	_, mark, readErr := snapshotter.ReadCheckpoint(nil, d.SnapDir(), 1, 1, 5)
	d.must(readErr)
	return fakeStore{mark: mark.String(), err: err}
}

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
		sm := d.store(c.open)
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
		sm := d.store(c.open)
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

// TestUUIDFromTheLog checks that only a recovery as a new cluster replaces a confirmed UUID. With an earlier cluster's,
// a directory could be merged with that cluster's directories.
func TestUUIDFromTheLog(t *testing.T) {
	const first, second = uint64(wire.FoundingMin), uint64(wire.FoundingMin + 1<<40)
	entry := func(uuid uint64, step wire.FoundingStep) wire.Batch {
		enc, blk := make([]byte, wire.BatchHeaderSize), wire.AppendFounding(nil, uuid, step)
		wire.PutBatchHeader(enc, wire.BatchBlocks, wire.CompressNone, 1, 0, len(blk), len(blk))
		return parsed(append(enc, blk...))
	}
	for step, want := range map[wire.FoundingStep]uint64{wire.FoundingClosed: first, wire.FoundingAnew: second} {
		s := sourceWith(t, entry(first, wire.FoundingClosed), entry(second, step))
		if err := s.findUUID(); err != nil || s.stored.UUID != want {
			t.Errorf("step %v: UUID %x: %v", step, s.stored.UUID, err)
		}
	}
}

// TestNewLogHasNoOldMembers checks that a recovery drops the old cluster's changes of the members. The new node would
// otherwise count the votes of the old cluster's nodes, or wait for them.
func TestNewLogHasNoOldMembers(t *testing.T) {
	d, p := newTestDir(t, 1).bootstrap(), &refounding{dirs: []*source{sourceWith(t, changeOfMembers())}}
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
		},
		false: {
			"moved":             {bMoved},
			"older copy":        {func(_, b *source) { b.stored.Count = 1 }},
			"nothing in common": {noUUIDs, aNeverMet, bNeverMet},
			"emptied":           {aNeverMet, bNoVotes},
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
