// Package memfs is a file system in memory, for the simulator and for tests. It distinguishes synced from unsynced data,
// and can crash at any operation.
package memfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sort"
	"sync"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// FS is an in-memory file system that models what a disk keeps after a crash. It holds two images. Reads and writes
// use the live image, and only syncs update the durable image. Unsynced changes are kept in order in a journal, and
// PowerLoss decides which of them reached the disk.
//
//	Writev, Preallocate      made durable by Sync or Datasync on the file
//	Create, Rename, Remove   made durable by SyncDir on the directory
//
// The model is as harsh as POSIX allows. Syncing a new file does not make its name durable, and syncing a directory
// does not make file contents durable. A failed Datasync drops the file's journal entries: reads still see the data,
// but no later sync makes it durable. Linux treats pages whose write-back failed in the same way.
//
// FS is safe for concurrent use, and is deterministic if it is used from one goroutine.
type FS struct {
	mu      sync.Mutex
	epoch   int // incremented by Reboot and PowerLoss to invalidate open handles
	live    map[string]*inode
	durable map[string]*inode
	dirs    map[string]bool
	journal []change
	locks   map[string]bool
	ops     int
	crashAt int // the number of the first operation that fails with ErrCrashed, or 0
	hook    func(Op) error
	history bool     // set by KeepHistory
	spare   [][]byte // buffers from completed journal entries, kept for reuse
}

// spareMax is the maximum number of buffers in FS.spare.
const spareMax = 16

// inode holds a file's content. The live and the durable directory entries point to the same inode.
type inode struct {
	live    []byte
	durable []byte

	// Contents are copy-on-write, because fault enumeration tests clone a file system thousands of times. Invariant: a
	// slice that is marked as shared is never modified.
	liveShared, durableShared bool

	before map[int64][]byte // each sector's previous durable content; nil without KeepHistory
	bad    map[int64]bool   // sectors that cannot be read
}

// write changes the live image.
func (n *inode) write(data []byte, off int64) {
	if n.liveShared {
		n.live, n.liveShared = append([]byte(nil), n.live...), false
	}
	n.live = writeAt(n.live, data, off)
	for s := (off + vfs.SectorSize - 1) / vfs.SectorSize; (s+1)*vfs.SectorSize <= off+int64(len(data)); s++ {
		delete(n.bad, s) // a real disk remaps a bad sector when it is fully overwritten
	}
}

// persist changes the durable image.
func (n *inode) persist(data []byte, off int64) {
	if n.durableShared {
		n.durable, n.durableShared = append([]byte(nil), n.durable...), false
	}
	n.remember(data, off)
	n.durable = writeAt(n.durable, data, off)
}

// change is a journal entry. It changes a file's content if node is set, and a directory entry otherwise.
type change struct {
	node *inode
	off  int64
	data []byte // the bytes written at off, or nil for a preallocation of size bytes
	size int64

	shared bool // a clone of the file system also references data

	dir    string
	name   string // the entry to point at target, or to remove if target is nil
	target *inode
	gone   string // for a rename, the old name, which is removed atomically
}

// Op describes an operation to the hook.
type Op struct {
	Kind string // the method's name in lower case, such as "create" or "writev"
	Name string
	Off  int64
	Len  int64
}

// ErrCrashed is returned by operations at and after the crash point set by CrashAt, and by handles from before a crash.
var ErrCrashed = errors.New("vfs: crashed")

// A hook returns ErrLie to make an operation report success without doing its job. The data of such a Writev can be
// read back but never becomes durable. Such a sync does nothing, although a later sync can still make the data durable.
var ErrLie = errors.New("vfs: operation acknowledged but not performed")

// A hook returns a *PartialError to make Writev or Preallocate process only the first Bytes bytes and then fail with
// Err.
type PartialError struct {
	Bytes int64
	Err   error
}

func (e *PartialError) Error() string { return fmt.Sprintf("%v after %d bytes", e.Err, e.Bytes) }

// Unwrap returns the cause.
func (e *PartialError) Unwrap() error { return e.Err }

// New returns an empty file system.
func New() *FS {
	return &FS{live: map[string]*inode{}, durable: map[string]*inode{}, dirs: map[string]bool{},
		locks: map[string]bool{}}
}

// SetHook installs fn to be called before every operation. If fn returns an error, the operation fails with that error
// and has no effect (but see ErrLie and PartialError). The hook also sees the read-only operations "list", "open",
// "openread", "readat" and "lock", which Ops does not count. A nil fn removes the hook.
func (m *FS) SetHook(fn func(Op) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = fn
}

// CrashAt makes the nth operation from now, and all later ones, fail with ErrCrashed. Counting starts at 1 and includes
// only operations that modify or sync something. If n is 0, no operation fails.
func (m *FS) CrashAt(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ops, m.crashAt = 0, n
}

// Ops returns the number of modifying or syncing operations since the last CrashAt, Reboot or PowerLoss.
func (m *FS) Ops() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ops
}

// step counts an operation, and returns an error if the crash point or the hook fails it. The hook runs with mu held,
// so it must not call methods of m.
func (m *FS) step(op Op) error {
	m.ops++
	if m.crashAt > 0 && m.ops >= m.crashAt {
		return fmt.Errorf("%s %s: %w", op.Kind, op.Name, ErrCrashed)
	}
	return m.callHook(op)
}

// callHook passes op to the hook, if there is one, without counting it. The caller must hold mu.
func (m *FS) callHook(op Op) error {
	if m.hook == nil {
		return nil
	}
	if err := m.hook(op); err != nil {
		return &fs.PathError{Op: op.Kind, Path: op.Name, Err: err} // name the file, as real system errors do
	}
	return nil
}

func (m *FS) MkdirAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.step(Op{Kind: "mkdirall", Name: dir}); err != nil {
		return err
	}
	m.dirs[filepath.Clean(dir)] = true
	return nil
}

func (m *FS) List(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir = filepath.Clean(dir)
	if err := m.callHook(Op{Kind: "list", Name: dir}); err != nil {
		return nil, err
	}
	if !m.dirs[dir] {
		return nil, &fs.PathError{Op: "open", Path: dir, Err: fs.ErrNotExist}
	}
	var names []string
	for name := range m.live {
		if filepath.Dir(name) == dir {
			names = append(names, filepath.Base(name))
		}
	}
	sort.Strings(names)
	return names, nil
}

func (m *FS) Create(name string) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if err := m.step(Op{Kind: "create", Name: name}); err != nil {
		return nil, err
	}
	if m.live[name] != nil {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	if !m.dirs[filepath.Dir(name)] {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrNotExist}
	}
	n := m.newInode()
	m.live[name] = n
	m.journal = append(m.journal, change{dir: filepath.Dir(name), name: name, target: n})
	return &memFile{m: m, node: n, name: name, epoch: m.epoch}, nil
}

func (m *FS) newInode() *inode {
	n := &inode{}
	if m.history {
		n.before = map[int64][]byte{}
	}
	return n
}

func (m *FS) Open(name string) (vfs.File, error) { return m.open("open", name, false) }

func (m *FS) OpenRead(name string) (vfs.File, error) { return m.open("openread", name, true) }

func (m *FS) open(kind, name string, readOnly bool) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if err := m.callHook(Op{Kind: kind, Name: name}); err != nil {
		return nil, err
	}
	n := m.live[name]
	if n == nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return &memFile{m: m, node: n, name: name, epoch: m.epoch, readOnly: readOnly}, nil
}

func (m *FS) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	from, to = filepath.Clean(from), filepath.Clean(to)
	if err := m.step(Op{Kind: "rename", Name: from}); err != nil {
		return err
	}
	n := m.live[from]
	if n == nil {
		return &fs.PathError{Op: "rename", Path: from, Err: fs.ErrNotExist}
	}
	if filepath.Dir(from) != filepath.Dir(to) {
		return fmt.Errorf("rename %s to %s: across directories", from, to)
	}
	delete(m.live, from)
	m.live[to] = n
	m.journal = append(m.journal, change{dir: filepath.Dir(to), name: to, target: n, gone: from})
	return nil
}

func (m *FS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if err := m.step(Op{Kind: "remove", Name: name}); err != nil {
		return err
	}
	if m.live[name] == nil {
		return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrNotExist}
	}
	delete(m.live, name)
	m.journal = append(m.journal, change{dir: filepath.Dir(name), name: name})
	return nil
}

func (m *FS) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir = filepath.Clean(dir)
	if err := m.step(Op{Kind: "syncdir", Name: dir}); errors.Is(err, ErrLie) {
		return nil
	} else if err != nil {
		return err
	}
	m.persist(func(c *change) bool { return c.node == nil && c.dir == dir }, true)
	return nil
}

// persist removes the matching journal entries. If keep is set, it first applies them to the durable image.
func (m *FS) persist(match func(*change) bool, keep bool) {
	rest := m.journal[:0]
	for i := range m.journal {
		c := &m.journal[i]
		if !match(c) {
			rest = append(rest, *c)
			continue
		}
		if keep {
			c.apply(m.durable)
		}
		if c.data != nil && !c.shared && len(m.spare) < spareMax {
			m.spare = append(m.spare, c.data[:0])
		}
	}
	clear(m.journal[len(rest):])
	m.journal = rest
}

// apply applies the change to the durable image.
func (c *change) apply(names map[string]*inode) {
	switch {
	case c.node != nil && c.data == nil:
		c.node.durable, c.node.durableShared = make([]byte, c.size), false
	case c.node != nil:
		c.node.persist(c.data, c.off)
	default:
		if c.gone != "" {
			delete(names, c.gone)
		}
		if c.target == nil {
			delete(names, c.name)
		} else {
			names[c.name] = c.target
		}
	}
}

// writeAt writes data into p at off, growing it with zeros as needed.
func writeAt(p, data []byte, off int64) []byte {
	if need := off + int64(len(data)); int64(len(p)) < need {
		p = append(p, make([]byte, need-int64(len(p)))...)
	}
	copy(p[off:], data)
	return p
}

type memLock struct {
	m     *FS
	name  string
	epoch int
}

func (m *FS) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if err := m.callHook(Op{Kind: "lock", Name: name}); err != nil {
		return nil, err
	}
	if m.locks[name] {
		return nil, &vfs.LockedError{Name: name}
	}
	m.locks[name] = true
	return &memLock{m, name, m.epoch}, nil
}

func (l *memLock) Close() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	if l.epoch == l.m.epoch {
		delete(l.m.locks, l.name)
	}
	return nil
}

type memFile struct {
	m        *FS
	node     *inode
	name     string
	epoch    int
	readOnly bool
	closed   bool
}

// begin checks that the handle is valid and writable, and then calls step. The caller must hold f.m.mu.
func (f *memFile) begin(op Op) error {
	if f.closed {
		return &fs.PathError{Op: op.Kind, Path: f.name, Err: fs.ErrClosed}
	}
	if f.epoch != f.m.epoch {
		return fmt.Errorf("%s %s: %w", op.Kind, f.name, ErrCrashed)
	}
	if f.readOnly {
		return &fs.PathError{Op: op.Kind, Path: f.name, Err: fs.ErrPermission}
	}
	op.Name = f.name
	return f.m.step(op)
}

func (f *memFile) Writev(bufs [][]byte, off int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	total := 0
	for _, b := range bufs {
		total += len(b)
	}
	err := f.begin(Op{Kind: "writev", Off: off, Len: int64(total)})
	lie := errors.Is(err, ErrLie)
	total, err = partialResult(total, err)
	data := f.m.alloc(total)
	for _, b := range bufs {
		data = append(data, b[:min(len(b), total-len(data))]...)
	}
	if len(data) == 0 {
		return err
	}
	f.node.write(data, off)
	if !lie {
		f.m.journal = append(f.m.journal, change{node: f.node, off: off, data: data})
	}
	return err
}

// alloc returns an empty buffer with a capacity of at least n bytes.
func (m *FS) alloc(n int) []byte {
	if k := len(m.spare); k > 0 {
		p := m.spare[k-1]
		m.spare = m.spare[:k-1]
		if cap(p) >= n {
			return p
		}
	}
	return make([]byte, 0, max(n, 8<<10))
}

// partialResult interprets the hook's result err for an operation on total bytes. It returns the number of bytes to
// process and the error to report.
func partialResult(total int, err error) (int, error) {
	if err == nil {
		return total, nil
	}
	var part *PartialError
	switch {
	case errors.Is(err, ErrLie):
		return total, nil
	case errors.As(err, &part):
		return min(total, int(part.Bytes)), err
	}
	return 0, err
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return 0, fs.ErrClosed
	}
	if err := f.m.callHook(Op{Kind: "readat", Name: f.name, Off: off, Len: int64(len(p))}); err != nil {
		return 0, err
	}
	if off >= int64(len(f.node.live)) {
		return 0, io.EOF
	}
	if n, err := f.node.unreadable(off, len(p)); err != nil {
		return copy(p[:n], f.node.live[off:]), &fs.PathError{Op: "read", Path: f.name, Err: err}
	}
	n := copy(p, f.node.live[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) ReadStored(p []byte, off int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if off+int64(len(p)) > int64(len(f.node.durable)) {
		return io.EOF
	}
	copy(p, f.node.durable[off:])
	return nil
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return int64(len(f.node.live)), nil
}

func (f *memFile) Preallocate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	n, err := partialResult(int(size), f.begin(Op{Kind: "preallocate", Len: size}))
	if n > 0 {
		f.node.live, f.node.liveShared, f.node.bad = make([]byte, n), false, nil
		f.m.journal = append(f.m.journal, change{node: f.node, size: int64(n)})
	}
	return err
}

func (f *memFile) Sync() error     { return f.sync("sync") }
func (f *memFile) Datasync() error { return f.sync("datasync") }

func (f *memFile) sync(kind string) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	err := f.begin(Op{Kind: kind})
	switch {
	case errors.Is(err, ErrCrashed):
		return err
	case errors.Is(err, ErrLie):
		return nil
	}
	f.m.persist(func(c *change) bool { return c.node == f.node }, err == nil)
	return err
}

func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.closed = true
	return nil
}
