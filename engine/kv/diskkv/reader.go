package diskkv

import (
	"bytes"

	"github.com/cockroachdb/pebble"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
)

// reader implements tables.View.
type reader struct {
	pebble.Reader
	caller
	of     *instance
	long   bool // it counts in longViews
	pinned []*valueFile

	// spillMax is the disk space that WithBodies may take. It is fixed, so that each call yields the same order.
	spillMax int64
}

func (d *database) reader(r pebble.Reader) reader {
	return reader{Reader: r, caller: d.caller, of: d.instance}
}

func (r reader) Close() {
	r.call(func() {
		_ = r.Reader.Close() // closing a snapshot cannot fail
		if r.long {
			r.of.longViews.Add(-1)
		}
		r.of.values.unpin(r.pinned)
		r.of.views.Add(-1)
	})
}

func (r reader) get(dst, key []byte) ([]byte, error) {
	value, closer, err := r.Reader.Get(key)
	if err == nil {
		dst, err = append(dst, value...), closer.Close()
	} else if err == pebble.ErrNotFound {
		err = nil
	}
	return dst, r.of.files.reportRead(err)
}

func (r reader) Get(dst, key []byte) ([]byte, error) {
	if r.inBubble {
		return r.getOutside(dst, key)
	}
	dst, err := r.get(dst, key)
	return dst, failed(err)
}

// getOutside is apart from Get because it allocates.
func (r reader) getOutside(dst, key []byte) (_ []byte, err error) {
	r.call(func() { dst, err = r.get(dst, key) })
	return dst, failed(err)
}

func (r reader) ReadBody(body []byte, l tables.Large, ahead *tables.ReadAhead) error {
	if r.inBubble {
		return r.readBodyOutside(body, l, ahead)
	}
	return failed(r.of.values.read(body, l, ahead))
}

func (r reader) readBodyOutside(body []byte, l tables.Large, ahead *tables.ReadAhead) (err error) {
	r.call(func() { err = r.of.values.read(body, l, ahead) })
	return failed(err)
}

// scan is a Range for the instance's own use. It returns the key for which fn returned false, or nil.
func (r reader) scan(from, to []byte, fn func(key, value []byte) bool) (next []byte, err error) {
	it, _ := r.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to}) // its error is always nil
	for valid := it.First(); valid; valid = it.Next() {
		if !fn(it.Key(), it.Value()) {
			next = bytes.Clone(it.Key())
			break
		}
	}
	return next, r.of.files.reportRead(it.Close())
}

const (
	pinBytes   = 16 << 20 // how much Range reads with one iterator, which keeps all tables from being removed
	skippedMax = 4 << 10  // a Range that had to skip more deleted keys has them removed
)

func (r reader) Range(from, to []byte, fn func(key, value []byte) bool) error {
	if bytes.Compare(from, to) >= 0 {
		return nil
	}
	var it *pebble.Iterator
	var valid bool
	var keys, read int
	closeIterator := func() {
		if it.Stats().InternalStats.PointCount > uint64(skippedMax+sublevelsMax*keys) {
			end := to
			if valid {
				end = it.Key()
			}
			r.of.compact(bytes.Clone(from), bytes.Clone(end))
		}
		_ = r.of.files.reportRead(it.Close())
	}
	step := func() {
		if it != nil {
			if valid = it.Next(); !valid || read < pinBytes {
				return
			}
			next := bytes.Clone(it.Key())
			closeIterator()
			from, keys, read = next, 0, 0
		}
		it, _ = r.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to}) // its error is always nil
		valid = it.First()
	}
	for r.call(step); valid && r.of.files.reportRead(nil) == nil && fn(it.Key(), it.Value()); r.call(step) {
		keys, read = keys+1, read+len(it.Key())+len(it.Value())
	}
	r.call(closeIterator)
	return failed(r.of.files.reportRead(nil))
}
