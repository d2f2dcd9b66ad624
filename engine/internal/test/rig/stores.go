package rig

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// TimeTeller is a state machine whose commands return the replicated time.
type TimeTeller struct {
	fake.Null
	now time.Time
}

func (c *TimeTeller) SetTime(now time.Time) { c.now = now }

func (c *TimeTeller) Apply(_ wire.Slot, b wire.Batch, out *engine.Replies) {
	for range b.All() {
		out.Append(strconv.AppendInt(nil, c.now.UnixNano(), 10))
	}
}

// DiskTally is a tally that stores its state in one file. executed counts its commands.
type DiskTally struct {
	*fake.Tally
	Fs       vfs.FS
	Path     string
	executed *aligned.Int64
}

func NewDiskTally(g wire.GroupID) engine.DiskStateMachine {
	return &DiskTally{Tally: fake.NewTally(g).(*fake.Tally), Fs: vfs.OS(), executed: new(aligned.Int64)}
}

func (m *DiskTally) Open(dir string) (string, error) {
	m.Path = filepath.Join(dir, "tally")
	p, err := vfs.ReadFile(m.Fs, m.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	mark, state, _ := strings.Cut(string(p), "\n")
	return mark, errors.Join(err, m.Restore(strings.NewReader(state)))
}

func (m *DiskTally) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	m.executed.Add(int64(b.Commands()))
	m.Tally.Apply(s, b, out)
}

func (m *DiskTally) Commit(mark string) (string, error) {
	p := bytes.NewBufferString(mark + "\n")
	_, _ = (&fake.TallyView{Counts: m.Counts, Hash: m.Hash}).WriteTo(p)
	_ = m.Fs.Remove(m.Path + ".tmp") // it exists only after a crash
	f, err := m.Fs.Create(m.Path + ".tmp")
	if err == nil {
		err = errors.Join(f.Writev([][]byte{p.Bytes()}, 0), f.Sync(), f.Close())
	}
	if err == nil {
		err = errors.Join(m.Fs.Rename(m.Path+".tmp", m.Path), m.Fs.SyncDir(filepath.Dir(m.Path)))
	}
	return mark, err
}

func (m *DiskTally) Close() error { return nil }

// OnDisk makes a node keep its tally on the file system of its log, and count its commands in executed.
func OnDisk(executed *aligned.Int64) func(*engine.Config) {
	return func(c *engine.Config) {
		inMemory := c.NewStateMachine
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			return &DiskTally{Tally: inMemory(g).(*fake.Tally), Fs: Settings(c).Directory().DirFS(), executed: executed}
		}
	}
}

// ForBothStores runs a test with a state in memory and with one on disk.
func ForBothStores(t *testing.T, test func(t *testing.T, store func(*engine.Config))) {
	t.Run("memory", func(t *testing.T) { test(t, func(*engine.Config) {}) })
	t.Run("disk", func(t *testing.T) { test(t, OnDisk(new(aligned.Int64))) })
}

// WithBothStores is like forBothStores, in virtual time.
func WithBothStores(t *testing.T, test func(t *testing.T, store func(*engine.Config))) {
	ForBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		synctest.Test(t, func(t *testing.T) { test(t, store) })
	})
}

// StoreFiles is what a DiskStateMachine has beyond a StateMachine.
type StoreFiles interface {
	Open(dir string) (string, error)
	Commit(mark string) (string, error)
	Close() error
}

// SmallSnapshots lowers the size limits, so that a few hundred commands trigger snapshots, trimming and segment
// recycling.
func SmallSnapshots(c *engine.Config) {
	c.SnapshotBytes, c.RetainBytes, c.SegmentBytes = 32<<10, 32<<10, 64<<10
}

// SlowDisk is a disk whose syncs take virtual time: a millisecond for Datasync, and extra nanoseconds for every sync.
type SlowDisk struct {
	vfs.FS
	Extra *aligned.Int64
}

func NewSlowDisk() SlowDisk { return SlowDisk{memfs.New(), new(aligned.Int64)} }

type slowFile struct {
	vfs.File
	extra *aligned.Int64
}

func (d SlowDisk) SyncDir(name string) error {
	time.Sleep(time.Duration(d.Extra.Load()))
	return d.FS.SyncDir(name)
}

func (f slowFile) Sync() error {
	time.Sleep(time.Duration(f.extra.Load()))
	return f.File.Sync()
}

func (d SlowDisk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return slowFile{f, d.Extra}, err
}

func (d SlowDisk) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	return slowFile{f, d.Extra}, err
}

func (f slowFile) Datasync() error {
	time.Sleep(time.Millisecond + time.Duration(f.extra.Load()))
	return f.File.Datasync()
}

func OpenSimple(dir string, log io.Writer, sm engine.StateMachine) (*engine.Node, error) {
	return engine.Open(engine.Config{
		Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: "127.0.0.1:0"}, Dir: dir, Unattended: true, Bootstrap: true,
		SegmentBytes: 1 << 20, Logger: slog.New(slog.NewTextHandler(log, nil)),
		NewStateMachine: func(wire.GroupID) engine.StateMachine { return sm },
	})
}
