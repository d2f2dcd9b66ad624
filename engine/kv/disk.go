package kv

import (
	"bytes"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// disk is the key-value store for a state that is larger than the memory. Its results, hashes and snapshots equal KV's
// byte for byte, so the nodes of a cluster may differ in which of the two they run.
//
// Writes collect in memory, and a commit writes them to the database in the background. A read looks at dirty, then at
// flushing, and then at view.
type disk struct {
	executor
	db tables.DB

	dirty    map[string]record // records written since the last commit began
	flushing map[string]record // records of the last commit; read-only
	view     tables.View       // the database as it was before the last commit
	fresh    [][]byte          // keys that view lacks, in the order of their creation

	mark    string     // the mark of the last commit
	durable string     // the mark that the database is known to hold
	flushed chan error // receives the result of the last commit; nil once that has been received

	key []byte // a buffer
}

// OnDisk is plumbing for package diskkv. Call diskkv.New instead.
func OnDisk(db tables.DB) engine.DiskStateMachine {
	d := &disk{db: db}
	d.store = d
	return d
}

// write implements store.
func (d *disk) write(old record, it *item) {
	r := make(record, it.size())
	r.set(it)
	if d.dirty[string(it.key)] = r; old != nil {
		r.setRow(old.row())
	} else {
		r.setRow(uint32(it.row))
		d.fresh = append(d.fresh, r.key())
	}
}

func (d *disk) purge(record)               { panic("BUG: kv: purge at level 0") }
func (d *disk) deleted() iter.Seq[record]  { panic("BUG: kv: deleted at level 0") }
func (d *disk) expiring() iter.Seq[record] { panic("BUG: kv: expiring at level 0") }
func (d *disk) sort(bool, int) bool        { return true }

// lookup implements store. If the database fails, it sets d.err.
func (d *disk) lookup(key []byte) record {
	if r := d.recent(key); r != nil {
		return r
	}
	d.key = appendKeysKey(d.key[:0], key)
	row, err := d.view.Get(tables.Keys, d.key)
	if row == nil || err != nil {
		d.fail(err)
		return nil
	}
	p, err := d.view.Get(tables.Rows, row)
	if d.fail(err) || d.fail(checkStored(row, p)) {
		return nil
	}
	if r := record(p); bytes.Equal(r.key(), key) {
		return r
	}
	d.fail(errDamaged(row))
	return nil
}

// recent returns the record of key if it is newer than d.view, and nil otherwise.
func (d *disk) recent(key []byte) record {
	if r := d.dirty[string(key)]; r != nil {
		return r
	}
	return d.flushing[string(key)]
}

// rows implements store.
func (d *disk) rows(from uint64) iter.Seq2[uint64, record] {
	return func(yield func(uint64, record) bool) {
		stored, more := d.head.rows-uint64(len(d.fresh)), true
		if from < stored {
			d.fail(eachStored(d.view, from, stored, func(r record) bool {
				if newer := d.recent(r.key()); newer != nil {
					r = newer
				}
				more = yield(uint64(r.row()), r)
				return more
			}))
		}
		for row := max(from, stored); more && row < d.head.rows; row++ {
			more = yield(row, d.recent(d.fresh[row-stored]))
		}
	}
}

// keys implements store.
func (d *disk) keys(from []byte, deleted bool) iter.Seq[record] {
	return func(yield func(record) bool) {
		fresh := slices.DeleteFunc(slices.Clone(d.fresh), func(key []byte) bool { return bytes.Compare(key, from) < 0 })
		slices.SortFunc(fresh, bytes.Compare)
		more := true
		visit := func(key []byte) {
			r := d.lookup(key)
			more = more && r != nil && (!deleted && !r.present() || yield(r))
		}
		d.fail(d.view.Range(tables.Keys, appendKeysKey(nil, from), func(key, _ []byte) bool {
			for ; more && len(fresh) > 0 && bytes.Compare(fresh[0], key[1:]) < 0; fresh = fresh[1:] {
				visit(fresh[0])
			}
			visit(key[1:])
			return more
		}))
		for ; more && len(fresh) > 0; fresh = fresh[1:] {
			visit(fresh[0])
		}
	}
}
