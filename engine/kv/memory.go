package kv

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"math/bits"
	"sort"
)

// memory implements store in memory. Records have positions in the order of their rows. A purged record leaves a hole,
// and stays in the index, until reclaim has copied the other records to a new memory.
type memory struct {
	index   index
	records records
	numbers rowNumbers
	graves  []uint64 // a bit for each position that holds a deleted key
	expiry  order    // the records that have a deadline

	// New keys should not wait for the key order, so writes maintain it only for the positions that sort has reached. The
	// engine calls sort while the node is quiet.
	sorted [2]struct { // without and with the deleted keys
		order
		end int
	}

	found     *entry // the entry of the last lookup, a guess for the next one, or nil
	foundHash uint32 // the hash of the key that the last lookup did not find

	used, garbage int64    // approximate bytes of the records that remain, and of those that were purged
	successor     *memory  // the copy that reclaim is making, or nil
	copied        int      // the positions below this are in successor
	moved         []uint32 // the position in successor for each of those

	receiptBytes int64 // the length of all lists of receipts, which head.bytes leaves out
	repacker     repacker
}

func newMemory() *memory { return &memory{index: newIndex(), records: newRecords()} }

// lookup implements store.
func (m *memory) lookup(key []byte) record {
	if m.found != nil && m.found.at != 0 {
		if r := m.records.record(m.found.at); string(r.key()) == string(key) && r.present() {
			return r
		}
	}
	return m.probe(key, m.index.hash(key))
}

// probe is lookup without a guess.
func (m *memory) probe(key []byte, hash uint32) record {
	if m.found, m.foundHash = m.index.find(&m.records, key, hash), hash; m.found != nil {
		if r := m.records.record(m.found.at); r.present() || !m.records.purged(int(m.found.row)) {
			return r
		}
	}
	return nil
}

// write implements store.
func (m *memory) write(old record, it *item) {
	if pos := m.set(old, it); m.successor != nil {
		if pos < m.copied {
			m.successor.set(m.successor.lookup(it.key), it)
		}
		m.reclaim()
	}
}

// set is write without regard to the successor. It returns the key's position.
func (m *memory) set(old record, it *item) int {
	if old == nil {
		at, r := m.records.alloc(it.size())
		r.set(it)
		return m.link(it.row, at, r)
	}
	pos, was := int(m.found.row), old.flags()
	if was&flagDeadline != 0 {
		m.expiry.set(pos, false, m.expiresBefore(old))
	}
	if holdsReceipts(old.key()) {
		m.receiptBytes += int64(len(it.value) - old.valueLen())
	}
	r := m.records.edit(m.found, old, it.size())
	r.update(it)
	if m.used += int64(len(r) - len(old)); was&flagPresent == 0 || r.flags() != flagPresent {
		m.list(pos, r, was != 0)
	}
	return pos
}

// link adds the record of a key that the last lookup did not find, and returns its position.
func (m *memory) link(row uint64, at ref, r record) int {
	pos, place := m.records.rows.grow()
	*place = at
	if m.numbers.add(pos, row); pos%64 == 0 {
		m.graves = append(m.graves, 0)
	}
	if e := m.found; e != nil { // the key was purged
		m.records.recycle(e.at, m.records.record(e.at))
		e.row, e.at = uint32(pos), at
	} else {
		m.index.add(entry{m.foundHash, uint32(pos), at})
	}
	if holdsReceipts(r.key()) {
		m.receiptBytes += int64(r.valueLen())
	}
	if m.used += int64(len(r) + overheadBytes); r.flags() != flagPresent {
		m.list(pos, r, true)
	}
	return pos
}

// list updates the lists of deleted, live and expiring keys for r, which has just been written.
func (m *memory) list(pos int, r record, wasPresent bool) {
	if r.present() != wasPresent {
		m.graves[pos/64] ^= 1 << (pos % 64)
		if live := &m.sorted[0]; pos < live.end {
			live.set(pos, r.present(), m.before(r.key()))
		}
	}
	if r.deadline() != 0 {
		m.expiry.set(pos, true, m.expiresBefore(r))
	}
}

func (m *memory) before(key []byte) func(uint32) bool {
	return func(pos uint32) bool { return bytes.Compare(m.records.at(int(pos)).key(), key) < 0 }
}

func (m *memory) expiresBefore(r record) func(uint32) bool {
	return func(pos uint32) bool {
		other := m.records.at(int(pos))
		return cmp.Or(cmp.Compare(other.deadline(), r.deadline()), bytes.Compare(other.key(), r.key())) < 0
	}
}

// purge implements store.
func (m *memory) purge(old record) {
	if m.forget(old) < m.copied {
		m.successor.forget(m.successor.lookup(old.key()))
	}
	mayCopy := !m.repacker.tight && m.repacker.left == 0
	if mayCopy && m.successor == nil && m.garbage > max(m.used/4, garbageMin) {
		m.successor = newMemory()
		m.successor.index.seed = m.index.seed // the pipeline holds hashes
		m.moved = make([]uint32, 0, m.records.len()+1)
	}
	if m.successor != nil {
		m.reclaim()
	}
}

// forget is purge without regard to the successor. It returns the key's position.
func (m *memory) forget(old record) int {
	pos, size := int(m.found.row), int64(len(old)+overheadBytes)
	if all := &m.sorted[1]; pos < all.end {
		all.set(pos, false, m.before(old.key()))
	}
	m.graves[pos/64] &^= 1 << (pos % 64)
	*m.records.rows.edit(pos) = 0
	m.used, m.garbage = m.used-size, m.garbage+size
	return pos
}

const (
	overheadBytes = 40 // a key's share of the index and the row table
	garbageMin    = 16 << 10
	reclaimStep   = 16 // the positions that reclaim copies for each write or purge
)

// reclaim copies some more records to the successor, which replaces m once it has them all. That frees the index, the
// tables and the chunks alike, and no command waits for long.
func (m *memory) reclaim() {
	next, end := m.successor, min(m.copied+reclaimStep, m.records.len())
	for pos, row := range m.numbers.from(m.copied, end) {
		m.moved = append(m.moved, uint32(next.records.len()))
		if m.records.purged(pos) {
			continue
		}
		it := m.records.at(pos).item()
		it.row = row
		next.set(next.lookup(it.key), &it)
	}
	if m.copied = end; end == m.records.len() {
		next.index.grown = m.index.grown + 1 // the pipeline's guesses point into the old index
		m.renumberSorted(append(m.moved, uint32(next.records.len())))
		next.sorted = m.sorted
		*m = *next
	}
}

// orderStep is the most records that one query or command sorts, which takes about ten milliseconds.
const orderStep = 8192

// sort implements store.
func (m *memory) sort(deleted bool, n int) bool {
	s := &m.sorted[btoi(deleted)]
	var buffer [searchBatch]int
	batch := buffer[:0]
	for ; s.end < m.records.len(); s.end++ {
		if m.records.purged(s.end) || !deleted && m.graves[s.end/64]&(1<<(s.end%64)) != 0 {
			continue
		}
		if n--; n < 0 {
			break
		}
		batch = append(batch, s.end)
		if len(batch) == searchBatch {
			s.insertKeys(&m.records, batch)
			batch = batch[:0]
		}
	}
	s.insertKeys(&m.records, batch)
	return s.end == m.records.len()
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// keys implements store.
func (m *memory) keys(from []byte, deleted bool) iter.Seq[record] {
	m.sort(deleted, math.MaxInt)
	return m.sorted[btoi(deleted)].from(&m.records, m.before(from))
}

// expiring implements store.
func (m *memory) expiring() iter.Seq[record] {
	return m.expiry.from(&m.records, func(uint32) bool { return false })
}

// deleted implements store.
func (m *memory) deleted() iter.Seq[record] {
	return func(yield func(record) bool) {
		for i, word := range m.graves {
			for ; word != 0; word &= word - 1 {
				if !yield(m.records.at(64*i + bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}

// rows implements store.
func (m *memory) rows(from uint64) iter.Seq2[uint64, record] {
	return func(yield func(uint64, record) bool) {
		first := sort.Search(m.records.len(), func(pos int) bool { return m.numbers.at(pos) >= from })
		for pos, row := range m.numbers.from(first, m.records.len()) {
			if !m.records.purged(pos) && !yield(row, m.records.at(pos)) {
				return
			}
		}
	}
}

// rowNumbers maps positions to rows. It has an element wherever rows were skipped, so it is empty until keys are
// purged. Elements never change, so snapshots can share them.
type rowNumbers []rowSkip

// rowSkip says that, from pos on, rows are higher than positions by offset.
type rowSkip struct {
	pos    int
	offset uint64
}

// add gives a row to the next position.
func (n *rowNumbers) add(pos int, row uint64) {
	if offset := row - uint64(pos); offset != 0 && (len(*n) == 0 || (*n)[len(*n)-1].offset != offset) {
		*n = append(*n, rowSkip{pos, offset})
	}
}

func (n rowNumbers) at(pos int) uint64 {
	if i := sort.Search(len(n), func(i int) bool { return n[i].pos > pos }); i > 0 {
		return uint64(pos) + n[i-1].offset
	}
	return uint64(pos)
}

// from yields the positions from first up to but excluding end, with their rows.
func (n rowNumbers) from(first, end int) iter.Seq2[int, uint64] {
	return func(yield func(int, uint64) bool) {
		for pos := first; pos < end && yield(pos, n.at(pos)); pos++ {
		}
	}
}

// peek implements store.
func (m *memory) peek(key []byte) record { return m.lookup(key) }

// lookupDeleted implements store.
func (m *memory) lookupDeleted(key []byte) record { return m.lookup(key) }

// remember implements store.
func (m *memory) remember(record) {}
