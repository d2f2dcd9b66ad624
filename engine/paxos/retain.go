package paxos

import "github.com/paxbench/paxbench/wire"

// This file keeps the log before the snapshot across a restart, so that a peer that lags by a few slots needs no
// snapshot.
//
// The votes in those slots hold the chosen values only if a promise record says so (see Replica.Saving). The snapshot
// itself proves nothing about them: it may have come from a peer, or have become durable before the last records did.

// Retain makes Load keep the untrimmed slots before the snapshot. Call it before Load. In ModeMulti they count as
// evicted, so the caller must be able to read back the loaded records (see Replica.Lacks).
func (s *State) Retain(m Mode) {
	s.older, s.reloads = &slotLog{ring: make([]entry, ringMin), floats: true}, m == ModeMulti
}

// loadOlder keeps the value of a slot that the snapshot covers.
func (s *State) loadOlder(r *wire.Record) {
	l := s.older
	if l == nil || r.Slot <= s.trimmed {
		return
	}
	if s.reloads {
		l.eviction.index.add(r.Slot, &entry{ballot: r.Ballot, size: int32(r.Frame.Len())})
		return
	}
	if l.count > 0 && r.Slot+2*wire.SlotsAheadMax < l.base {
		return
	}
	if r.Slot > l.last()+2*wire.SlotsAheadMax { // a snapshot has skipped the slots between
		l.dropTo(l.last())
	}
	l.put(l.ensure(r.Slot), r.Frame.Retain(), r.Ballot)
}

// proven reports whether the records show that each untrimmed slot up to the snapshot holds its chosen value.
func (s *State) proven() bool {
	return s.trimmed >= s.snapshot || s.recorded >= s.snapshot && !s.mayBeOldLog()
}

// retain moves the slots before the snapshot into the log, as far back as it has no gap, and returns the last slot that
// it leaves out.
func (s *State) retain() (trimmed wire.Slot) {
	l, older := &s.log, s.older
	if l.eviction.first = l.last() + 1; older == nil {
		return s.snapshot
	}
	if s.reloads {
		return s.retainIndexed()
	}
	defer older.dropTo(older.last())
	for trimmed = s.snapshot; s.proven() && older.get(trimmed) != nil && older.get(trimmed).frame != nil; {
		trimmed--
	}
	l.float(trimmed + 1)
	for slot := trimmed + 1; slot <= s.snapshot; slot++ {
		e, from := l.ensure(slot), older.get(slot)
		*e, *from = *from, entry{}
		e.chosen = true
		l.bytes += int64(e.size)
		l.deliver(e)
	}
	return trimmed
}

// retainIndexed is retain for slots that are only on disk.
func (s *State) retainIndexed() (trimmed wire.Slot) {
	ev := &s.log.eviction
	older := s.older.eviction.index
	s.older = nil
	ev.first = 0
	trimmed = older.gapBefore(s.snapshot)
	if !s.proven() || trimmed == s.snapshot {
		return s.snapshot
	}
	older.dropTo(trimmed)
	s.log.countIndexed(older.bytes())
	ev.index.prepend(older)
	ev.last = max(ev.last, s.snapshot)
	return trimmed
}
