package kv

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/wire"
)

// The first byte of a key of the database names its table. Numbers in keys are big endian.
const (
	//                       key                 value
	tableHead      = 1 + iota // (none)              head | totals | the engine's mark
	tableLive                 // key                 flags u8 | uvarint row, version, slot, deadline | value
	tableDead                 // deleted key         the same
	tableRows                 // row u64             0 u8 | key
	tableDeadRows             // row u64             0 u8 | deleted key
	tableDeadlines            // deadline u64 | key  0 u8 | key
	tableCount
)

var _ = [1]int{}[tableLive-tables.LargeTable] // they must be equal

func tableOf(present bool) byte {
	if present {
		return tableLive
	}
	return tableDead
}

func (r record) row() uint64 { return r.epoch() }

// appendStored appends a record. With valueFiles, one with a long value is written as a tables.Large, whose body
// is the value. Records that were written before keep their form.
func appendStored(dst []byte, row uint64, it *item, valueFiles bool) []byte {
	if !valueFiles || len(it.value) < tables.BodyBytesMin {
		return append(appendFields(dst, row, it), it.value...)
	}
	var fields [1 + 4*binary.MaxVarintLen64]byte
	return tables.AppendLarge(dst, appendFields(fields[:0], row, it), it.value)
}

func appendFields(dst []byte, row uint64, it *item) []byte {
	dst = append(dst, it.flags())
	for _, n := range [...]uint64{row, it.version, uint64(it.slot), it.deadline} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// bodyLen returns the length of the body of a value of the database, or 0 if it has none.
func bodyLen(stored []byte) int {
	if !tables.IsLarge(stored) {
		return 0
	}
	return tables.Large(stored).BodyLen()
}

// decode returns the record whose stored form is p, or nil if p is empty. It is valid until the next call. The bytes of
// its value are undefined until withValue is called.
func (d *diskReader) decode(key, p []byte) record {
	d.stored = p
	if len(p) == 0 {
		return nil
	}
	if tables.IsLarge(p) && tables.Large(p).Valid() {
		p = tables.Large(p).Fields()
	}
	in := decode(p[1:])
	row := in.Uvarint()
	it := item{key: key, present: p[0] != 0, version: in.Uvarint(), slot: wire.Slot(in.Uvarint()), deadline: in.Uvarint()}
	if in.Bad || p[0] != it.flags() {
		d.failed(errInconsistent("a record is malformed"))
		return nil
	}
	it.value = in.Rest
	body := bodyLen(d.stored)
	d.last = slices.Grow(d.last[:0], it.size()+body)[:it.size()+body]
	if body > 0 {
		it.value = d.last[recordHeadBytes+len(key):][:body] // set copies it onto itself, which costs nothing
	}
	d.last.set(&it)
	d.last.setEpoch(row)
	return d.last
}

// withValue completes r, the last result of decode. It returns nil if r is nil or its value cannot be read.
func (d *diskReader) withValue(r record) record { return d.withValueFrom(r, nil) }

// withValueFrom is withValue for a scan in key order.
func (d *diskReader) withValueFrom(r record, ahead *tables.ReadAhead) record {
	switch l := tables.Large(d.stored); {
	case r == nil || !tables.IsLarge(l):
	case l.HasBody():
		copy(r.value(), l.Tail())
	case d.failed(d.from.ReadBody(r.value(), l, ahead)):
		return nil
	}
	return r
}

// totals holds sums over all records. They don't depend on the order of the writes.
type totals struct {
	hashes uint64 // proves that a snapshot holds exactly what was written
	size   uint64 // at least the bytes that the records and their index entries need in the tables
	bodies uint64 // the bytes of the values that are stored outside the tables
}

// fields returns the sums that a store with the head h keeps in tableHead, where each is a u64.
func (t *totals) fields(h *head) []*uint64 {
	if !h.hasValueFiles() {
		return []*uint64{&t.hashes, &t.size}
	}
	return []*uint64{&t.hashes, &t.size, &t.bodies}
}

// add adds a record n times. The sums wrap around, so that the highest n subtracts it.
func (t *totals) add(key, stored []byte, n uint64) {
	if tables.IsLarge(stored) {
		t.bodies += n * uint64(bodyLen(stored))
		stored = tables.Large(stored).Head() // which has the body's checksum
	}
	t.hashes += n * mix(uint64(crc32.Checksum(key, wire.Castagnoli))<<32|uint64(crc32.Checksum(stored, wire.Castagnoli)))
	t.size += n * uint64(len(stored)+4*len(key)+64)
}

func errInconsistent(what string) error {
	return fmt.Errorf("%w: kv: the store is damaged: %s", engine.ErrStoreFailed, what)
}
