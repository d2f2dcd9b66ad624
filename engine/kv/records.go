package kv

import (
	"sync/atomic"

	"github.com/paxbench/paxbench/internal/huge"
)

// records holds the records of a store by row number, with cheap frozen views. One goroutine owns it; views are read and
// released by others.
//
// Small records lie in chunks without pointers, because the garbage collector takes longer for millions of small objects than
// the store takes for the commands. Their memory is given out and taken back here. A chunk more moves nothing that exists. Long
// records are objects of their own, which the collector frees.
type records struct {
	rows *table[ref]
	long *table[record]
	live *atomic.Int32 // views that are alive; a pointer: those of a replaced state still count in theirs

	chunks [][]byte
	used   int                    // bytes given out of the last chunk
	spare  [smallUnits + 1]spares // by size in units
	unused []uint32               // rows of long without a record
}

// ref says where a record is; 0: nowhere. Its lower 6 bits are the record's size in units. The others are its chunk (32 bits)
// and its place there, or, if the record is long, its row in long.
type ref uint64

func (r ref) long() bool  { return r%unitBytes == longUnits }
func (r ref) number() int { return int(r >> 32) }

// in is the record of r, which isn't long.
func (r ref) in(chunks [][]byte) record {
	start := uint32(r) &^ (unitBytes - 1)
	end := start + uint32(r)%unitBytes*unitBytes
	return record(chunks[r.number()][start:end:end])
}

// spares is memory of one size that was given back. The epoch of a record in a list is the ref of the next one.
type spares struct {
	free ref // may be written
	held ref // may be visible in a view: free when no view is alive
	last ref // of held
}

const (
	unitBytes  = 64            // a line of the processor's caches
	smallUnits = 4             // size of the largest record that isn't long
	longUnits  = unitBytes - 1 // in the ref of a long record

	chunkBytesMin = 1 << 10
	chunkBytesMax = 1 << 20
)

func newRecords() records {
	return records{rows: &table[ref]{}, long: &table[record]{}, live: new(atomic.Int32)}
}

// len is how many records there are.
func (m *records) len() int { return m.rows.rows }

// at is record i, for reading. It is valid until the next grow or edit.
func (m *records) at(i int) record { return m.record(*m.rows.at(i)) }

func (m *records) record(r ref) record {
	if r.long() {
		return *m.long.at(r.number())
	}
	return r.in(m.chunks)
}

// viewed reports whether a view is alive.
func (m *records) viewed() bool { return m.live.Load() != 0 }

// shared reports whether a view may see a record. Then it isn't written any more, and its memory is held.
func (m *records) shared(r record) bool { return m.viewed() && r.epoch() < m.rows.epoch }

// grow adds the record of a key, with room for a value. It was never written.
func (m *records) grow(key []byte, valueLen int) (row int, at ref, r record) {
	row, place := m.rows.grow()
	at, r = m.alloc(recordHeadBytes + len(key) + valueLen)
	*place = at
	r.setKey(key)
	return row, at, r
}

// edit is the record of an entry, for writing, with room for a value. It stays where it is unless a view may see it, or the
// room is too small, or much too large.
func (m *records) edit(e *entry, valueLen int) record {
	r := m.record(e.at)
	n := recordHeadBytes + r.keyLen() + valueLen
	if len(r) >= n && len(r) <= 4*n && !m.shared(r) {
		return r
	}
	at, moved := m.alloc(n)
	moved.setKey(r.key())
	moved.set(r.version(), r.slot(), false, nil)
	m.give(e.at, r)
	e.at, *m.rows.edit(int(e.row)) = at, at
	return moved
}

// alloc gives out memory for a record of n bytes. Its key is empty and it has no value.
func (m *records) alloc(n int) (at ref, r record) {
	units := (n + unitBytes - 1) / unitBytes
	if units > smallUnits {
		at, r = m.allocLong(n)
	} else {
		at = m.allocSmall(units)
		r = m.record(at)
		clear(r[:recordHeadBytes])
	}
	r.setEpoch(m.rows.epoch)
	return at, r
}

func (m *records) allocSmall(units int) ref {
	s := &m.spare[units]
	m.reclaim(s)
	if at := s.free; at != 0 {
		s.free = ref(m.record(at).epoch())
		return at
	}
	size := units * unitBytes
	if len(m.chunks) == 0 || m.used+size > len(m.chunks[len(m.chunks)-1]) {
		next := chunkBytesMin
		if len(m.chunks) > 0 {
			next = min(2*len(m.chunks[len(m.chunks)-1]), chunkBytesMax)
		}
		m.chunks = append(m.chunks, huge.Make[byte](next))
		m.used = 0
	}
	at := ref(len(m.chunks)-1)<<32 | ref(m.used) | ref(units)
	m.used += size
	return at
}

func (m *records) allocLong(n int) (ref, record) {
	r := make(record, roundUp(n))
	if last := len(m.unused) - 1; last >= 0 {
		i := m.unused[last]
		m.unused = m.unused[:last]
		*m.long.edit(int(i)) = r
		return ref(i)<<32 | longUnits, r
	}
	i, at := m.long.grow()
	*at = r
	return ref(i)<<32 | longUnits, r
}

// give takes back the memory of a record that has moved.
func (m *records) give(at ref, r record) {
	if at.long() {
		*m.long.edit(at.number()) = nil
		m.unused = append(m.unused, uint32(at.number()))
		return
	}
	s := &m.spare[at%unitBytes]
	if !m.shared(r) {
		r.setEpoch(uint64(s.free))
		s.free = at
		return
	}
	if s.held == 0 {
		s.last = at
	}
	r.setEpoch(uint64(s.held))
	s.held = at
}

// reclaim makes use of what views have held, once none is alive.
func (m *records) reclaim(s *spares) {
	if s.held != 0 && !m.viewed() {
		m.record(s.last).setEpoch(uint64(s.free))
		s.free, s.held = s.held, 0
	}
}

// roundUp makes long records of similar size share a capacity, so that overwriting one by another allocates nothing.
func roundUp(n int) int { return (n + n/8 + unitBytes - 1) &^ (unitBytes - 1) }

// recordsView is a frozen view of records.
type recordsView struct {
	rows   view[ref]
	refs   []ref // of all rows, once they are copied
	long   view[record]
	chunks [][]byte
	live   *atomic.Int32
}

// freeze returns the records as they are now. Its cost is a pointer for each 4096 of them.
func (m *records) freeze() recordsView {
	for i := range m.spare {
		m.reclaim(&m.spare[i])
	}
	m.live.Add(1)
	return recordsView{rows: m.rows.freeze(), long: m.long.freeze(), chunks: m.chunks, live: m.live}
}

// copyRefs lets the owner write into the pages of refs again, which it otherwise copies, one for nearly every write. The
// records themselves stay as they are until release.
func (v *recordsView) copyRefs() {
	if v.refs == nil {
		v.refs = v.rows.copy()
		v.rows.release()
	}
}

// at is record i, after copyRefs. Rows are read in order, but their records are spread over the memory.
func (v *recordsView) at(i int) record {
	if i+aheadStep < len(v.refs) {
		prefetch(&v.record(v.refs[i+aheadStep])[0])
	}
	return v.record(v.refs[i])
}

func (v *recordsView) record(r ref) record {
	if r.long() {
		return *v.long.at(r.number())
	}
	return r.in(v.chunks)
}

// release ends the view, once.
func (v *recordsView) release() {
	if v.refs == nil {
		v.rows.release()
	}
	v.refs, v.chunks = nil, nil
	v.long.release()
	v.live.Add(-1)
}
