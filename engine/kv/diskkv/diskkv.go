// Package diskkv provides the key-value store of package kv for a state that is larger than the memory. It keeps the
// state in a Pebble database, and large values in files beside it. It is a separate package so that programs that
// don't use it don't link Pebble.
package diskkv

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	snapfile "github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/machine"
)

// New returns a store for engine.Config.NewStateMachine. It accepts the same commands and queries as kv.KV, and gives
// the same results, state hashes and snapshots. The stores of a node share a part of its memory budget.
// With cgo and glibc, set MALLOC_ARENA_MAX=1 in the environment, or their cache can take three times its share.
func New() engine.DiskStateMachine { return kv.OnDisk(&database{fs: osFS{vfs.Default}}) }

// NewReadOnly returns a store for examining the directory of a stopped node, which it leaves unchanged. Only its methods
// Open, Check, Snapshot and Close may be called.
func NewReadOnly() engine.DiskStateMachine {
	return kv.OnDisk(&database{fs: osFS{vfs.Default}, readOnly: true})
}

// database implements tables.DB. It owns the store's directory, which holds a label and one Pebble instance.
type database struct {
	caller
	fs       vfs.FS
	readOnly bool
	dir      string
	memory   *memory
	lock     vfs.File // the directory; nil while the database is closed

	*instance      // nil if there is none
	migrating bool // kv.db is still a store of format 1
	lookups   lookups

	mu    sync.Mutex // guards label and its file, and keeps value files from being retired
	label label
}

// do runs fn, and marks its error so that the engine stops the node.
func (d *database) do(fn func() error) (err error) {
	d.call(func() { err = fn() })
	return failed(err)
}

func failed(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, engine.ErrStoreFailed):
		return err
	case errors.Is(err, engine.ErrStoreLocked), errors.Is(err, snapfile.ErrVersion):
		return fmt.Errorf("diskkv: %w", err)
	}
	return fmt.Errorf("%w: %w", engine.ErrStoreFailed, err)
}

func (d *database) ReadOnly() bool { return d.readOnly }

func (d *database) Buffers() *tables.Buffers { return &d.memory.buffers }

func (d *database) Open(dir string, budget *upkeep.StoreMemory) (old *tables.Old, err error) {
	lock, err := d.fs.OpenDir(dir)
	if err != nil {
		return nil, failed(err)
	}
	d.caller, d.dir, d.lock, d.label = newCaller(), dir, lock, label{}
	machine.ReserveForStores(1)
	d.call(func() { d.memory = acquireMemory(budget) })
	if err = d.do(func() error { old, err = d.open(); return err }); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return old, nil
}

func (d *database) flock(how int) error { return syscall.Flock(int(d.lock.Fd()), how|syscall.LOCK_NB) }

func (d *database) open() (old *tables.Old, err error) {
	// Some file systems cannot lock a directory. The lock of the node's log still applies there.
	if errors.Is(d.flock(syscall.LOCK_EX), syscall.EWOULDBLOCK) {
		return nil, fmt.Errorf("%s: %w", d.dir, engine.ErrStoreLocked)
	}
	switch d.label, err = readLabel(d.fs, d.dir); {
	case errors.Is(err, fs.ErrNotExist):
		err = d.checkEmpty()
	case errors.Is(err, errNoLabel):
		old, err = openFormat1(d.fs, filepath.Join(d.dir, fileName))
	case err == nil:
		// Look first, because opening for writing removes the tables that a damaged manifest has lost.
		if d.instance, err = d.memory.openInstance(d.fs, d.dir, d.label, true); err == nil {
			d.label.commits = d.commits
		} else if d.label.commits == 0 && errors.Is(err, errDamaged) { // its creation was interrupted
			err = nil
		}
	}
	d.migrating = old != nil && !d.readOnly
	if err != nil || d.readOnly && d.label.commits > 0 {
		return nil, err
	}
	d.closeInstance()
	switch {
	case d.readOnly:
		d.label = label{}
		d.instance, err = d.memory.openInstance(vfs.NewMem(), "", label{dir: "empty"}, false)
	case d.label.commits == 0:
		err = d.create()
	default:
		if err = d.removeOthers(); err == nil {
			d.instance, err = d.memory.openInstance(d.fs, d.dir, d.label, false)
		}
	}
	return old, err
}

// checkEmpty verifies that a directory without a label holds no store.
func (d *database) checkEmpty() error {
	names, err := d.fs.List(d.dir)
	for _, n := range names {
		if !strings.HasPrefix(n, fileName) && !strings.HasSuffix(n, ".lost") && n != "lost+found" {
			return fmt.Errorf("%s holds %s but no %s: that file is lost, or another state machine wrote the directory",
				d.dir, n, fileName)
		}
	}
	return err
}

// create replaces the instance on disk with an empty one.
func (d *database) create() (err error) {
	d.label = label{dir: dirPrefix + strings.ToLower(rand.Text()[:12])}
	if !d.migrating {
		if err := d.label.write(d.fs, d.dir); err != nil {
			return err
		}
	}
	err = cmp.Or(d.removeOthers(), d.fs.MkdirAll(filepath.Join(d.dir, d.label.dir), 0o700), syncDir(d.fs, d.dir))
	if err != nil {
		return err
	}
	d.instance, err = d.memory.openInstance(d.fs, d.dir, d.label, false)
	return err
}

// removeOthers removes the instances that the label does not name.
func (d *database) removeOthers() error {
	names, err := d.fs.List(d.dir)
	for _, n := range names {
		if strings.HasPrefix(n, dirPrefix) && !strings.Contains(n, ".") && n != d.label.dir {
			err = cmp.Or(err, d.fs.RemoveAll(filepath.Join(d.dir, n)))
		}
	}
	return err
}

func (d *database) closeInstance() {
	if d.instance != nil {
		d.instance.close()
		d.instance = nil
	}
}

func (d *database) Clear() error {
	return d.do(func() error { d.closeInstance(); return d.create() })
}

func (d *database) Close() error {
	if d.lock == nil {
		return nil
	}
	err := d.do(func() error {
		if d.closeInstance(); !d.migrating {
			return nil
		}
		d.label, d.migrating = label{}, false
		if _, err := readLabel(d.fs, d.dir); !errors.Is(err, errNoLabel) {
			return nil // the migration may have failed after its rename
		}
		return d.removeOthers() // give the space back
	})
	_ = d.flock(syscall.LOCK_UN) // a forked child may hold a copy of the descriptor
	d.call(d.memory.release)
	d.caller.close()
	machine.ReserveForStores(-1)
	err, d.lock = errors.Join(err, d.lock.Close()), nil
	return err
}

func (d *database) Write(puts iter.Seq2[[]byte, []byte], size int, commit bool) error {
	return d.do(func() error {
		u := d.usage.Swap(nil)
		d.writing.Lock()
		defer d.writing.Unlock()
		defer func() { d.busyAt.Store(new(time.Now())) }()
		defer d.progress.set(0)
		d.raiseFormat()
		b := d.db.NewBatchWithSize(size + 64)
		return d.finish(b, d.fill(b, puts, u), commit)
	})
}

func (d *database) Progress() float64 { return d.progress.get() }

func (d *database) AllowLarge() { d.allowLarge.Store(true) }

// raiseFormat changes the label before the first write that older builds would misread.
func (d *database) raiseFormat() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.allowLarge.Load() && !d.label.large && d.files.report(nil) == nil {
		d.label.large = true
		_ = d.files.report(d.label.write(d.fs, d.dir))
	}
}

// finish writes a batch, after which the given value files are empty.
func (d *database) finish(b *pebble.Batch, empty []*valueFile, commit bool) error {
	err := d.write(b, empty, commit)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil && commit {
		d.label.commits = d.commits
		err = d.label.write(d.fs, d.dir)
		d.migrating = d.migrating && err != nil
	}
	err = d.files.report(err)
	if err == nil {
		d.values.retire(empty)
	} else if d.deleted(err) {
		return fmt.Errorf("%w: %w", upkeep.ErrStoreDeleted, err)
	}
	return err
}

// deleted reports whether files are missing after a write has failed with err, while the state is still readable.
func (d *database) deleted(err error) bool {
	d.files.mu.Lock()
	defer d.files.mu.Unlock()
	levels, _ := d.db.SSTables() // it fails only with options
	return d.files.reportRead(nil) == nil && (errors.Is(err, fs.ErrNotExist) || d.checkNames(slices.Concat(levels...)) != nil)
}

func (d *database) Reclaim(u tables.Usage) {
	d.call(func() {
		d.memory.measureCache()
		d.reclaim(u.TableBytes)
		d.values.releaseRetired()
		d.usage.Store(&u)
		d.collectWhileIdle()
	})
}

func (d *database) Range(from, to []byte, fn func(key, value []byte) bool) error {
	return d.reader(d.db).Range(from, to, fn)
}

func (d *database) ReadBody(body []byte, l tables.Large, ahead *tables.ReadAhead) error {
	return d.reader(d.db).ReadBody(body, l, ahead)
}

func (d *database) View(brief bool) (v tables.View) {
	d.call(func() {
		d.views.Add(1)
		r := reader{caller: d.caller, of: d.instance, long: !brief}
		if !brief {
			d.longViews.Add(1)
			disk, _ := d.files.GetDiskUsage(d.path) // unknown space counts as none
			r.spillMax = int64(disk.AvailBytes / 4)
		}
		r.pinned = d.values.pin(func() { r.Reader = d.db.NewSnapshot() })
		v = r
	})
	return v
}
