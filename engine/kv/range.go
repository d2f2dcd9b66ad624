package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"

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
	dst = binary.AppendUvarint(append(dst, queryRange), uint64(max(limit, 0)))
	return append(wire.AppendCommand(dst, prefix), from...)
}

// RangePage is the answer to a range query. Its byte slices alias the encoded answer, whose layout is:
//
//	length of the rows u32 | rows, as in a ScanPage | more u8 | next key
type RangePage struct {
	Rows []Row // in key order, with their values; includes deleted keys
	// More is true if the range continues at the key Next. The page may be empty even then, because the in-memory store
	// sorts its keys in steps.
	More bool
	Next []byte
}

// DecodeRangePage decodes the answer to a range query.
func DecodeRangePage(p []byte) (RangePage, error) {
	if len(p) < 5 || uint64(le.Uint32(p)) > uint64(len(p)-5) {
		return RangePage{}, fmt.Errorf("%w: page of %d bytes", ErrMalformed, len(p))
	}
	end := 4 + int(le.Uint32(p))
	page := RangePage{More: p[end] != 0, Next: p[end+1:]}
	rows := ScanPage{d: decoder{p: p[4:end]}}
	for r, ok := rows.Next(); ok; r, ok = rows.Next() {
		page.Rows = append(page.Rows, r)
	}
	return page, rows.Err()
}

// keyRange is a decoded range query. from is never less than prefix.
type keyRange struct {
	prefix, from []byte
	limit        int
}

func parseRange(p []byte) (q keyRange, err error) {
	d := decoder{p: p}
	limit := d.uvarint()
	q.prefix = d.bytes()
	if d.err != nil {
		return q, ErrQuery
	}
	if q.from = d.p; bytes.Compare(q.from, q.prefix) < 0 {
		q.from = q.prefix
	}
	if q.limit = rangeRowsMax; limit > 0 && limit < rangeRowsMax {
		q.limit = int(limit)
	}
	return q, nil
}

// appendPage appends the answer to q. records must yield the keys from q.from on, in order.
func (q keyRange) appendPage(dst []byte, records iter.Seq[record]) []byte {
	start, rows := len(dst), 0
	dst = append(dst, 0, 0, 0, 0)
	var next record
	for r := range records {
		if !bytes.HasPrefix(r.key(), q.prefix) {
			break
		}
		if rows == q.limit || len(dst)-start >= rangeBytesMax {
			next = r
			break
		}
		dst = appendRow(dst, r, true)
		rows++
	}
	le.PutUint32(dst[start:], uint32(len(dst)-start-4))
	if next == nil {
		return append(dst, 0)
	}
	return append(append(dst, 1), next.key()...)
}

func (m *KV) queryRange(dst []byte, q keyRange) []byte {
	key := func(row int) []byte { return m.records.at(row).key() }
	if !m.order.extend(m.records.len(), orderStep, key) {
		return append(append(dst, 0, 0, 0, 0, 1), q.from...) // an empty page that continues where it began
	}
	return q.appendPage(dst, func(yield func(record) bool) {
		for row := range m.order.from(q.from, key) {
			if !yield(m.records.at(row)) {
				return
			}
		}
	})
}
