package kv

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// diskReader reads records from a database and the buffers in front of it.
type diskReader struct {
	from    tables.Reader
	buffers []*buffer        // from old to new
	failed  func(error) bool // records an error, which may be nil, and reports whether there has been one

	stored     []byte // the stored form of the last record
	last       record
	key, value []byte // buffers
}

// tableKey returns the database's key for a key of table t. It is valid until the next call.
func (d *diskReader) tableKey(t byte, key []byte) []byte {
	d.key = append(append(d.key[:0], t), key...)
	return d.key
}

// get returns the value of a key of table t, which is empty if there is none. It is valid until the next call or write.
func (d *diskReader) get(t byte, key []byte) []byte {
	key = d.tableKey(t, key)
	for _, b := range slices.Backward(d.buffers) {
		if value, ok := b.get(key); ok {
			return value
		}
	}
	var err error
	if d.value, err = d.from.Get(d.value[:0], key); d.failed(err) {
		return nil
	}
	return d.value
}

// find returns the record of key as decode does, or nil. It looks among the deleted keys only if asked to.
func (d *diskReader) find(key []byte, deleted bool) record {
	if p := d.get(tableLive, key); len(p) > 0 || !deleted {
		return d.decode(key, p)
	}
	return d.findDeleted(key)
}

// findDeleted is find among the deleted keys alone.
func (d *diskReader) findDeleted(key []byte) record { return d.decode(key, d.get(tableDead, key)) }

// entries yields the keys and values of a table from the given key of the database on. It leaves out each key's first
// byte, which names the table.
func (d *diskReader) entries(from []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		all := func(yield func(key, value []byte) bool) { d.failed(d.from.Range(from, []byte{from[0] + 1}, yield)) }
		for _, b := range d.buffers {
			if !b.durable && b.tables[from[0]].entries.len > 0 {
				all = merge(b.from(from), all)
			}
		}
		for key, value := range all {
			if d.failed(nil) || len(value) > 0 && !yield(key[1:], value) {
				return
			}
		}
	}
}

// merge merges two sequences that are sorted by key. If both have a key, it yields the value of the first.
func merge(first, second iter.Seq2[[]byte, []byte]) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		next, stop := iter.Pull2(first)
		defer stop()
		key, value, ok := next()
		for key2, value2 := range second {
			hidden := false
			for ; ok && bytes.Compare(key, key2) <= 0; key, value, ok = next() {
				if hidden = bytes.Equal(key, key2); !yield(key, value) {
					return
				}
			}
			if !hidden && !yield(key2, value2) {
				return
			}
		}
		for ; ok && yield(key, value); key, value, ok = next() {
		}
	}
}

// storedFrom yields the keys and the stored forms of the records from the given key on.
func (d *diskReader) storedFrom(from []byte, deleted bool) iter.Seq2[[]byte, []byte] {
	all := d.entries(append([]byte{tableLive}, from...))
	if deleted {
		all = merge(d.entries(append([]byte{tableDead}, from...)), all)
	}
	return all
}

// byPlace yields all records, in the order that is cheapest to read. d must read from view.
func (d *diskReader) byPlace(view tables.View) iter.Seq[record] {
	return func(yield func(record) bool) {
		d.failed(view.WithBodies(d.storedFrom(nil, true), func(key, stored, body []byte) bool {
			r := d.decode(key, stored)
			if r != nil && body != nil {
				copy(r.value(), body)
			} else {
				r = d.withValue(r)
			}
			return r != nil && yield(r)
		}))
	}
}

// byKey yields the records from the given key on.
func (d *diskReader) byKey(from []byte, deleted bool) iter.Seq[record] {
	all := d.storedFrom(from, deleted)
	return func(yield func(record) bool) {
		ahead := tables.NewReadAhead()
		defer ahead.Release()
		for key, p := range all {
			if r := d.withValueFrom(d.decode(key, p), ahead); r == nil || !yield(r) {
				return
			}
		}
	}
}

// byRow yields the records from the given row on.
func (d *diskReader) byRow(from uint64) iter.Seq[record] {
	return func(yield func(record) bool) {
		for _, r := range d.listed(binary.BigEndian.AppendUint64([]byte{tableRows}, from)) {
			if d.withValue(r) == nil || !yield(r) {
				return
			}
		}
	}
}

// listed yields the entries of an index from the given key of the database on, with the records that they lead to.
func (d *diskReader) listed(from []byte) iter.Seq2[[]byte, record] {
	return func(yield func([]byte, record) bool) {
		for entry, key := range d.entries(from) {
			var r record
			if from[0] == tableDeadRows {
				r = d.findDeleted(key[1:])
			} else {
				r = d.find(key[1:], true)
			}
			number := binary.BigEndian.Uint64(entry)
			if r == nil || from[0] == tableDeadlines && r.deadline() != number || from[0] != tableDeadlines && r.row() != number {
				d.failed(errInconsistent("an index is wrong"))
				return
			}
			if !yield(entry, r) {
				return
			}
		}
	}
}

func withRows(records iter.Seq[record]) iter.Seq2[uint64, record] {
	return func(yield func(uint64, record) bool) {
		records(func(r record) bool { return yield(r.row(), r) })
	}
}
