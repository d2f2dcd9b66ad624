package diskkv

import (
	"cmp"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/internal/machine"
	"go.uber.org/atomic"
)

// heldTables keeps an instance's tables open from their creation on. Pebble opens a table only when it reads it, which
// is too late if the files have been deleted, and the node must save the state from them. A table that exceeds the
// budget of descriptors is open only while it is written, and during each read. Value files count as tables.
type heldTables struct{ byName sync.Map }

var (
	tablesHeld atomic.Int32                                // by all stores, up to machine.TableFiles
	writers    = make(chan struct{}, machine.TableWriters) // has an element for each new table that is not held
)

// hold takes over an open table, and reports whether the budget allowed that.
func (h *heldTables) hold(name string, file vfs.File) bool {
	if int(tablesHeld.Add(1)) <= machine.TableFiles() {
		if _, twice := h.byName.LoadOrStore(name, file); !twice {
			return true
		}
	}
	tablesHeld.Add(-1)
	return false
}

// create creates a table. It holds the writer's own descriptor, because the name may be gone a moment later.
func (h *heldTables) create(fsys vfs.FS, name string) (vfs.File, error) {
	writers <- struct{}{}
	file, err := fsys.Create(name)
	if err != nil || h.hold(name, file) {
		<-writers
		return newTable{borrowed{file}, fsys, name}, err
	}
	return newTable{releasing{file, sync.OnceFunc(func() { <-writers })}, fsys, name}, nil
}

// openUnheld opens a file for writing, within the budget for tables that are not held.
func openUnheld(open func(name string) (vfs.File, error), name string) (vfs.File, error) {
	writers <- struct{}{}
	file, err := patiently(func() (vfs.File, error) { return open(name) })
	if err != nil {
		<-writers
		return nil, err
	}
	return releasing{file, func() { <-writers }}, nil
}

// newTable is a table that is being written. Its sync also makes its name durable.
type newTable struct {
	vfs.File
	fs   vfs.FS
	name string
}

func (t newTable) SyncData() error {
	return cmp.Or(t.File.SyncData(), syncDir(t.fs, filepath.Dir(t.name)))
}

// open returns a table for reading, and holds it if it can. The result needs no descriptor of its own.
func (h *heldTables) open(fsys vfs.FS, name string) (vfs.File, error) {
	if file, held := h.byName.Load(name); held {
		return borrowed{file.(vfs.File)}, nil
	}
	file, err := fsys.Open(name)
	if err != nil || h.hold(name, file) {
		return borrowed{file}, err
	}
	return unheld{nothing(), fsys, name}, file.Close()
}

type borrowed struct{ vfs.File }

func (borrowed) Close() error { return nil }

type unheld struct {
	vfs.File
	fs   vfs.FS
	name string
}

func (u unheld) Stat() (fs.FileInfo, error) { return u.fs.Stat(u.name) }

func (u unheld) ReadAt(p []byte, off int64) (int, error) {
	file, err := patiently(func() (vfs.File, error) { return u.fs.Open(u.name) })
	if err != nil {
		return 0, err
	}
	defer file.Close()
	return file.ReadAt(p, off)
}

// drop closes a table that Pebble no longer reads.
func (h *heldTables) drop(name string) {
	if file, held := h.byName.LoadAndDelete(name); held {
		_ = file.(vfs.File).Close() // it was synced if it mattered
		tablesHeld.Add(-1)
	}
}

func (h *heldTables) dropAll() {
	for name := range h.byName.Range {
		h.drop(name.(string))
	}
}
