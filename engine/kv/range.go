package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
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
// is then empty. Builds up to f9f75f0a answer this query with ErrQuery.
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
	rows := ScanPage{d: decoder{p: p[4:end]}}
	for r, ok := rows.Next(); ok; r, ok = rows.Next() {
		page.Rows = append(page.Rows, r)
	}
	return page, rows.Err()
}

// queryRange answers a range query, which includes deleted keys if deleted is true.
func (x *executor) queryRange(dst, req []byte, deleted bool) ([]byte, error) {
	d, budget := decoder{p: req}, uint64(math.MaxUint64)
	if !deleted {
		budget = cmp.Or(d.uvarint(), budget)
	}
	limit, prefix, from := min(cmp.Or(d.uvarint(), rangeRowsMax), rangeRowsMax), d.bytes(), d.p
	if d.err != nil {
		return dst, ErrQuery
	}
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	end := func(more byte, next []byte) ([]byte, error) {
		le.PutUint32(dst[start:], uint32(len(dst)-start-4))
		return append(append(dst, more), next...), nil
	}
	if !x.store.sort(deleted, orderStep) {
		return end(byte(2-btoi(deleted)), from) // an empty page that continues where it began
	}
	more, next := byte(0), []byte(nil)
	for r := range x.store.keys(from, deleted) {
		if !bytes.HasPrefix(r.key(), prefix) {
			break
		}
		size := uint64(r.keyLen() + r.valueLen())
		if limit == 0 || len(dst)-start >= rangeBytesMax || size > budget {
			more, next = 1, bytes.Clone(r.key())
			break
		}
		if limit, budget = limit-1, budget-size; deleted || !x.expired(r) {
			dst = appendRow(dst, x.visible(r), true)
		}
	}
	return end(more, next)
}
