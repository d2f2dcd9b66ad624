package kv

import "unsafe"

// A deleted or shortened value leaves a gap that only a record of its size can use. memory.reclaim closes the gaps in a
// copy of the whole store. If there is no memory for that, the store is repacked instead: each pass moves the records
// out of one part of the memory, which is then free. The index and the tables keep their sizes.
const (
	repackPasses = 32
	repackBytes  = 4 << 20  // one call of save ends after the pass in which it has read or moved this much
	ownPagesFrom = 32 << 10 // Go gives a larger object pages of its own, so its neighbors leave no gaps
)

// repacker holds the state of repacking.
type repacker struct {
	tight   bool  // there is no memory for a copy
	peak    int64 // the store's most bytes since the last repacking began
	garbage int64 // memory.garbage at that time
	left    int   // the passes that remain
}

// save implements upkeep.Growth.SaveMemory.
func (m *memory) save(tight bool, h *head) (worked bool) {
	p := &m.repacker
	p.tight = tight
	p.peak = max(p.peak, int64(h.bytes))
	if m.successor != nil { // it began while there was room, and only writes would finish it
		for i := 0; i < orderStep/reclaimStep && m.successor != nil; i++ {
			m.reclaim()
		}
		return true
	}
	worthwhile := p.peak / 8
	if h.ceiling != 0 {
		worthwhile = p.peak / 64
	}
	if gaps := p.peak - int64(h.bytes) + m.garbage - p.garbage; p.left == 0 && gaps > max(worthwhile, garbageMin) {
		*p = repacker{tight: tight, peak: int64(h.bytes), garbage: m.garbage, left: repackPasses}
		m.records.retireChunks()
	}
	worked = p.left > 0
	for work := 0; p.left > 0 && work < repackBytes && !m.records.viewed(); {
		p.left--
		work += m.repack(p.left)
	}
	return worked
}

// repack makes one pass, and returns the bytes that it has read or moved. No view may be open.
func (m *memory) repack(pass int) (work int) {
	m.found = nil
	m.index.filter(func(e *entry) bool {
		work += int(unsafe.Sizeof(*e))
		if !m.records.movesIn(pass, e.at) {
			return true
		}
		old := m.records.record(e.at)
		m.records.recycle(e.at, old)
		if m.records.purged(int(e.row)) {
			return false
		}
		it := old.item()
		at, r := m.records.alloc(it.size())
		r.set(&it)
		e.at = at
		*m.records.rows.edit(int(e.row)) = at
		m.used += int64(len(r) - len(old))
		work += len(r)
		return true
	})
	for i := pass; i < m.records.retired; i += repackPasses {
		m.records.chunks[i] = nil
	}
	return work
}

// retireChunks ends the allocation from the present chunks.
func (m *records) retireChunks() {
	clear(m.spare[:])
	m.retired = len(m.chunks)
	m.chunks = append(m.chunks, make([]byte, chunkBytesMin))
	m.used = 0
}

// movesIn reports whether a pass moves the given record. Long records go by their address, so that whole pages empty.
func (m *records) movesIn(pass int, at ref) bool {
	if !at.long() {
		return at.number() < m.retired && at.number()%repackPasses == pass
	}
	r := m.record(at)
	if int(uintptr(unsafe.Pointer(&r[0]))>>20%repackPasses) != pass {
		return false
	}
	it := r.item()
	return len(r) <= ownPagesFrom || len(r) > roundUp(it.size())
}
