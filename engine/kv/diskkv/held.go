package diskkv

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/vfs"
)

// heldTables keeps an instance's tables open from their creation on. Pebble opens a table only when it reads it, which
// is too late if the files have been deleted, and the node must save the state from them.
type heldTables struct{ byName sync.Map }

// tablesHeld counts the held tables of all stores, up to openTablesMax.
var tablesHeld atomic.Int32

// hold opens a table if that is possible. Nothing depends on it while the file exists.
func (h *heldTables) hold(fsys vfs.FS, name string) {
	if tablesHeld.Load() >= openTablesMax {
		return
	}
	if file, err := fsys.Open(name); err == nil {
		tablesHeld.Add(1)
		if _, held := h.byName.LoadOrStore(name, file); held {
			release(file)
		}
	}
}

// open returns the held table, so that Pebble needs no second descriptor, or else opens the file.
func (h *heldTables) open(fsys vfs.FS, name string, options ...vfs.OpenOption) (vfs.File, error) {
	if file, held := h.byName.Load(name); held {
		return borrowed{file.(vfs.File)}, nil
	}
	return fsys.Open(name, options...)
}

type borrowed struct{ vfs.File }

func (borrowed) Close() error { return nil }

// drop closes a table that Pebble no longer reads.
func (h *heldTables) drop(name string) {
	if file, held := h.byName.LoadAndDelete(name); held {
		release(file.(vfs.File))
	}
}

func (h *heldTables) dropAll() {
	for name := range h.byName.Range {
		h.drop(name.(string))
	}
}

func release(file vfs.File) {
	_ = file.Close() // it was only read
	tablesHeld.Add(-1)
}
