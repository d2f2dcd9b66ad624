package kv

import "unsafe"

// A deleted or shortened value leaves a gap that only a record of its size can use. memory.reclaim closes the gaps in a
// copy of the whole store. If there is no memory for that, the store is repacked instead: each pass moves the records
// out of one part of the memory, which is then free. The index keeps its size.
const (
	repackPasses = 32
	repackBytes  = 4 << 20  // one call of save ends after the pass in which it has read or moved this much
	holesMin     = 4096     // fewer purged positions are not worth a call of renumber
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
	size := int64(h.bytes) + m.receiptBytes
	p.peak = max(p.peak, size)
	if m.successor != nil { // it began while there was room, and only writes would finish it
		for i := 0; i < orderStep/reclaimStep && m.successor != nil; i++ {
			m.reclaim()
		}
		return true
	}
	if m.records.len() > 2*int(h.rows)+holesMin && !m.records.viewed() {
		m.renumber()
	}
	worthwhile := p.peak / 8
	if h.ceiling != 0 {
		worthwhile = p.peak / 64
	}
	if gaps := p.peak - size + m.garbage - p.garbage; p.left == 0 && gaps > max(worthwhile, garbageMin) {
		*p = repacker{tight: tight, peak: size, garbage: m.garbage, left: repackPasses}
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

// renumber gives up the positions of the purged records, which would otherwise grow with every new key. No view may be open.
func (m *memory) renumber() {
	old := m.records.rows
	rows := &table[ref]{epoch: old.epoch}
	var numbers rowNumbers
	var graves []uint64
	moved := make([]uint32, old.rows+1) // the new position for each old one, and for the end
	for pos, row := range m.numbers.from(0, old.rows) {
		if !m.records.purged(pos) {
			next, at := rows.grow()
			*at = *old.at(pos)
			numbers.add(next, row)
			if next%64 == 0 {
				graves = append(graves, 0)
			}
			graves[next/64] |= m.graves[pos/64] >> (pos % 64) & 1 << (next % 64)
		}
		moved[pos+1] = uint32(rows.rows)
	}
	m.found = nil
	m.index.filter(func(e *entry) bool {
		if m.records.purged(int(e.row)) {
			m.records.recycle(e.at, m.records.record(e.at))
			return false
		}
		e.row = moved[e.row]
		return true
	})
	m.expiry.renumber(moved)
	m.renumberSorted(moved)
	m.records.rows = rows
	m.numbers = numbers
	m.graves = graves
}

// renumberSorted carries the key order over to new positions. moved has one for each old position, and one for the end.
func (m *memory) renumberSorted(moved []uint32) {
	for i := range m.sorted {
		m.sorted[i].renumber(moved)
		m.sorted[i].end = int(moved[m.sorted[i].end])
	}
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
