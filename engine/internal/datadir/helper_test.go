package datadir

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// twoGroups returns the bootstrapped directory of a node with two groups and two peers.
func twoGroups(t *testing.T) *testDir {
	d := newTestDir(t, 3)
	d.Groups = 2
	return d.bootstrap()
}

// inEachGroup runs test on a directory with two groups, once for each of them.
func inEachGroup(t *testing.T, name string, test func(t *testing.T, d *testDir, g wire.GroupID)) {
	for g := wire.GroupID(1); g <= 2; g++ {
		t.Run(fmt.Sprintf("%s/group %d", name, g), func(t *testing.T) { test(t, twoGroups(t), g) })
	}
}

// dirHost is a node that reads its snapshots from the directory.
type dirHost struct {
	snapshotHost
	group wire.GroupID // the group that is being loaded
	d     *testDir
}

func (h *dirHost) NewGroup(c *paxos.Config) (Snapshots, Applier, error) {
	h.group = c.Group
	return h, h, nil
}

func (h *dirHost) Latest() (*snapshot.File, error) {
	return snapshot.Latest(h.s.SnapshotFS, h.s.SnapDir(), h.s.Cluster, h.group)
}

func (h *dirHost) Machine() api.StateMachine { return h.d.machine(h.group) }
func (h *dirHost) RecoveryReason() string    { return h.d.reason }

// started is the result of a start.
type started struct {
	*Loader
	replicas []paxos.Status // one for each group
	length   wire.LSN       // of the log
	err      error
}

// start opens and loads the directory with the options in l, and closes it as a crash would.
func (d *testDir) start(l Loader) (s started) {
	s.Loader = d.loader(l)
	s.Host = &dirHost{snapshotHost: snapshotHost{testHost: testHost{s: &d.Settings}}, d: d}
	s.NewStateMachine = d.machine
	log, err := s.OpenLog()
	if err != nil {
		s.err = err
		return s
	}
	defer log.Close()
	var states []*paxos.State
	if states, s.err = s.Load(); s.err != nil {
		return s
	}
	if len(states) != d.Groups {
		d.t.Fatalf("%d of %d groups were loaded", len(states), d.Groups)
	}
	for i, state := range states {
		r := paxos.New(d.Paxos(wire.GroupID(i+1)).WithDefaults(), state)
		s.replicas = append(s.replicas, r.Status())
		r.Close()
	}
	s.length = log.Durable()
	return s
}

// expect starts the node, which must reach the given verdict.
func (d *testDir) expect(l Loader, want remedy.Verdict) started {
	d.t.Helper()
	s := d.start(l)
	if got := s.Evidence.Verdict(); got != want || s.err != nil {
		d.t.Fatalf("the verdict is %v, want %v: %v", got, want, s.err)
	}
	return s
}

// machine returns group g's store, which is empty once its files were set aside.
func (d *testDir) machine(g wire.GroupID) api.StateMachine {
	if d.hasAside(d.StoreDir(g)) {
		return fakeStore{}
	}
	return d.stores[g]
}

// addStore gives group g a store that has committed slot 5, and that fails to open with err unless that is nil.
func (d *testDir) addStore(g wire.GroupID, err error) fakeStore {
	d.must(d.mem.MkdirAll(d.StoreDir(g)))
	d.mem.WriteFile(filepath.Join(d.StoreDir(g), "db"), []byte("state"))
	d.mem.WriteFile(filepath.Join(d.StoreDir(g), "index"), []byte("state"))
	d.snapshot(snapshotter.Checkpoints(nil), g, 5, 0)
	_, mark, readErr := snapshotter.ReadCheckpoint(nil, d.SnapDir(), 1, g, 5)
	d.must(readErr)
	sm := fakeStore{mark: mark.String(), err: err}
	d.stores[g] = sm
	return sm
}

func (d *testDir) trim(g wire.GroupID, s wire.Slot) { d.append(wire.TrimRecord(7, g, 1, s)) }

func (d *testDir) mark(why string) {
	d.withLog(func(log *wal.Log) error { return log.MarkSuspect(why) })
}

func (d *testDir) loseLog() {
	d.must(wal.Rejoin(d.WAL(wal.Config{SegmentBytes: testSegmentBytes}), "its log was put aside"))
}

func (d *testDir) setLevel(level int) {
	stored, err := identity.ReadDescriptor(d.mem, d.Dir)
	d.must(err)
	d.must(identity.Stored{Descriptor: stored.Descriptor, Level: level}.Write(d.mem, d.Dir))
}

// segment returns the path of the log's first segment.
func (d *testDir) segment() string {
	report, err := wal.InspectFS(d.mem, d.WALDir(), nil)
	d.must(err)
	return report.Segments[0].File
}

// damage overwrites a snapshot or a checkpoint.
func (d *testDir) damage(path string) { d.must(os.WriteFile(path, []byte("damaged"), 0o600)) }

// raiseVersion makes a snapshot or a checkpoint look as if a later build had written it.
func (d *testDir) raiseVersion(path string) {
	p, err := os.ReadFile(path)
	d.must(err)
	p[8]++
	binary.LittleEndian.PutUint32(p[60:], crc32.Checksum(p[:60], wire.Castagnoli))
	d.must(os.WriteFile(path, p, 0o600))
}

// hasAside reports whether any file in dir was set aside.
func (d *testDir) hasAside(dir string) bool {
	names, _ := d.mem.List(dir)
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, asideSuffix) })
}

// fail makes one kind of operation on a file of the log or a store return err.
func (d *testDir) fail(kind, path string, err error) {
	d.mem.SetHook(func(op memfs.Op) error {
		if op.Kind == kind && op.Name == path {
			return err
		}
		return nil
	})
}

// failOpen is like fail, for opening a file among the snapshots.
func (d *testDir) failOpen(path string, err error) {
	d.SnapshotFS = unopenableFS{snapshot.OS(), path, err}
}

type unopenableFS struct {
	snapshot.FS
	path string
	err  error
}

func (f unopenableFS) Open(path string) (snapshot.FileHandle, error) {
	if path == f.path {
		return nil, f.err
	}
	return f.FS.Open(path)
}

// holdLog locks the log, as a running node does.
func (d *testDir) holdLog() {
	lock, err := wal.Hold(d.mem, d.WALDir())
	d.must(err)
	d.t.Cleanup(func() { _ = lock.Close() })
}

// bootedFS is a Machine.
type bootedFS struct {
	*memfs.FS
	boot string
}

func (f bootedFS) BootID() string { return f.boot + "\n" }

func (d *testDir) boot(id string) { d.FS = bootedFS{d.mem, id} }

var relaxedFsync = Loader{Tuning: wal.Config{Policy: wal.Policy{Mode: wal.Never}}}

const testSegmentBytes = 64 << 10
