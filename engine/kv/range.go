package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"github.com/paxbench/paxbench/wire"
)

// A page of a range query ends at rangeRowsMax rows, or with the row that takes it past rangeBytesMax.
const (
	rangeRowsMax  = 4096
	rangeBytesMax = 1 << 20
)

// AppendQueryRange appends a query for one page of the keys that start with prefix, in key order, beginning at the key
// from. The page has at most limit rows; 0 leaves the limit to the store. Null does not support this query.
func AppendQueryRange(dst, prefix, from []byte, limit int) []byte {
	return appendRange(append(dst, queryRange), prefix, from, limit)
}

// AppendQueryLive is like AppendQueryRange, but the page leaves out deleted keys, and the store spends no time on them.
// Unless budget is 0, the page ends before the row that would take its keys and values past that many bytes, even if it
// is then empty.
func AppendQueryLive(dst, prefix, from []byte, limit, budget int) []byte {
	return appendRange(binary.AppendUvarint(append(dst, queryLive), uint64(max(budget, 0))), prefix, from, limit)
}

func appendRange(dst, prefix, from []byte, limit int) []byte {
	return append(wire.AppendCommand(binary.AppendUvarint(dst, uint64(max(limit, 0))), prefix), from...)
}

// RangePage is the answer to a range query. Its byte slices alias the encoded answer, whose layout is:
//
//	length of the rows u32 | rows, as in a ScanPage | more u8 | next key
type RangePage struct {
	Rows []Row // in key order, with their values
	// More is true if the range continues at the key Next. The page may be empty even then, because the in-memory store
	// sorts its keys in steps.
	More    bool
	Next    []byte
	Sorting bool // the page of a live query is empty for that reason, so Next need not be a key of the store
}

// DecodeRangePage decodes the answer to a range query.
func DecodeRangePage(p []byte) (RangePage, error) {
	if len(p) < 5 || uint64(le.Uint32(p)) > uint64(len(p)-5) {
		return RangePage{}, fmt.Errorf("%w: page of %d bytes", ErrMalformed, len(p))
	}
	end := 4 + int(le.Uint32(p))
	page := RangePage{More: p[end] != 0, Next: p[end+1:], Sorting: p[end] == 2}
	rows := ScanPage{d: decode(p[4:end])}
	for r, ok := rows.Next(); ok; r, ok = rows.Next() {
		page.Rows = append(page.Rows, r)
	}
	return page, rows.Err()
}

// keyRange selects a page of keys.
type keyRange struct {
	prefix, from  []byte
	limit, budget uint64 // a budget of 0 is none
	overdraw      bool   // the first row may exceed the budget
	deleted       bool   // include the deleted keys
	watch         bool   // leave out the keys that were last written up to the slot after, and those that await deletion
	after         wire.Slot
}

// parseRange decodes a range query or a live query. ok is false if req is neither.
func parseRange(req []byte) (q keyRange, ok bool) {
	if len(req) == 0 || req[0] != queryRange && req[0] != queryLive {
		return q, false
	}
	d := decode(req[1:])
	if q.deleted = req[0] == queryRange; !q.deleted {
		q.budget = d.Uvarint()
	}
	q.limit, q.prefix = min(cmp.Or(d.Uvarint(), rangeRowsMax), rangeRowsMax), d.Bytes()
	if q.from = d.Rest; bytes.Compare(q.from, q.prefix) < 0 {
		q.from = q.prefix
	}
	return q, !d.Bad
}

// long reports whether req asks for a large page of a scan. In the background, each query of a batch costs a round trip, so
// package kvclient tries a small page first.
func long(req []byte) bool {
	q, ok := parseRange(req)
	return ok && q.limit > 128
}

// appendPage appends an encoded RangePage.
func (x *executor) appendPage(dst []byte, q keyRange) []byte {
	if !x.store.sort(q.deleted, orderStep) {
		return q.appendSorting(dst)
	}
	return x.appendRows(dst, q, x.store.keys(q.from, q.deleted))
}

// appendSorting appends an empty page that continues where it began.
func (q *keyRange) appendSorting(dst []byte) []byte {
	return append(append(dst, 0, 0, 0, 0, byte(2-btoi(q.deleted && !q.watch))), q.from...)
}

// appendRows is appendPage for the given records, of which it reads at most q.limit+1.
func (h *head) appendRows(dst []byte, q keyRange, records iter.Seq[record]) []byte {
	start, budget, read := len(dst), cmp.Or(q.budget, math.MaxUint64), uint64(0)
	dst = append(dst, 0, 0, 0, 0)
	more, next, released := byte(0), []byte(nil), q.deleted && !q.watch
	for r := range records {
		if !bytes.HasPrefix(r.key(), q.prefix) {
			break
		}
		size, wanted := uint64(r.keyLen()+r.valueLen()), released || !h.expired(r) && r.slot() > q.after
		if wanted && q.overdraw {
			budget = max(budget, size)
			q.overdraw = false
		}
		full := q.limit == 0 || len(dst)-start >= rangeBytesMax || read >= scanReadMax
		if full || wanted && size > budget {
			more, next = 1, bytes.Clone(r.key())
			break
		}
		if q.limit, read = q.limit-1, read+size; wanted {
			dst, budget = appendRow(dst, h.visible(r), true), budget-size
		}
	}
	le.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return append(append(dst, more), next...)
}
