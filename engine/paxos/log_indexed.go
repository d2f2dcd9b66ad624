package paxos

import "github.com/paxbench/paxbench/wire"

// This file holds the part of a slotLog below its ring. Those slots are in the chosen prefix, and a sparseIndex describes
// them. One of them has an entry only while it is in use.

// first returns the first untrimmed slot.
func (l *slotLog) first() wire.Slot {
	if x := &l.eviction.index; !x.empty() {
		return x.runs[0].first
	}
	return l.base
}

// isEvicted reports whether the value of slot s is only on disk.
func (l *slotLog) isEvicted(s wire.Slot) bool {
	if e := l.get(s); e != nil {
		return e.frame == evicted
	}
	return l.eviction.index.has(s)
}

// indexBase moves the first slot of the ring, which must be delivered, to the index.
func (l *slotLog) indexBase() {
	e := l.get(l.base)
	l.eviction.index.add(l.base, e)
	l.eviction.last = max(l.eviction.last, l.base)
	if e.frame != evicted {
		l.keepEntry(l.base, *e)
	}
	*e = entry{}
	l.base++
	l.count--
}

// keepEntry gives the indexed slot s an entry.
func (l *slotLog) keepEntry(s wire.Slot, e entry) *entry {
	if l.eviction.entries == nil {
		l.eviction.entries = map[wire.Slot]*entry{}
	}
	l.eviction.entries[s] = &e
	return &e
}

// dropEntry drops e, the entry of the indexed slot s.
func (l *slotLog) dropEntry(s wire.Slot, e *entry) {
	ev := &l.eviction
	if e.frame != evicted {
		l.evict(e)
	}
	ev.index.setBallot(s, e.ballot) // a new leader may have had us vote again
	delete(ev.entries, s)
	if len(ev.entries) == 0 {
		ev.entries = nil // a map never shrinks
	}
}

// dropIndexed forgets the indexed slots up to and including s.
func (l *slotLog) dropIndexed(s wire.Slot) {
	ev := &l.eviction
	for slot, e := range ev.entries {
		if slot <= s {
			l.dropEntry(slot, e)
		}
	}
	before := ev.index.bytes()
	ev.index.dropTo(s)
	l.countIndexed(ev.index.bytes() - before)
}

// countIndexed adds evicted bytes of the chosen prefix to the log's totals.
func (l *slotLog) countIndexed(bytes int64) {
	l.bytes += bytes
	l.prefixBytes += bytes
	l.eviction.bytes += bytes
}

// chosenAt returns the tick at which slot s joined the chosen prefix. It may be too early for an indexed slot.
func (l *slotLog) chosenAt(s wire.Slot) (tick uint64, ok bool) {
	if x := &l.eviction.index; x.has(s) {
		return x.marks[x.markAt(s)].chosenAt, true
	}
	if e := l.get(s); e != nil && e.prefix {
		return e.chosenAt, true
	}
	return 0, false
}

// checksumAt returns the log checksum up to slot s, or 0 if it is unknown. For an indexed slot it needs the values since
// the previous mark, and lacks is the first of them that is evicted.
func (l *slotLog) checksumAt(s wire.Slot) (checksum uint32, lacks wire.Slot) {
	x := &l.eviction.index
	if !x.has(s) {
		if e := l.get(s); e != nil && e.prefix {
			return e.checksum, 0
		}
		return 0, 0
	}
	from := x.marks[x.markAt(s+1)-1]
	checksum = from.checksum
	for slot := from.slot + 1; slot <= s && checksum != 0; slot++ {
		if l.isEvicted(slot) {
			return 0, slot
		}
		checksum = nextChecksum(checksum, slot, l.get(slot).frame)
	}
	return checksum, 0
}
