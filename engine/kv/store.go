package kv

import (
	"fmt"
	"iter"
	"math"

	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/wire"
)

// store holds the records for the executor. Every method sees all earlier writes. A record that a method returns or
// yields is read-only, and valid until the next call or the next step of the iteration. The executor does not call the
// store while it iterates. A store that fails calls executor.fail, and then returns nil or ends the iteration.
type store interface {
	// lookup returns the record of key, or nil if there is none.
	lookup(key []byte) record
	// peek is a cheaper lookup. The value of its result has the right length, but undefined bytes.
	peek(key []byte) record
	// lookupDeleted is a cheaper lookup for a key that is known to be deleted.
	lookupDeleted(key []byte) record
	// write stores a copy of it. old is the result of the previous call, a lookup or peek of the same key. If that is
	// nil, the key gets the row it.row, which is higher than all others. Otherwise it keeps its row.
	write(old record, it *item)
	// purge forgets a deleted key. old is the result of the previous call, a lookup of that key.
	purge(old record)

	// keys yields the records from the given key on, in key order. Unless deleted is true, it leaves out deleted keys
	// and spends no time on them.
	keys(from []byte, deleted bool) iter.Seq[record]
	// sort does the work that keys would need for up to n records, and reports whether none is left.
	sort(deleted bool, n int) bool
	// rows yields all records from the given row on, with their rows, in row order.
	rows(from uint64) iter.Seq2[uint64, record]
	// deleted yields the records of deleted keys, in row order.
	deleted() iter.Seq[record]
	// expiring yields the records that have a deadline, ordered by deadline and then by key, as peek returns them.
	expiring() iter.Seq[record]
	// remember makes a lookup of r cheap for the rest of the batch. Unlike the other methods, it is called while the store
	// yields r.
	remember(r record)
}

// head is the replicated state apart from the records.
type head struct {
	snapHead // its rows counts the records

	level     uint64 // the highest level of a batch so far; see old_levels.go
	nextRow   uint64 // the row of the next new key
	floor     uint64 // the highest purged version, which is the version of every key without a record
	floorSlot uint64 // the last slot in which a purged key was written
	base      uint64 // every write gives a key a higher version than this; see Renumber
	now       uint64 // the store's clock, in milliseconds
	slack     uint64 // milliseconds that the next tick may take beyond tickMax; 0 below level 2
	unsorted  uint64 // no replica has more records left to sort; see executor.deletePrefix

	limits
	counts
}

// counts holds the sums over all records.
type counts struct {
	live, dead, timed uint64 // keys that have a value, that were deleted, and that have a deadline
	bytes             uint64 // the sum of their weights
}

func (h *head) fields() []*uint64 {
	return []*uint64{(*uint64)(&h.hash), (*uint64)(&h.slot), &h.commands, &h.rows, &h.level, &h.nextRow, &h.floor,
		&h.floorSlot, &h.now, &h.quota, &h.unsorted, &h.live, &h.dead, &h.timed, &h.bytes}
}

// headSize is the size of the head without its laterFields.
const (
	headSize    = 8 + 15*8
	headSizeMax = headSize + 3*8
)

// marshal appends the head as it appears in a snapshot of the current format.
func (h *head) marshal(dst []byte) []byte {
	dst = append(dst, kvMagic2...)
	for _, f := range append(h.fields(), h.laterFields()...) {
		dst = le.AppendUint64(dst, *f)
	}
	return dst
}

// unmarshal decodes the head at the start of p, and returns the remaining bytes.
func (h *head) unmarshal(p []byte) (rest []byte, err error) {
	if len(p) < headSize || string(p[:8]) != kvMagic2 {
		return nil, fmt.Errorf("%w: head of %d bytes that starts with %.8q", ErrMalformed, len(p), p)
	}
	for i, f := range h.fields() {
		*f = le.Uint64(p[8+8*i:])
	}
	p = p[headSize:]
	later := h.laterFields()
	if len(p) < 8*len(later) {
		return nil, fmt.Errorf("%w: head of level %d", ErrMalformed, h.level)
	}
	for _, f := range later {
		*f = le.Uint64(p)
		p = p[8:]
	}
	if h.slack > slackMax {
		return nil, fmt.Errorf("%w: head with a slack of %d ms", ErrMalformed, h.slack)
	}
	return p, nil
}

// count updates the sums for a write that replaces old with it. If old is nil, count also assigns the row.
func (h *head) count(old record, it *item) {
	if old == nil {
		it.row = h.nextRow
		h.nextRow, h.rows, h.unsorted = h.nextRow+1, h.rows+1, h.unsorted+1
	} else {
		h.add(old.key(), old.valueLen(), old.flags(), subtract)
	}
	h.add(it.key, len(it.value), it.flags(), 1)
}

const subtract = math.MaxUint64 // the sums wrap around, so this is -1

// add adds a record n times to the sums.
func (c *counts) add(key []byte, valueLen int, flags byte, n uint64) {
	c.bytes += n * weight(key, valueLen)
	switch {
	case flags == 0:
		c.dead += n
	case !holdsReceipts(key):
		c.live += n
	}
	if flags&flagDeadline != 0 {
		c.timed += n
	}
}

// weight returns the bytes that a record counts towards the quota. Receipts have their own bound and users
// cannot delete them, so they don't count.
func weight(key []byte, valueLen int) uint64 {
	if holdsReceipts(key) && valueLen <= protocol.ReceiptListBytesMax {
		return 0
	}
	return uint64(recordHeadBytes + len(key) + valueLen)
}

// expired reports whether the deadline of r, which may be nil, has passed.
func (h *head) expired(r record) bool {
	return r != nil && r.flags()&flagDeadline != 0 && r.deadline() <= h.now
}

// visible returns the state of r, which may be nil, as clients see it. A key counts as deleted from its deadline on,
// even if the executor has yet to delete it.
func (h *head) visible(r record) item {
	switch {
	case r == nil:
		return item{version: h.versionOf(nil), slot: wire.Slot(h.floorSlot)}
	case h.expired(r):
		return item{key: r.key(), version: h.versionOf(r) + 1, slot: h.slot}
	}
	it := r.item()
	if !it.present {
		it.version = h.versionOf(r)
	}
	return it
}

// versionOf returns the version from which the next write of a key counts. Its record is r, which may be nil. A value from
// before a restore shows the lower version in its record.
func (h *head) versionOf(r record) uint64 {
	if r == nil {
		return max(h.floor, h.base)
	}
	return max(r.version(), h.base)
}
