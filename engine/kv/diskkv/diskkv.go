// Package diskkv provides the key-value store of package kv for a state that is larger than the memory. It keeps the
// state in a bbolt database. It is a separate package so that programs that don't use it don't link bbolt.
package diskkv

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// New returns a store for engine.Config.NewStateMachine. It accepts the same commands and queries as kv.KV, and gives
// the same results, state hashes and snapshots.
func New() engine.DiskStateMachine { return kv.OnDisk(&database{}) }

// database implements tables.DB.
type database struct {
	path    string
	db      *bbolt.DB // nil while closed
	evictor *evictor
}

// opened counts the process's open databases.
var opened atomic.Int32

// mapBytes returns the address space to reserve for a database. bbolt can enlarge its map only while no view is open,
// so a file that outgrows the reservation holds up commits until a snapshot has been written.
func mapBytes() int {
	const wide = strconv.IntSize / 64
	if opened.Load() >= 64 {
		return wide << 30
	}
	return wide << 40
}

const fileName = "kv.db"

func (d *database) Open(dir string) error {
	d.path = filepath.Join(dir, fileName)
	if _, err := os.Stat(d.path); errors.Is(err, os.ErrNotExist) {
		entries, _ := os.ReadDir(dir) // open reports an unusable directory
		for _, e := range entries {
			if n := e.Name(); !strings.HasPrefix(n, fileName) && !strings.HasSuffix(n, ".lost") && n != "lost+found" {
				return fmt.Errorf("diskkv: %s holds %s but no %s: use the state machine that wrote it, or move the file away",
					dir, n, fileName)
			}
		}
	}
	return d.open()
}

// create creates an empty database unless the file exists. It uses a temporary name, because a power loss while bbolt
// initializes a file leaves it invalid. The engine syncs the directory.
func (d *database) create() error {
	if _, err := os.Stat(d.path); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	temp := d.path + ".tmp"
	_ = os.Remove(temp) // it exists only after a crash
	db, err := bbolt.Open(temp, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}
	return os.Rename(temp, d.path)
}

func (d *database) open() (err error) {
	defer d.explain(&err, debug.SetPanicOnFault(true))
	if err := d.create(); err != nil {
		return err
	}
	options := bbolt.Options{Timeout: time.Second, FreelistType: bbolt.FreelistMapType, InitialMmapSize: mapBytes()}
	if d.db, err = bbolt.Open(d.path, 0o600, &options); errors.Is(err, syscall.ENOMEM) {
		options.InitialMmapSize = 0
		d.db, err = bbolt.Open(d.path, 0o600, &options)
	}
	if err != nil {
		return err
	}
	opened.Add(1)
	d.evictor = newEvictor(d.db)
	return nil
}

// explain must be deferred by every method that reads the file. It adds the file's name to *err. It also turns panics
// into errors, because bbolt panics on a damaged page, and a read error in its memory map is a fault.
func (d *database) explain(err *error, panicOnFault bool) {
	debug.SetPanicOnFault(panicOnFault)
	if p := recover(); p != nil {
		*err = fmt.Errorf("damaged or unreadable: %v", p)
	}
	if *err != nil {
		*err = fmt.Errorf("diskkv: %s: %w", d.path, *err)
	}
}

func (d *database) Close() error {
	if d.db == nil {
		return nil
	}
	db := d.db
	d.db = nil
	d.evictor.close()
	opened.Add(-1)
	return db.Close()
}

// Clear replaces the file, which also returns its space to the file system.
func (d *database) Clear() error {
	if err := errors.Join(d.Close(), os.Remove(d.path)); err != nil {
		return err
	}
	return d.open()
}

func (d *database) Write(puts []tables.Put) (err error) {
	defer d.explain(&err, debug.SetPanicOnFault(true))
	d.evictor.writing.Store(true)
	defer d.evictor.writing.Store(false)
	d.evictor.touch()
	return d.db.Update(func(tx *bbolt.Tx) (err error) {
		var buckets [tables.Count]*bbolt.Bucket
		for t := range buckets {
			if buckets[t], err = tx.CreateBucketIfNotExists([]byte{byte(t)}); err != nil {
				return err
			}
		}
		buckets[tables.Rows].FillPercent = 1 // nothing is ever inserted between two rows
		for _, p := range puts {
			if err := buckets[p.Table].Put(p.Key, p.Value); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d *database) View() (_ tables.View, err error) {
	defer d.explain(&err, debug.SetPanicOnFault(true))
	v := &view{of: d}
	if v.tx, err = d.db.Begin(false); err != nil {
		return nil, err
	}
	opened := false
	defer func() {
		if !opened { // an open transaction would block Close
			v.Close()
		}
	}()
	for t := range v.buckets {
		v.buckets[t] = v.tx.Bucket([]byte{byte(t)})
	}
	opened = true
	return v, nil
}

// view implements tables.View.
type view struct {
	of      *database
	tx      *bbolt.Tx
	buckets [tables.Count]*bbolt.Bucket // nil before the first write
}

func (v *view) Get(t tables.Table, key []byte) (_ []byte, err error) {
	if v.buckets[t] == nil {
		return nil, nil
	}
	defer v.of.explain(&err, debug.SetPanicOnFault(true))
	v.of.evictor.touch()
	return v.buckets[t].Get(key), nil
}

func (v *view) Range(t tables.Table, from []byte, fn func(key, value []byte) bool) (err error) {
	if v.buckets[t] == nil {
		return nil
	}
	defer v.of.explain(&err, debug.SetPanicOnFault(true))
	c, ahead := v.buckets[t].Cursor(), readAhead{}
	for key, value := c.Seek(from); key != nil && fn(key, value); key, value = c.Next() {
		v.of.evictor.touch()
		ahead.reached(value)
	}
	return nil
}

func (v *view) Close() { _ = v.tx.Rollback() } // a read-only transaction has nothing to lose
