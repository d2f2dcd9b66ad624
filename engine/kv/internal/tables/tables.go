// Package tables defines what the on-disk key-value store needs from an embedded database. It lets package kv hold the
// store's logic without linking a database.
package tables

// A Table maps keys, which are never empty, to values.
type Table uint8

// The tables. These numbers are stored in files, so they must never change.
const (
	Meta Table = iota
	Keys
	Rows // new keys are always greater than the existing ones
	Count
)

// Put sets the value of a key.
type Put struct {
	Table      Table
	Key, Value []byte
}

// DB is a database. Write may run concurrently with the use of views, but may wait until they are closed.
type DB interface {
	Open(dir string) error
	View() (View, error)
	Write(puts []Put) error // atomic and durable
	Clear() error           // removes everything; no view may be open
	Close() error
}

// View is a point-in-time view of a DB, for one goroutine at a time. The slices that it returns are read-only, and
// valid until Close.
type View interface {
	// Get returns nil if the key has no value.
	Get(t Table, key []byte) ([]byte, error)
	// Range calls fn for each key from the given one on, in order, until fn returns false.
	Range(t Table, from []byte, fn func(key, value []byte) bool) error
	Close()
}
