package kv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/wire"
)

// The on-disk store has three tables:
//
//	table  key                         value
//	Meta   "head"                      a snapshot header with the magic diskMagic | the engine's mark;
//	                                   or "restoring", from the start of a Restore until the next commit
//	Meta   "sum"                       CRC32C of the value of "head" u32; optional
//	Keys   0 u8 | key                  row number u32, big endian
//	Rows   row number u32, big endian  a record, whose epoch field holds: row number u32 | CRC32C of the rest u32
//
// Rows are numbered in the order of their creation. New values are therefore appended whatever their keys are, and a
// snapshot reads the file mostly in sequence.
const diskMagic = "PAXKVD01"

var headKey, sumKey, restoring = []byte("head"), []byte("sum"), []byte("restoring")

func headSum(head []byte) []byte { return le.AppendUint32(nil, crc32.Checksum(head, wire.Castagnoli)) }

func appendKeysKey(dst, key []byte) []byte { return append(append(dst, 0), key...) }

func rowKey(row uint32) []byte { return binary.BigEndian.AppendUint32(nil, row) }

func (r record) row() uint32       { return le.Uint32(r[16:]) }
func (r record) setRow(row uint32) { le.PutUint32(r[16:], row) }

func (r record) checksum() uint32 {
	return crc32.Update(crc32.Checksum(r[:20], wire.Castagnoli), wire.Castagnoli, r[24:])
}

// damageRemedy must not suggest deleting the store, which may be the only copy of the state.
const damageRemedy = "check the disk and move the store's file aside; then start the node with --rejoin or replace it, " +
	"or restore a backup if it is the only node"

var errHeadDamaged = errors.New("kv: the store's header is damaged or missing: " + damageRemedy)

func errDamaged(row []byte) error {
	return fmt.Errorf("kv: row %x of the store is damaged or missing: %s", row, damageRemedy)
}

// fatal marks an error of the database, so that the engine stops the node.
func fatal(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", engine.ErrStoreFailed, err)
}

// checkStored verifies p, the value at the given key of the table Rows.
func checkStored(row, p []byte) error {
	r := record(p)
	if len(r) < recordHeadBytes || len(row) != 4 || r.row() != binary.BigEndian.Uint32(row) ||
		le.Uint32(r[20:]) != r.checksum() {
		return errDamaged(row)
	}
	return nil
}

// eachStored calls fn for the rows from next up to but excluding end, until it returns false.
func eachStored(v tables.View, next, end uint64, fn func(record) bool) error {
	more := true
	var damaged error
	err := v.Range(tables.Rows, rowKey(uint32(next)), func(row, p []byte) bool {
		if damaged = checkStored(row, p); damaged != nil || uint64(record(p).row()) != next {
			return false
		}
		next++
		more = fn(p)
		return more
	})
	if err == nil && (damaged != nil || more && next < end) {
		return errDamaged(rowKey(uint32(next)))
	}
	return err
}
