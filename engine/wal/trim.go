package wal

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Trim tells the log that a durable snapshot covers Paxos group g's slots below the given one. Segments that no group
// needs any more are then obsolete. They are kept for reuse or removed, oldest first.
//
// Trim appends a trim record and calls Sync. If the record makes a segment obsolete, Trim makes the record durable
// first, whatever the fsync policy. The header written with the record names the oldest segment still needed, which
// lets replay tell a removed segment from a lost one.
//
// After a *FullError, no trim record was written and no segment was freed. The log remembers the requested slot, so the
// group's next Trim also does the work of the failed one.
func (l *Log) Trim(g wire.GroupID, below wire.Slot) error {
	if err := l.ready(); err != nil {
		return err
	}
	if below == 0 {
		return nil
	}
	s := l.groups.get(g)
	s.asked = max(s.asked, below-1)
	s.places.trim(below)
	if s.asked <= s.trimmed && l.unneeded() == 0 {
		return nil
	}
	if err := l.catchUp(); err != nil {
		return err
	}
	rec := wire.TrimRecord(l.id.Cluster, g, l.id.Node, max(s.asked, s.trimmed))
	defer rec.Frame.Release()
	defer l.noteHolders()
	n, err := l.writeMark(s, rec)
	if err != nil {
		return err
	}
	if n == 0 {
		// Without a sync, the next record would extend this record's commit group. That takes two writes, and a process
		// that is killed between them leaves a torn tail, from which not every member can recover.
		_, err := l.Sync()
		return err
	}
	freed := append([]segment(nil), l.sealed[:n]...)
	l.sealed = append(l.sealed[:0], l.sealed[n:]...)
	l.stats.live.Add(-int64(n))
	for _, s := range freed {
		l.stats.size.Add(-s.size)
	}
	if !plant.Is(plant.SegmentReusedEarly) {
		if err := l.flush(); err != nil {
			return err
		}
	}
	return l.spareManager.recycle(freed)
}

// writeMark writes the trim record rec and returns the number of segments that it makes obsolete. The header written
// with the record must name the new oldest segment, so writeMark advances s.trimmed and l.oldest before it writes. It
// restores both if the write fails. Otherwise the next header would declare segments obsolete without a trim record
// that covers their votes.
func (l *Log) writeMark(s *groupState, rec wire.Record) (n int, err error) {
	recs := []wire.Record{rec}
	if fits, _ := l.fit(recs); fits == 0 {
		if err := l.rotate(rec.Frame.Len()); err != nil {
			return 0, err
		}
	}
	was := s.trimmed
	s.trimmed = rec.Slot
	n = l.unneeded()
	l.oldest += uint64(n)
	if err = l.write(recs, rec.Frame.Len()); err == nil {
		return n, nil
	}
	if plant.Is(plant.TrimMarkForgotten) {
		l.sealed = l.sealed[n:]
		return n, err
	}
	s.trimmed = was
	l.oldest -= uint64(n)
	return n, err
}

// unneeded returns how many of the oldest segments are no longer needed by any Paxos group. It stops counting at the
// first segment that is still needed. The log must have no gaps, because each segment passes its promises and trim
// points on to the next one.
func (l *Log) unneeded() (n int) {
	for n < len(l.sealed) && !l.groups.needed(l.sealed[n].max) {
		n++
	}
	return n
}

// noteHolders recomputes the value that Holders returns.
func (l *Log) noteHolders() {
	held := int64(0)
	for _, s := range l.sealed { // add up the sizes, because a log's first segments are smaller than the later ones
		held += s.size
	}
	if l.c.HoldMax == 0 || held <= int64(l.c.HoldMax)*l.c.SegmentBytes {
		l.holders.Store(nil)
		return
	}
	var ids []wire.GroupID
	for _, m := range l.sealed[0].max {
		if m.slot > l.groups.byID[m.group].trimmed {
			ids = append(ids, m.group)
		}
	}
	l.holders.Store(&ids)
}

// Holders returns the Paxos groups that still have untrimmed votes in the oldest segment, or nil if the log's size is
// within Config.HoldMax. Segments are freed oldest first, so until these groups are trimmed, no later segment can be
// freed either. This typically happens with a group that rarely writes. Holders is safe to call from any goroutine.
func (l *Log) Holders() []wire.GroupID {
	if ids := l.holders.Load(); ids != nil {
		return *ids
	}
	return nil
}
