package wal

import (
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// groupState is the log's state for one Paxos group. The state is kept even after the segments that it came from are
// removed.
type groupState struct {
	id       wire.GroupID
	promised wire.Ballot // the highest ballot promised explicitly or by a vote, ignoring single-slot promises
	trimmed  wire.Slot   // slots up to and including this one are trimmed
	slotMax  wire.Slot   // highest slot with a vote or single-slot promise in the active segment, or 0
	// asked is the highest slot that the caller has asked Trim to discard. It is higher than g.trimmed until the trim
	// record has been written.
	asked wire.Slot

	incarnations []byte // the latest non-empty Incarnations field of a promise record

	spans []span // where the untrimmed votes are, oldest first
}

// groupSet holds the state of every Paxos group in the log. It supports lookup by ID and iteration in ID order.
type groupSet struct {
	byID   map[wire.GroupID]*groupState
	sorted []*groupState
	last   *groupState // caches the last lookup, since consecutive records usually share a group

	gapsBytes int // the capacity of span.gaps in all groups
}

func (s *groupSet) init() { s.byID = map[wire.GroupID]*groupState{} }

func (s *groupSet) release() { *s = groupSet{} }

func (s *groupSet) get(id wire.GroupID) *groupState {
	if s.last != nil && s.last.id == id {
		return s.last
	}
	g := s.byID[id]
	if g == nil {
		g = &groupState{id: id}
		s.byID[id] = g
		i, _ := slices.BinarySearchFunc(s.sorted, id, func(g *groupState, id wire.GroupID) int {
			return cmp.Compare(g.id, id)
		})
		s.sorted = slices.Insert(s.sorted, i, g)
	}
	s.last = g
	return g
}

// note updates the state of r's Paxos group.
//
// An Accept also counts as a promise, because an acceptor that voted at a ballot never votes at a lower one (Paxos Made
// Simple, section 2.2). A Learn records a value that was chosen elsewhere and promises nothing. A promise for a single
// slot raises slotMax, as a vote does, so that its segment is kept until the slot is trimmed.
func (s *groupSet) note(r *wire.Record) {
	g := s.get(r.Group)
	switch r.Kind {
	case wire.KindAccept:
		if r.Scope != wire.ScopeSlot {
			g.promised = max(g.promised, r.Ballot)
		}
		g.slotMax = max(g.slotMax, r.Slot)
	case wire.KindLearn, wire.KindRecVote:
		g.slotMax = max(g.slotMax, r.Slot)
	case wire.KindRecPromise:
		if r.Slot == 0 {
			g.promised = max(g.promised, r.Ballot)
		}
		g.slotMax = max(g.slotMax, r.Slot)
		if len(r.Incarnations) > 0 {
			g.incarnations = append(g.incarnations[:0], r.Incarnations...)
		}
	case wire.KindRecTrim:
		g.trimmed = max(g.trimmed, r.Slot)
	}
}

// drainMax returns the highest slot that each Paxos group has in the active segment, and resets those values for the
// next segment.
func (s *groupSet) drainMax() []slotMax {
	var all []slotMax
	for _, g := range s.sorted {
		if g.slotMax > 0 {
			all = append(all, slotMax{g.id, g.slotMax})
			g.slotMax = 0
		}
	}
	return all
}

// opening returns the records that start every segment: the membership, and each Paxos group's promise and trim point.
// They carry over all state from older segments except the votes. The caller must release the frames.
func (l *Log) opening() []wire.Record {
	recs := []wire.Record{wire.MembersRecord(l.id.Cluster, l.id.Node, l.Members())}
	for _, g := range l.groups.sorted {
		if g.promised > 0 || len(g.incarnations) > 0 {
			recs = append(recs, wire.PromiseRecord(l.id.Cluster, g.id, l.id.Node, g.promised, 0, g.incarnations))
		}
		if g.trimmed > 0 {
			recs = append(recs, wire.TrimRecord(l.id.Cluster, g.id, l.id.Node, g.trimmed))
		}
	}
	return recs
}

// isVote reports whether a record of this kind holds a slot's value.
func isVote(k wire.Kind) bool {
	return k == wire.KindAccept || k == wire.KindLearn || k == wire.KindRecVote
}
