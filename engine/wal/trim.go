package wal

import (
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Trim tells the log that a durable snapshot covers Paxos group g's slots below the given one. Segments that no group
// needs any more are then obsolete. They are kept for reuse or removed, oldest first.
//
// Trim appends a trim record and calls Sync. The header written with the record names the oldest segment still needed,
// which lets replay tell a removed segment from a lost one.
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
	l.groups.trimIndex(s, below-1)
	if s.asked <= s.trimmed && l.unneeded(nil) == 0 {
		return nil
	}
	rec := wire.TrimRecord(l.id.Cluster, g, l.id.Node, max(s.asked, s.trimmed))
	defer rec.Frame.Release()
	_, err := l.Append([]wire.Record{rec})
	if err == nil {
		_, err = l.Sync()
	}
	return err
}

func isTrim(r wire.Record) bool { return r.Kind == wire.KindRecTrim }

// obsoleteAfter returns how many segments the trim records among recs make obsolete. It changes nothing, because the
// write may fail. The next header would then declare segments obsolete without a trim record that covers their votes.
func (l *Log) obsoleteAfter(recs []wire.Record) int {
	if !slices.ContainsFunc(recs, isTrim) {
		return 0
	}
	trims := slices.DeleteFunc(slices.Clone(recs), func(r wire.Record) bool { return !isTrim(r) })
	n := l.unneeded(trims)
	if plant.Is(plant.TrimMarkForgotten) {
		l.noteTrims(trims, n)
		return 0
	}
	return n
}

// unneeded returns how many of the oldest segments no Paxos group needs, given some more trim records. It stops counting
// at the first segment that is still needed. The log must have no gaps, because each segment passes its promises and trim
// points on to the next one.
func (l *Log) unneeded(trims []wire.Record) (n int) {
	needed := func(m slotMax) bool {
		return m.slot > l.groups.byID[m.group].trimmed &&
			!slices.ContainsFunc(trims, func(r wire.Record) bool { return r.Group == m.group && r.Slot >= m.slot })
	}
	for n < len(l.sealed) && !slices.ContainsFunc(l.sealed[n].max, needed) {
		n++
	}
	return n
}

// noteTrims applies the trim records among recs, which have been written and make n segments obsolete.
func (l *Log) noteTrims(recs []wire.Record, n int) {
	if !slices.ContainsFunc(recs, isTrim) {
		return
	}
	for i := range recs {
		if isTrim(recs[i]) {
			l.groups.note(&recs[i])
		}
	}
	for _, s := range l.sealed[:n] {
		l.stats.live.Add(-1)
		l.stats.size.Add(-s.size)
	}
	l.obsolete = append(l.obsolete, l.sealed[:n]...)
	l.sealed, l.oldest = slices.Delete(l.sealed, 0, n), l.oldest+uint64(n)
	l.noteHolders()
}

// freeObsolete gives up the files of the obsolete segments. The header that declares them obsolete must be durable.
func (l *Log) freeObsolete() error {
	freed := l.obsolete
	if l.obsolete = nil; freed == nil {
		return nil
	}
	return l.spareManager.recycle(freed)
}

// noteHolders recomputes the value that Holders returns.
func (l *Log) noteHolders() {
	held := int64(0)
	for _, s := range l.sealed { // add up the sizes, because a log's first segments are smaller than the later ones
		held += s.size
	}
	if l.c.HoldMax == 0 || held <= l.holdBytes() {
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
