// Package tables defines what the on-disk key-value store needs from an embedded database. It lets package kv hold the
// store's logic without linking a database.
package tables

import (
	"io"
	"iter"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// DB is an ordered map on disk. The first byte of a key is neither 0 nor 255. One Write and the use of views may run
// concurrently with the other methods, except Clear and Close.
type DB interface {
	Reader
	upkeep.Scrubbed

	// Open opens or creates the database in dir. If dir holds a store of format 1, Open returns that, and the database is
	// empty. The first commit then replaces the old store.
	Open(dir string, budget *upkeep.StoreMemory) (*Old, error)
	Buffers() *Buffers // valid after Open
	ReadOnly() bool

	// Write stores keys and values, of about the given size without bodies, atomically and durably. An empty value deletes
	// its key. If the process stops before the first Write that has commit set, the database is empty again. After an error
	// that wraps upkeep.ErrStoreDeleted, reads still work, and may or may not see these writes.
	Write(puts iter.Seq2[[]byte, []byte], size int, commit bool) error

	// BeginBatch makes Get cheaper for absent keys, in a store of that many records. Until EndBatch, the database may keep
	// its files from being removed, and Get may miss the running Write. Only a Reader's methods may be called meanwhile.
	BeginBatch(records uint64)
	EndBatch()

	// Progress returns how far the running Write is with its bodies and its garbage collection, from 0 to 1.
	Progress() float64

	// Ingest is a cheaper Write without commit, for keys that ascend and have values. There must be at least one, and no
	// Write may be running.
	Ingest(puts iter.Seq2[[]byte, []byte], size int) error

	// AllowLarge must precede the first commit with Large values. From the next Write on, older builds refuse the database.
	AllowLarge()

	// Reclaim starts to free disk space if the files are much larger than what has been written needs. The next Write does a
	// part of that work. No Write may be running.
	Reclaim(Usage)

	// View opens a view. It keeps the garbage that it can see, and unless it is brief, all garbage in the tables.
	View(brief bool) View
	Check(from []byte) (next []byte, err error) // see engine.Checker
	Clear() error                               // removes everything, once all views are closed
	Close() error                               // waits until all views are closed
}

// Usage describes the live data of a DB.
type Usage struct {
	Keys       uint64 // about the number of keys in LargeTable
	TableBytes uint64 // at least the size of all keys and values, without bodies
	BodyBytes  uint64 // the size of the bodies of all Large values
}

// Reader reads a DB.
type Reader interface {
	// Get appends the value of key to dst. It appends nothing if there is none.
	Get(dst, key []byte) ([]byte, error)

	// Range calls fn for each key from the first up to but excluding the second, in order, until fn returns false. The
	// slices are valid only during the call. If Range returns an error, the caller must discard what it was given.
	Range(from, to []byte, fn func(key, value []byte) bool) error

	// ReadBody fills body with the body of l, which Get or Range has returned. Unless the Reader is a View, there must have
	// been no call of Reclaim since. ahead may be nil.
	ReadBody(body []byte, l Large, ahead *ReadAhead) error
}

// View is a point-in-time view of a DB.
type View interface {
	Reader

	// WithBodies calls fn for each of the entries, until it returns false. A value that has a location comes with its body,
	// and is put off so that the bodies are read sequentially. The slices are valid only during the call.
	WithBodies(entries iter.Seq2[[]byte, []byte], fn func(key, value, body []byte) bool) error

	Close()
}

// Old is a store of format 1.
type Old struct {
	Mark    string
	WriteTo func(io.Writer) (int64, error) // writes the state as a snapshot
}
