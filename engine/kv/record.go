package kv

import "github.com/paxbench/paxbench/wire"

// record holds a key, its value and its metadata in one contiguous buffer, whose size is a multiple of 64 bytes:
//
//	version u64 | slot u64 | epoch u64 | value length u32 | key length u16 | present u8 | 0 | key | value
//
// epoch is the row table's epoch at the time the record was allocated. Snapshots never read it, so it may change while
// they are open.
//
// Invariants: the value is empty unless present is set, and version, which counts the writes, is at least 1.
type record []byte

const recordHeadBytes = 32

// neverWritten is the placeholder record for a key that does not exist.
var neverWritten = make(record, recordHeadBytes)

func (r record) version() uint64 { return le.Uint64(r) }
func (r record) slot() wire.Slot { return wire.Slot(le.Uint64(r[8:])) } // slot of the last write
func (r record) epoch() uint64   { return le.Uint64(r[16:]) }
func (r record) keyLen() int     { return int(le.Uint16(r[28:])) }
func (r record) present() bool   { return r[30] != 0 }

func (r record) key() []byte {
	end := recordHeadBytes + r.keyLen()
	return r[recordHeadBytes:end:end]
}

// value returns the value, which is empty if the key was deleted.
func (r record) value() []byte {
	start := recordHeadBytes + r.keyLen()
	end := start + int(le.Uint32(r[24:]))
	return r[start:end:end]
}

func (r record) setEpoch(epoch uint64) { le.PutUint64(r[16:], epoch) }

// setKey stores the key. The record must not have a value yet.
func (r record) setKey(key []byte) {
	le.PutUint16(r[28:], uint16(len(key)))
	copy(r[recordHeadBytes:], key)
}

// set stores a value with its version and slot. The record must have space for it; see records.edit.
func (r record) set(version uint64, s wire.Slot, present bool, value []byte) {
	le.PutUint64(r, version)
	le.PutUint64(r[8:], uint64(s))
	le.PutUint32(r[24:], uint32(len(value)))
	r[30] = 0
	if present {
		r[30] = 1
	}
	copy(r[recordHeadBytes+r.keyLen():], value)
}
