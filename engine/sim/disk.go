package sim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// disk is a node's simulated disk, which outlives the node's processes. The underlying memfs.FS calls hook to inject
// faults, and decides what survives a power loss. The engine accesses the disk through diskFS, which observes writes
// and syncs so that the oracle need not trust the engine's view of what is durable.
type disk struct {
	w   *world
	id  wire.NodeID
	mem *memfs.FS

	root, wal, snap string // directory paths

	armed      int    // the process crashes at its nth file operation, or never if this is 0
	failSyncs  int    // number of upcoming log syncs that fail
	fullFor    int    // number of upcoming log writes and preallocations that fail with ENOSPC or EDQUOT
	filesFor   int    // number of upcoming opens, of log or snapshot files, that fail with EMFILE
	interrupts int    // number of upcoming preallocations that fail with EINTR
	failSnaps  int    // number of upcoming snapshot writes and syncs that fail; the node survives these
	denied     string // opening a file with this prefix fails with EACCES, unless it is empty
	injected   bool   // a fatal error was injected into the current process
	held       bool   // a transient error was injected; it may make startup fail, but a running node must survive it

	dirty map[string]bool       // files with unsynced content
	named map[string]snapshotID // snapshots whose rename to the final name is not synced yet
	known []durable             // indexed by group ID - 1

	seen         []sighting // indexed by node ID
	unsynced     bool       // the node may have acted on log records that are not synced
	spansSectors bool       // the last write of log records has reached into a second sector

	copied bool // the disk is a copy of another node's disk (see startDuplicate)
	isCopy bool // the file system shows that the directory was copied (see restoreCopy)
	moved  bool // the operator has made it as a copy of the stopped node's directory
	boots  int  // how often the machine has lost power
}

type snapshotID struct {
	group wire.GroupID
	slot  wire.Slot
}

// durable describes the data of one Paxos group that has been synced to a node's disk.
type durable struct {
	promise wire.Ballot // highest ballot promised for all slots, either explicitly or by a vote
	// highest ballot promised for an individual slot, either explicitly or by a vote
	single         map[wire.Slot]wire.Ballot
	votes          map[wire.Slot][]durableVote // votes and learned values, in write order
	snap           wire.Slot                   // slot of the newest snapshot
	trim           wire.Slot                   // highest slot up to which the log was trimmed
	incarnationMap incarnationMap
}

type durableVote struct {
	ballot  wire.Ballot
	hash    uint64
	learned bool
}

// promised returns the promise that applies to slot s.
func (d *durable) promised(s wire.Slot) wire.Ballot { return max(d.promise, d.single[s]) }

// highest returns the highest promise for any slot.
func (d *durable) highest() wire.Ballot {
	b := d.promise
	for _, s := range d.single {
		b = max(b, s)
	}
	return b
}

// last returns the highest slot that the disk holds anything of.
func (d *durable) last() wire.Slot {
	last := max(d.snap, d.trim)
	for s := range d.votes {
		last = max(last, s)
	}
	return last
}

func (d *durable) has(s wire.Slot, b wire.Ballot) bool {
	return slices.ContainsFunc(d.votes[s], func(v durableVote) bool { return v.ballot == b })
}

// voted reports whether the disk holds a vote for the given value at ballot b in slot s.
func (d *durable) voted(s wire.Slot, b wire.Ballot, hash uint64) bool {
	return slices.ContainsFunc(d.votes[s], func(v durableVote) bool { return v.ballot == b && v.hash == hash })
}

func newDisk(w *world, id wire.NodeID) *disk {
	root := fmt.Sprintf("/node-%d", id)
	return &disk{
		w: w, id: id, mem: memfs.New(), root: root, wal: root + "/wal", snap: root + "/snap",
		dirty: map[string]bool{}, named: map[string]snapshotID{}, known: w.newDurable(),
		seen: make([]sighting, wire.NodesMax),
	}
}

func (w *world) newDurable() (known []durable) {
	for range w.k.Groups {
		known = append(known, durable{votes: map[wire.Slot][]durableVote{}, single: map[wire.Slot]wire.Ballot{}})
	}
	return known
}

// forgetLog drops what is known of the log, so that the next start may find any part of it missing.
func (d *disk) forgetLog() {
	d.known = d.w.newDurable()
	for i, o := range d.w.oracles {
		d.known[i].snap = max(o.snapshotIn(d.mem, d), d.storeIn(d.mem, o.g))
	}
}

// in reports whether a file lies under directory dir. The file's path must be clean (see filepath.Clean).
func in(name, dir string) bool {
	return len(name) > len(dir) && name[len(dir)] == '/' && name[:len(dir)] == dir
}

var (
	errSync = errors.New("input/output error (injected)")
	errFull = fmt.Errorf("%w (injected)", syscall.ENOSPC)

	errQuota  = fmt.Errorf("%w (injected)", syscall.EDQUOT)
	errFiles  = fmt.Errorf("%w (injected)", syscall.EMFILE)
	errBroken = &memfs.PartialError{Bytes: 5000, Err: fmt.Errorf("%w (injected)", syscall.EINTR)}
)

// clearFaults cancels all disk faults that are armed but have not fired yet.
func (d *disk) clearFaults() {
	d.armed, d.failSyncs, d.fullFor, d.filesFor, d.interrupts, d.failSnaps = 0, 0, 0, 0, 0, 0
}

// hook injects errors into file operations. memfs.FS calls it for each operation.
func (d *disk) hook(op memfs.Op) error {
	if d.failSnaps+d.failSyncs+d.fullFor+d.interrupts == 0 {
		return nil
	}
	inLog, inSnaps := in(op.Name, d.wal), in(op.Name, d.snap)
	is := func(kinds ...string) bool { return slices.Contains(kinds, op.Kind) }
	switch {
	case inSnaps && d.failSnaps > 0 && is("create", "writev", "sync"):
		d.failSnaps--
		d.w.injected("failed writes of snapshots")
		return errFull
	case inLog && d.failSyncs > 0 && is("datasync"):
		d.failSyncs--
		d.w.injected("failed syncs")
		d.injected = true
		return errSync
	case inLog && d.fullFor > 0 && is("preallocate", "writev"):
		d.fullFor--
		d.w.injected("full disks")
		d.held = true
		if d.fullFor%2 == 1 {
			return errQuota
		}
		return errFull
	case d.interrupts > 0 && is("preallocate"):
		d.interrupts--
		d.w.injected("interrupted preallocations")
		d.held = true
		return errBroken
	}
	return nil
}

// witnessed summarizes a log record that diskFS saw being written.
type witnessed struct {
	group  wire.GroupID
	kind   wire.Kind
	ballot wire.Ballot
	slot   wire.Slot
	chosen wire.Slot // the record claims that all slots up to this one are chosen
	single bool      // whether the ballot applies to this slot only
	any    bool      // whether the record is a vote at a fast ballot
	change []byte    // the value, if it is a membership change
	jump   wire.Slot // the value's target, if it is a jump
	hash   uint64
	tag    uint64 // identifies the value in Fast Paxos, or 0 if the value has no tag

	incarnations []byte // the record's encoded list of node incarnation numbers
}

// diskFS is the file system through which one process accesses its disk. Package wal uses it directly, and package
// snapshot uses it through snapFS.
type diskFS struct {
	*memfs.FS
	d    *disk
	dead bool // the process has exited, so all further operations fail
	calm bool // disables injected EMFILE errors, for when the simulator itself reads the disk
}

// BootID implements datadir.Machine.
func (f *diskFS) BootID() string { return fmt.Sprint(f.d.boots) }

func (f *diskFS) check() error {
	if f.dead {
		return memfs.ErrCrashed
	}
	return nil
}

// descriptor returns an error if the process has exited or if an injected EMFILE is pending. Operations that need a
// file descriptor call it first.
func (f *diskFS) descriptor(op, name string) error {
	if err := f.check(); err != nil {
		return err
	}
	if f.d.denied != "" && !f.calm && strings.HasPrefix(name, f.d.denied) {
		return &iofs.PathError{Op: op, Path: name, Err: syscall.EACCES}
	}
	if d := f.d; d.filesFor > 0 && !f.calm {
		d.filesFor--
		d.w.injected("missing file descriptors")
		d.held = true
		return &iofs.PathError{Op: op, Path: name, Err: errFiles}
	}
	return nil
}

func (f *diskFS) MkdirAll(dir string) error {
	if err := f.check(); err != nil {
		return err
	}
	return f.FS.MkdirAll(dir)
}

func (f *diskFS) Create(name string) (vfs.File, error) {
	return f.wrap("create", name, f.FS.Create)
}

func (f *diskFS) Open(name string) (vfs.File, error) {
	return f.wrap("open", name, f.FS.Open)
}

func (f *diskFS) OpenRead(name string) (vfs.File, error) {
	if err := f.descriptor("open", name); err != nil {
		return nil, err
	}
	return f.FS.OpenRead(name)
}

func (f *diskFS) List(dir string) ([]string, error) {
	if err := f.descriptor("open", dir); err != nil {
		return nil, err
	}
	return f.FS.List(dir)
}

func (f *diskFS) wrap(op, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	if err := f.descriptor(op, name); err != nil {
		return nil, err
	}
	file, err := open(name)
	if err != nil {
		return nil, err
	}
	return &diskFile{File: file, fs: f, name: filepath.Clean(name)}, nil
}

func (f *diskFS) Rename(from, to string) error {
	if err := f.check(); err != nil {
		return err
	}
	if err := f.FS.Rename(from, to); err != nil {
		return err
	}
	if from == f.d.wal+"/identity" && !f.d.copied {
		f.d.w.proc(f.d.id).noteLogSetAside()
	}
	if strings.HasPrefix(filepath.Base(to), "seg-") {
		f.d.w.counts["segments rotated"]++
	}
	if g, s, ok := snapshot.ParseName(filepath.Base(to)); ok && !f.d.copied {
		if f.d.dirty[filepath.Clean(from)] {
			f.d.w.fail("S3", f.d.id, s, "a snapshot was renamed before its content was synced")
		}
		f.d.named[filepath.Clean(to)] = snapshotID{g, s}
		if filepath.Ext(from) == ".part" {
			f.d.w.oracles[g-1].installing(f.d.id, s)
		} else {
			f.d.w.counts["snapshots written"]++
		}
	}
	return nil
}

func (f *diskFS) Remove(name string) error {
	if err := f.check(); err != nil {
		return err
	}
	delete(f.d.dirty, filepath.Clean(name))
	return f.FS.Remove(name)
}

func (f *diskFS) SyncDir(dir string) error {
	if err := f.descriptor("open", dir); err != nil {
		return err
	}
	if err := f.FS.SyncDir(dir); err != nil {
		return err
	}
	if filepath.Clean(dir) == f.d.snap {
		for name, s := range f.d.named {
			k := &f.d.known[s.group-1]
			k.snap = max(k.snap, s.slot)
			delete(f.d.named, name)
		}
	}
	return nil
}

func (f *diskFS) Lock(name string) (io.Closer, error) {
	if err := f.descriptor("open", name); err != nil {
		return nil, err
	}
	return f.FS.Lock(name)
}

// diskFile wraps a file to observe which records are written and synced.
type diskFile struct {
	vfs.File
	fs      *diskFS
	name    string
	pending []witnessed
}

func (f *diskFile) Writev(bufs [][]byte, off int64) error {
	if err := f.fs.check(); err != nil {
		return err
	}
	if err := f.File.Writev(bufs, off); err != nil {
		return err
	}
	f.fs.d.dirty[f.name] = true
	end := off
	for _, p := range bufs {
		end += int64(len(p))
		if r, ok := witness(p); ok {
			f.fs.d.spansSectors = (end-1)/vfs.SectorSize > off/vfs.SectorSize
			f.pending = append(f.pending, r)
		}
	}
	if f.fs.d.w.relaxed() && !headerFollows(bufs) {
		// With the fsync policies "interval" and "never", a record counts as durable as soon as it is written. A reboot
		// that drops it counts as a loss of data.
		f.fs.d.unsynced = f.fs.d.unsynced || len(f.pending) > 0 && !f.fs.d.copied
		f.fs.d.durable(f.pending)
		f.pending = f.pending[:0]
	}
	return nil
}

// headerFollows reports whether a write to the log starts with the marker that stands in for a commit group's header. Its
// records are not in the log before the next write.
func headerFollows(bufs [][]byte) bool {
	return len(bufs) > 1 && bytes.HasPrefix(bufs[0], []byte("PXG1\x0c"))
}

// witness parses p if it holds exactly one log record.
func witness(p []byte) (r witnessed, ok bool) {
	h, err := wire.ParseHeader(p)
	if err != nil || h.Size() != len(p) || !h.Kind.IsRecord() || h.Kind == wire.KindRecMembers {
		return r, false
	}
	r.group, r.kind, r.ballot, r.slot = h.Group, h.Kind, wire.Ballot(word(p, 0)), wire.Slot(word(p, 8))
	r.chosen = wire.Slot(word(p, 16))
	r.incarnations = append(r.incarnations, p[len(p)-12*h.Incarnations:]...)
	r.single = h.Kind == wire.KindRecPromise && r.slot != 0 || h.Kind == wire.KindAccept &&
		wire.Scope(word(p, 24)) == wire.ScopeSlot
	if h.Kind == wire.KindAccept || h.Kind == wire.KindLearn || h.Kind == wire.KindRecVote {
		r.hash = hashBytes(p[wire.AcceptHeadroom:])
		r.any = h.Kind == wire.KindAccept && wire.Scope(word(p, 24)) == wire.ScopeAny
		if p[wire.AcceptHeadroom] == wire.BatchTagged {
			r.tag = word(p, len(p)-wire.HeaderSize-wire.TagSize)
		}
		if v, err := wire.ParseBatch(p[wire.AcceptHeadroom:]); err == nil {
			r.jump = numbering.Target(v)
		}
		if p[wire.AcceptHeadroom] == wire.BatchMembers {
			r.change = bytes.Clone(p[wire.AcceptHeadroom:])
		}
	}
	return r, true
}

// word returns the little-endian uint64 at the given offset in the body of frame p.
func word(p []byte, at int) uint64 { return binary.LittleEndian.Uint64(p[wire.HeaderSize+at:]) }

func (f *diskFile) Sync() error     { return f.synced(f.File.Sync) }
func (f *diskFile) Datasync() error { return f.synced(f.File.Datasync) }

func (f *diskFile) synced(sync func() error) error {
	if err := f.fs.check(); err != nil {
		return err
	}
	err := sync()
	pending := f.pending
	f.pending = f.pending[:0] // a failed sync loses the pending records
	if err != nil {
		return err
	}
	delete(f.fs.d.dirty, f.name)
	if filepath.Ext(f.name) == ".wal" {
		f.fs.d.unsynced = false
	}
	f.fs.d.durable(pending)
	return nil
}

// durable reports newly synced log records to the oracle (the safety checker) of each record's group.
func (d *disk) durable(records []witnessed) {
	if d.copied { // votes written to a copied disk do not count toward a quorum
		return
	}
	for i := range records {
		d.w.oracles[records[i].group-1].durable(d, &records[i])
	}
}

func (f *diskFile) Preallocate(size int64) error {
	if err := f.fs.check(); err != nil {
		return err
	}
	return f.File.Preallocate(size)
}

// snapFS adapts diskFS to the file system interface of package snapshot.
type snapFS struct{ *diskFS }

type snapFile struct{ vfs.File }

func (f snapFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.Writev([][]byte{p}, off); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (s snapFS) Create(name string) (snapshot.FileHandle, error) {
	f, err := s.diskFS.Create(name)
	if errors.Is(err, iofs.ErrExist) {
		if err = s.diskFS.Remove(name); err == nil {
			f, err = s.diskFS.Create(name)
		}
	}
	return snapHandle(f, err)
}

func (s snapFS) Open(name string) (snapshot.FileHandle, error) {
	return snapHandle(s.diskFS.OpenRead(name))
}

func (s snapFS) OpenPart(name string) (snapshot.FileHandle, error) {
	f, err := s.diskFS.Open(name)
	if errors.Is(err, iofs.ErrNotExist) {
		f, err = s.diskFS.Create(name)
	}
	return snapHandle(f, err)
}

func snapHandle(f vfs.File, err error) (snapshot.FileHandle, error) {
	if err != nil {
		return nil, err
	}
	return snapFile{f}, nil
}
