package kv

import "github.com/paxbench/paxbench/wire"

// item is the state of a key. Its byte slices are borrowed.
type item struct {
	key, value []byte // value is empty unless present is set
	present    bool
	version    uint64
	slot       wire.Slot // slot of the last write
	deadline   uint64    // time on the store's clock at which the value expires, or 0 for never
	row        uint64    // position in the order of creation; set only for a key that has no record yet
}

// The flags of a record, which snapshots store too.
const (
	flagPresent  = 1
	flagDeadline = 2 // only with flagPresent
)

func (it *item) flags() byte {
	switch {
	case it.deadline != 0:
		return flagPresent | flagDeadline
	case it.present:
		return flagPresent
	}
	return 0
}

// size returns the length of the shortest record that holds it.
func (it *item) size() int {
	n := recordHeadBytes + len(it.key) + len(it.value)
	if it.deadline != 0 {
		n += 8
	}
	return n
}

// record holds an item in one contiguous buffer, which may be longer:
//
//	version u64 | slot u64 | epoch u64 | value length u32 | key length u16 | flags u8 | 0 | key | value | [deadline u64]
//
// The field epoch belongs to the store. In memory, it is the row table's epoch at the time the record was allocated.
// Snapshots never read it, so it may change while they are open.
type record []byte

const recordHeadBytes = 32

func (r record) version() uint64 { return le.Uint64(r) }
func (r record) slot() wire.Slot { return wire.Slot(le.Uint64(r[8:])) }
func (r record) epoch() uint64   { return le.Uint64(r[16:]) }
func (r record) valueLen() int   { return int(le.Uint32(r[24:])) }
func (r record) keyLen() int     { return int(le.Uint16(r[28:])) }
func (r record) flags() byte     { return r[30] }
func (r record) present() bool   { return r[30] != 0 }

func (r record) key() []byte {
	end := recordHeadBytes + r.keyLen()
	return r[recordHeadBytes:end:end]
}

func (r record) value() []byte {
	start := recordHeadBytes + r.keyLen()
	end := start + r.valueLen()
	return r[start:end:end]
}

func (r record) deadline() uint64 {
	if r.flags()&flagDeadline == 0 {
		return 0
	}
	return le.Uint64(r[recordHeadBytes+r.keyLen()+r.valueLen():])
}

func (r record) item() item {
	return item{key: r.key(), value: r.value(), present: r.present(), version: r.version(), slot: r.slot(),
		deadline: r.deadline()}
}

func (r record) setEpoch(epoch uint64) { le.PutUint64(r[16:], epoch) }

// set stores it, apart from its row. The record must have at least it.size() bytes.
func (r record) set(it *item) {
	r.setKey(it.key)
	r.update(it)
}

func (r record) setKey(key []byte) {
	le.PutUint16(r[28:], uint16(len(key)))
	copy(r[recordHeadBytes:], key)
}

// update is set for a record that already holds the key.
func (r record) update(it *item) {
	r.overwrite(it.version, it.slot, it.value)
	if r[30] = it.flags(); it.deadline != 0 {
		le.PutUint64(r[recordHeadBytes+len(it.key)+len(it.value):], it.deadline)
	}
}

// overwrite is update without the flags and the deadline.
func (r record) overwrite(version uint64, s wire.Slot, value []byte) {
	h := (*[recordHeadBytes]byte)(r)
	le.PutUint64(h[:], version)
	le.PutUint64(h[8:], uint64(s))
	le.PutUint32(h[24:], uint32(len(value)))
	copy(r[recordHeadBytes+int(le.Uint16(h[28:])):], value)
}
