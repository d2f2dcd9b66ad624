package kv

import (
	"bytes"
	"encoding/binary"
	"iter"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// disk is the key-value store for a state that is larger than the memory. Writes collect in a buffer, and a commit
// writes that to the database in the background.
type disk struct {
	executor
	diskReader
	db     tables.DB
	totals totals
	usage  tables.Usage // of the database, once the last flush has ended
	old    *tables.Old  // a store of format 1 that was opened for reading

	dirty      buffer // the writes since the last commit began
	flushing   buffer // the writes of the last commit, which also serve as a cache
	remembered buffer // see store.remember; it is empty between batches

	// fronts holds, for the tables that are read as queues, a key that no entry precedes. Reading from there skips what
	// the database still remembers of deleted entries.
	fronts [tableCount][]byte

	mark    string     // the mark of the last commit
	durable string     // the mark that the database is known to hold
	flushed chan error // receives the result of the last commit; nil once that has been received
	gone    error      // says that the files were deleted; the buffers then keep all later writes

	budget *upkeep.StoreMemory
	pool   *tables.Buffers // the write buffers' part of budget
	used   int64           // what both count for this store's buffers
	shared tables.Buffer   // what pool knows of dirty

	restoring *sortedRun // takes the live records during Restore; it is nil at other times

	encoded []byte // buffer
}

// OnDisk is plumbing for package diskkv. Call diskkv.New instead.
func OnDisk(db tables.DB) engine.DiskStateMachine {
	d := &disk{db: db, budget: tables.DefaultMemory, pool: new(tables.Buffers)}
	d.store = d
	d.diskReader = diskReader{from: db, buffers: []*buffer{&d.remembered, &d.flushing, &d.dirty}, failed: d.fail}
	return d
}

// lookup implements store.
func (d *disk) lookup(key []byte) record { return d.withValue(d.peek(key)) }

// peek implements store.
func (d *disk) peek(key []byte) record { return d.find(key, d.dead > 0) }

// lookupDeleted implements store.
func (d *disk) lookupDeleted(key []byte) record { return d.findDeleted(key) }

// write implements store.
func (d *disk) write(old record, it *item) {
	row, was := it.row, item{present: true}
	if old == nil {
		d.index(tableRows, row, nil, it.key, true)
	} else {
		row, was = old.row(), old.item()
		d.totals.add(it.key, d.stored, subtract)
	}
	if was.present != it.present {
		if d.index(tableDeadRows, row, nil, it.key, !it.present); old != nil {
			d.put(tableOf(was.present), it.key, nil)
		}
	}
	if was.deadline != it.deadline && was.deadline != 0 {
		d.index(tableDeadlines, was.deadline, it.key, it.key, false)
	}
	if was.deadline != it.deadline && it.deadline != 0 {
		d.index(tableDeadlines, it.deadline, it.key, it.key, true)
	}
	d.encoded = appendStored(d.encoded[:0], row, it, d.hasValueFiles())
	d.totals.add(it.key, d.encoded, 1)
	d.put(tableOf(it.present), it.key, d.encoded)
}

// purge implements store.
func (d *disk) purge(old record) {
	d.totals.add(old.key(), d.stored, subtract)
	d.put(tableDead, old.key(), nil)
	d.index(tableRows, old.row(), nil, nil, false)
	d.index(tableDeadRows, old.row(), nil, nil, false)
}

func (d *disk) put(t byte, key, value []byte) {
	if key = d.tableKey(t, key); d.restoring == nil || t != tableLive || !d.restoring.add(key, value) {
		d.dirty.put(key, value)
	}
}

// index adds or removes the entry of an index that leads from a number and a suffix to key.
func (d *disk) index(t byte, number uint64, suffix, key []byte, listed bool) {
	entry := append(binary.BigEndian.AppendUint64(d.tableKey(t, nil), number), suffix...)
	if d.encoded = d.encoded[:0]; listed {
		d.encoded = append(append(d.encoded, 0), key...)
		if bytes.Compare(entry, d.fronts[t]) < 0 {
			d.fronts[t] = bytes.Clone(entry)
		}
	}
	d.dirty.put(entry, d.encoded)
	if t == tableDeadRows { // otherwise a compaction would begin by sorting all that a prefix deletion has left
		d.dirty.tables[t].sort()
	}
}

// keys implements store.
func (d *disk) keys(from []byte, deleted bool) iter.Seq[record] { return d.byKey(from, deleted) }

// sort implements store.
func (d *disk) sort(bool, int) bool { return true }

// rows implements store.
func (d *disk) rows(from uint64) iter.Seq2[uint64, record] { return withRows(d.byRow(from)) }

// deleted implements store.
func (d *disk) deleted() iter.Seq[record] { return d.queue(tableDeadRows, d.dead) }

// expiring implements store.
func (d *disk) expiring() iter.Seq[record] { return d.queue(tableDeadlines, d.timed) }

// remember implements store.
func (d *disk) remember(r record) {
	d.remembered.durable = true // so that listings need not merge it
	d.remembered.put(d.tableKey(tableOf(r.present()), r.key()), d.stored)
}

// queue yields the records that index t lists, of which there are n.
func (d *disk) queue(t byte, n uint64) iter.Seq[record] {
	return func(yield func(record) bool) {
		if n == 0 {
			return
		}
		if d.fronts[t] == nil {
			d.fronts[t] = []byte{t}
		}
		left := n
		for entry, r := range d.listed(d.fronts[t]) {
			if left == n {
				d.fronts[t] = append([]byte{t}, entry...)
			}
			if left--; !yield(r) || left == 0 {
				return
			}
		}
		d.fail(errInconsistent("an index is incomplete"))
	}
}
