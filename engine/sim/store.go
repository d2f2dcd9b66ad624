package sim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// machine is a simulated node's state in memory.
type machine interface {
	numbering.Machine
	engine.StateMachine
	engine.Hasher
	engine.Foreseer
	engine.Migrator
	engine.ConcurrentQuerier
	upkeep.Machine
}

// store is an engine.DiskStateMachine on the simulated disk. Its one file holds a mark, a newline and a snapshot, and is
// replaced by each commit. A crash loses everything since then, and a power loss may also undo an unsynced commit.
type store struct {
	machine
	fs   *diskFS
	g    wire.GroupID
	path string

	// A lazy store writes each commit only during the next call, like one that commits in the background.
	lazy             bool
	pending          []byte // the file for the mark begun, or nil if it has been written
	begun, committed string
}

// onDisk reports whether the node's state machine stores its own state. In some schedules, most nodes do.
func (p *proc) onDisk() bool {
	seed := p.w.o.Seed
	return seed%5 == 4 && (seed/5+uint64(p.id))%4 != 0
}

func (d *disk) storeDir(g wire.GroupID) string { return fmt.Sprintf("%s/state/%d", d.root, g) }

const storeFile = "store"

// wrecked stands for the state in a file whose Restore was interrupted.
const wrecked = "wrecked"

func readStore(fsys vfs.FS, path string) (mark, state string, err error) {
	p, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	mark, state, _ = strings.Cut(string(p), "\n")
	return mark, state, err
}

func (s *store) Open(dir string) (string, error) {
	s.path = filepath.Join(dir, storeFile)
	mark, state, err := readStore(s.fs, s.path)
	if mark == "" || err != nil {
		return "", err
	}
	if s.committed = mark; state == wrecked {
		s.fs.d.w.counts["starts after an interrupted restore"]++
		return mark, nil // the state is empty, so the oracle notices if the engine trusts this mark
	}
	s.fs.d.w.counts["starts from a store"]++
	return mark, s.machine.Restore(strings.NewReader(state))
}

// Apply sometimes needs a file descriptor after it has changed the state, and fails if there is none.
func (s *store) Apply(slot wire.Slot, b wire.Batch, out *engine.Replies) {
	if s.machine.Apply(slot, b, out); slot%4 == 0 && !s.fs.dead {
		out.Fail(s.fs.descriptor("open", s.path))
	}
}

func (s *store) Commit(mark string) (string, error) {
	if err := s.finish(); err != nil || mark == s.begun {
		return s.committed, err
	}
	s.crashSoon(40, 20)
	file := bytes.NewBufferString(mark + "\n")
	view, _ := s.Snapshot() // neither this nor writing to memory can fail
	_, _ = view.WriteTo(file)
	view.Release()
	if s.begun, s.pending = mark, file.Bytes(); s.lazy {
		return s.committed, nil
	}
	return mark, s.finish()
}

// crashSoon makes the process crash in one of its next ops file operations, once in n calls. Random faults would rarely
// hit a commit or a restore.
func (s *store) crashSoon(n, ops int) {
	if d := s.fs.d; !d.w.nemesis.over && !s.fs.calm && !d.copied && d.w.chance(n) {
		d.armed = 1 + d.w.rng.IntN(ops)
		d.mem.CrashAt(d.armed)
	}
}

// finish makes the pending commit durable, and tells the oracle.
func (s *store) finish() error {
	if s.pending == nil {
		return nil
	}
	if err := s.replace(s.pending); err != nil {
		return err
	}
	s.pending, s.committed = nil, s.begun
	if d := s.fs.d; !d.copied {
		k := &d.known[s.g-1]
		k.snap = max(k.snap, snapshotter.ParseMark(s.committed).Slot)
		d.w.counts["commits of stores"]++
	}
	return nil
}

func (s *store) replace(content []byte) error {
	_ = s.fs.Remove(s.path + ".tmp") // it exists only after a crash
	f, err := s.fs.Create(s.path + ".tmp")
	if err == nil {
		err = cmp.Or(f.Writev([][]byte{content}, 0), f.Sync(), f.Close())
	}
	if err == nil {
		err = s.fs.Rename(s.path+".tmp", s.path)
	}
	if err == nil {
		err = s.fs.SyncDir(filepath.Dir(s.path))
	}
	return err
}

// Restore destroys the stored state but keeps the old mark, which is the worst that the contract allows.
func (s *store) Restore(src io.Reader) error {
	s.pending, s.begun = nil, ""
	s.fs.d.w.counts["stores restored"]++
	s.crashSoon(6, 6)
	defer s.crashSoon(2, 8) // before the commit that follows
	return cmp.Or(s.replace([]byte(s.committed+"\n"+wrecked)), s.machine.Restore(src))
}

func (s *store) Close() error { return nil }

// wipeStores deletes the stores of a stopped node, but not its log.
func (p *proc) wipeStores() {
	for _, o := range p.w.oracles {
		if dir := p.disk.storeDir(o.g); p.disk.mem.Remove(filepath.Join(dir, storeFile)) == nil {
			_ = p.disk.mem.Remove(filepath.Join(dir, storeFile+".tmp")) // it usually does not exist
			must(p.disk.mem.SyncDir(dir))
		}
	}
}

// storeIn returns the slot that group g's store in a disk image can be started from, or 0 if there is none.
func (d *disk) storeIn(image *memfs.FS, g wire.GroupID) wire.Slot {
	mark, state, _ := readStore(image, filepath.Join(d.storeDir(g), storeFile))
	if mark == "" || state == wrecked {
		return 0
	}
	m := snapshotter.ParseMark(mark)
	files := snapFS{&diskFS{FS: image, d: d, calm: true}}
	if _, own, _ := snapshotter.ReadCheckpoint(files, d.snap, d.id, g, m.Slot); own != m {
		return 0
	}
	return m.Slot
}
