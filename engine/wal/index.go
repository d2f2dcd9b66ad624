package wal

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file holds the sparse index from slots to the places of their votes. It has one span for many votes, so the log
// may be far larger than memory. Reread scans the spans that may hold the slots that it needs.
const (
	// A span ends after spanVotes votes, or before scanning it would cost more than reading spanBytes.
	spanVotes = 1024
	spanBytes = 512 << 10

	// A vote joins one of its group's last openSpans spans, if it is within spanReach slots of it. A node that catches up
	// writes old and new slots in turn, and one span for both would have to be scanned for every slot between them.
	openSpans = 4
	spanReach = 128

	// gapMin is the number of bytes that cost as much to scan as a separate read does.
	gapMin = 4 << 10
	// gapsBytesMax bounds span.gaps for all groups together. Beyond it, the oldest spans are scanned with their gaps.
	gapsBytesMax = 8 << 20
)

// span is a part of a segment that holds votes of one Paxos group, and possibly other records between them.
type span struct {
	first, last wire.Slot // the lowest and the highest slot
	segment     uint64
	from, to    int64 // the start of the first vote, and the end of the last
	votes       int32
	cost        int32 // bytes to scan, with gapMin for each gap
	closed      bool  // a scan has failed, so further votes must not depend on this span

	// gaps lists the long stretches of other records, as pairs of uvarints: bytes to scan, then bytes to skip. Without it,
	// each of many busy groups would scan the records of all. The pairs end at the offset resume.
	gaps   []byte
	resume int64
}

// location is the position of a record in the log.
type location struct {
	segment uint64
	offset  int64
}

func (a location) before(b location) bool {
	return a.segment < b.segment || a.segment == b.segment && a.offset < b.offset
}

// takes reports whether a vote of the given slot and size may join the span.
func (s *span) takes(slot wire.Slot, at location, size int) bool {
	near := slot+spanReach >= s.first && slot <= s.last+spanReach
	full := s.closed || s.votes >= spanVotes || int(s.cost)+size > spanBytes
	return s.segment == at.segment && near && !full
}

// add extends the span to a vote.
func (s *span) add(slot wire.Slot, offset int64, size int) {
	gap := offset - s.to
	if gap > gapMin {
		s.gaps = binary.AppendUvarint(s.gaps, uint64(s.to-s.resume))
		s.gaps = binary.AppendUvarint(s.gaps, uint64(gap))
		s.resume = offset
	}
	s.first = min(s.first, slot)
	s.last = max(s.last, slot)
	s.to = offset + int64(size)
	s.votes++
	s.cost += int32(min(gap, gapMin)) + int32(size)
}

// parts yields the start and the end of each range of bytes to scan.
func (s *span) parts() iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		from := s.from
		for p := s.gaps; len(p) > 0; {
			scan, n := binary.Uvarint(p)
			skip, m := binary.Uvarint(p[n:])
			if !yield(from, from+int64(scan)) {
				return
			}
			from += int64(scan + skip)
			p = p[n+m:]
		}
		yield(from, s.to)
	}
}

// indexAll indexes recs, which were written one after the other from the given location.
func (s *groupSet) indexAll(recs []wire.Record, at location) {
	for i := range recs {
		s.index(&recs[i], at)
		at.offset += int64(recs[i].Frame.Len())
	}
}

// index updates the index for the record r.
func (s *groupSet) index(r *wire.Record, at location) {
	if r.Kind == wire.KindRecTrim {
		s.trimIndex(s.get(r.Group), r.Slot)
	}
	if !isVote(r.Kind) {
		return
	}
	sp := s.get(r.Group).spanFor(r.Slot, at, r.Frame.Len())
	s.gapsBytes -= cap(sp.gaps)
	sp.add(r.Slot, at.offset, r.Frame.Len())
	s.gapsBytes += cap(sp.gaps)
	for s.gapsBytes > gapsBytesMax {
		s.dropOldestGaps()
	}
}

// spanFor returns the span that a vote joins, which may be a new one.
func (g *groupState) spanFor(slot wire.Slot, at location, size int) *span {
	for i := len(g.spans) - 1; i >= max(len(g.spans)-openSpans, 0); i-- {
		if g.spans[i].takes(slot, at, size) {
			return &g.spans[i]
		}
	}
	g.spans = append(g.spans, span{
		first: slot, last: slot, segment: at.segment, from: at.offset, to: at.offset, resume: at.offset,
	})
	return &g.spans[len(g.spans)-1]
}

// trimIndex drops the spans of g that have no slot above upTo.
func (s *groupSet) trimIndex(g *groupState, upTo wire.Slot) {
	g.spans = slices.DeleteFunc(g.spans, func(sp span) bool {
		if sp.last <= upTo {
			s.gapsBytes -= cap(sp.gaps)
		}
		return sp.last <= upTo
	})
}

// dropOldestGaps forgets the gaps in the oldest segment that has any.
func (s *groupSet) dropOldestGaps() {
	oldest := ^uint64(0)
	for _, g := range s.sorted {
		if i := slices.IndexFunc(g.spans, func(sp span) bool { return sp.gaps != nil }); i >= 0 {
			oldest = min(oldest, g.spans[i].segment)
		}
	}
	for _, g := range s.sorted {
		for i := 0; i < len(g.spans) && g.spans[i].segment <= oldest; i++ {
			sp := &g.spans[i]
			s.gapsBytes -= cap(sp.gaps)
			sp.gaps = nil
			sp.resume = sp.from
		}
	}
}
