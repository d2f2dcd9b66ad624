package kv

import (
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/machine"
	"go.uber.org/atomic"
)

// records stores records by position, and supports cheap read-only views for snapshots. One goroutine owns it. Other
// goroutines may read and release views.
//
// Small records are allocated manually from pointer-free chunks, because garbage collection of millions of small
// objects would cost more than the commands themselves. Adding a chunk never moves existing records. Long records are
// ordinary heap objects.
type records struct {
	rows *table[ref] // 0 for a purged record
	long *table[record]
	live *atomic.Int32 // number of open views; a pointer, so that views outlive a Restore

	chunks [][]byte
	used   int                    // bytes allocated from the last chunk
	spare  [smallUnits + 1]spares // free lists, indexed by size in units
	unused []uint32               // free rows of long
	sweep  sweep

	retired int // the chunks before this one are being emptied, or are nil; see repacker
}

// ref is the location of a record, or 0 for none. For a small record, the low 6 bits are its size in units, the rest of
// the low 32 bits are its offset in the chunk, and the high 32 bits are the chunk number. For a long record, the low 6
// bits are longUnits and the high 32 bits are its row in records.long.
type ref uint64

func (r ref) long() bool  { return r%unitBytes == longUnits }
func (r ref) number() int { return int(r >> 32) }

// in returns the small record that r refers to.
func (r ref) in(chunks [][]byte) record {
	start := uint32(r) &^ (unitBytes - 1)
	end := start + uint32(r)%unitBytes*unitBytes
	return record(chunks[r.number()][start:end:end])
}

// spares holds the free lists for one record size. The lists are linked through the records' epoch fields.
type spares struct {
	free ref // records that can be reused now
	held ref // records that a view may still read; reusable once no view is open
	last ref // the tail of the held list
}

const (
	unitBytes  = 64            // the size of a CPU cache line
	smallUnits = 4             // size of the largest small record, in units
	longUnits  = unitBytes - 1 // marks the ref of a long record

	chunkBytesMin = 1 << 10
	chunkBytesMax = 1 << 20
)

func newRecords() records {
	return records{rows: &table[ref]{}, long: &table[record]{}, live: new(atomic.Int32), sweep: sweep{at: new(aligned.Int64)}}
}

// len returns the number of positions.
func (m *records) len() int { return m.rows.rows }

// purged reports whether position i has lost its record.
func (m *records) purged(i int) bool { return *m.rows.at(i) == 0 }

// at returns record i for reading. The record is valid until the next edit.
func (m *records) at(i int) record { return m.record(*m.rows.at(i)) }

func (m *records) record(r ref) record {
	if r.long() {
		return *m.long.at(r.number())
	}
	return r.in(m.chunks)
}

// viewed reports whether any view is open.
func (m *records) viewed() bool { return m.live.Load() != 0 }

// shared reports whether an open view may read r. Such a record must not be modified or reused.
func (m *records) shared(r record) bool { return m.viewed() && r.epoch() < m.rows.epoch }

// fits reports whether r can be overwritten with n bytes: it suits them, and no view may read it.
func (m *records) fits(r record, n int) bool { return r.suits(n) && !m.shared(r) }

// suits reports whether r is neither too small nor much too large for n bytes. The excess counts towards no limit, so it
// must stay well within the factor of two that the manual allows for a state.
func (r record) suits(n int) bool { return len(r) >= n && len(r) <= n+n/2+unitBytes }

// edit returns r, the record of e, for writing n bytes. It moves the record unless it fits. Only the key survives a move.
func (m *records) edit(e *entry, r record, n int) record {
	if m.fits(r, n) {
		return r
	}
	if e.at.long() && m.shared(r) {
		switch pos, ok := m.swept(); {
		case ok && int(e.row) >= pos:
			m.sweep.hold(int(e.row), r)
		case ok && r.suits(n):
			return r
		}
	}
	at, moved := m.alloc(n)
	moved.setKey(r.key())
	m.recycle(e.at, r)
	e.at, *m.rows.edit(int(e.row)) = at, at
	return moved
}

// alloc allocates a record of at least n bytes, with an empty key and no value.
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
		m.chunks = append(m.chunks, machine.MakeHuge[byte](next))
		m.used = 0
	}
	at := ref(len(m.chunks)-1)<<32 | ref(m.used) | ref(units)
	m.used += size
	return at
}

func (m *records) allocLong(n int) (ref, record) {
	r := newLong(n)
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

// recycle frees the memory of a record that has moved.
func (m *records) recycle(at ref, r record) {
	if at.long() {
		*m.long.edit(at.number()) = nil
		m.unused = append(m.unused, uint32(at.number()))
		return
	}
	if at.number() < m.retired {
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

// reclaim moves the held records to the free list if no view is open.
func (m *records) reclaim(s *spares) {
	if s.held != 0 && !m.viewed() {
		m.record(s.last).setEpoch(uint64(s.free))
		s.free, s.held = s.held, 0
	}
}

// roundUp returns the buffer size for a long record. It adds slack so that overwriting the value with one of similar
// size does not allocate.
func roundUp(n int) int { return (n + n/8 + unitBytes - 1) &^ (unitBytes - 1) }

// recordsView is a read-only, point-in-time view of records.
type recordsView struct {
	rows   view[ref]
	refs   []ref // the refs of all rows, set by copyRefs
	long   view[record]
	chunks [][]byte
	live   *atomic.Int32
}

// freeze returns a view of the current records. It copies one pointer per 4096 records.
func (m *records) freeze() recordsView {
	for i := range m.spare {
		m.reclaim(&m.spare[i])
	}
	m.reuseSwept()
	m.sweep = sweep{at: m.sweep.at} // each view makes a key move again, so the replaced records would have no bound
	m.live.Add(1)
	return recordsView{rows: m.rows.freeze(), long: m.long.freeze(), chunks: m.chunks, live: m.live}
}

// copyRefs copies the view's refs and releases its view of the row table. This lets the owner update that table in
// place again, instead of copying a page for nearly every write. The records themselves stay frozen until release.
func (v *recordsView) copyRefs() {
	if v.refs == nil {
		v.refs = v.rows.copy()
		v.rows.release()
	}
}

// at returns record i, or nil if it was purged; copyRefs must have been called. It prefetches a later record, because
// rows are read in order but their records are scattered in memory.
func (v *recordsView) at(i int) record {
	if i+prefetchDistance < len(v.refs) && v.refs[i+prefetchDistance] != 0 {
		prefetch(&v.record(v.refs[i+prefetchDistance])[0])
	}
	if v.refs[i] == 0 {
		return nil
	}
	return v.record(v.refs[i])
}

func (v *recordsView) record(r ref) record {
	if r.long() {
		return *v.long.at(r.number())
	}
	return r.in(v.chunks)
}

// release closes the view. It must be called exactly once.
func (v *recordsView) release() {
	if v.refs == nil {
		v.rows.release()
	}
	v.refs, v.chunks = nil, nil
	v.long.release()
	v.live.Add(-1)
}
