package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Eviction keeps only the most recent values of the log in memory. The records on disk hold the same bytes.
//
// An evicted slot still counts as a vote, so the protocol is unchanged. A message whose reply needs an evicted value is
// ignored until the caller has reloaded the value. To the sender the message appears delayed or lost, which Paxos
// tolerates.

// evicted is the placeholder in entry.frame for a frame that is only on disk. It is empty, so any attempt to read its
// value panics.
var evicted = new(wire.Buffer)

// eviction tracks which of a log's values are evicted.
//
// Invariant: every evicted slot s is applied or was chosen before the start (replay.go), and first <= s <= last.
type eviction struct {
	first wire.Slot // lower slots cannot be read back, and stay in memory until they are trimmed (see State.Retain)
	last  wire.Slot
	next  wire.Slot // slot at which Evict resumes
	bytes int64

	reloaded      []reloaded // evicted slots that are in memory again, oldest first
	reloadedBytes int64
}

type reloaded struct {
	slot wire.Slot
	size int32
}

// Evict releases the values of applied slots from memory. keep is the number of bytes of the most recent values to
// retain. The caller must be able to read back the records that it received from Output (see Lacks). Only ModeMulti
// evicts.
func (r *Replica) Evict(keep int64) { r.EvictBut(keep, 0) }

// EvictBut is like Evict, but also retains keepReloaded bytes of the values that were reloaded last.
func (r *Replica) EvictBut(keep, keepReloaded int64) {
	l, ev := &r.log, &r.log.eviction
	if l.bytes-ev.bytes < keep && ev.reloadedBytes <= keepReloaded {
		return
	}
	end := l.get(r.learner.applied) // nil if no applied slot is left, in which case the last loop does nothing
	// A candidate must not evict. Phase 1 needs the values of our own votes to compare them with the peers' votes, even
	// in slots that have been chosen since phase 1 began.
	if r.c.Mode != ModeMulti || r.onlyVotes() ||
		r.election.role == Preparing && !plant.Is(plant.CandidateEvicts) {
		return
	}
	for ; ev.reloadedBytes > keepReloaded; ev.reloaded = ev.reloaded[1:] {
		ev.reloadedBytes -= int64(ev.reloaded[0].size)
		if e := l.get(ev.reloaded[0].slot); e != nil && e.frame != evicted {
			l.evict(e)
		}
	}
	for ev.next = max(ev.next, ev.first, l.base); ev.next <= r.learner.applied; ev.next++ {
		e := l.get(ev.next)
		if end.delivered-e.delivered < keep {
			return
		}
		if e.frame != evicted {
			l.evict(e)
			ev.last = max(ev.last, ev.next)
		}
	}
}

// evict replaces e's frame with the placeholder.
func (l *slotLog) evict(e *entry) {
	e.crc = crcOf(e.frame)
	e.frame.Release()
	e.frame = evicted
	l.eviction.bytes += int64(e.size)
}

func crcOf(f *wire.Buffer) uint32 {
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil {
		panic("BUG: paxos: invalid frame in the log: " + err.Error())
	}
	return h.CRC
}

// Lacks returns the first evicted slot whose value may be needed to reply to m, or 0 if there is none. Step ignores m
// while there is such a slot. The caller should Reload the slot, or Trim it if its record cannot be read.
func (r *Replica) Lacks(m *wire.Message) wire.Slot {
	if m.Slot > r.log.eviction.last {
		return 0
	}
	switch {
	case (m.Kind == wire.KindAccept || m.Kind == wire.KindPrepare) && r.acceptor.refuses(m.Ballot):
		return 0
	case m.Kind == wire.KindAccept:
		return r.Evicted(m.Slot, m.Slot)
	case m.Kind == wire.KindFetch:
		return r.lacksForFetch(m, m.Until)
	case m.Kind == wire.KindHealRequest && !r.recovery.near(m) && !r.recovery.skipsTrimmed(m):
		return r.lacksForFetch(m, r.learner.chosen)
	case m.Kind == wire.KindHealRequest, m.Kind == wire.KindPrepare && !plant.Is(plant.EvictedIsNoVote):
		return r.lacksToReport(m.Slot)
	}
	return 0
}

func (r *Replica) lacksForFetch(m *wire.Message, until wire.Slot) (lacks wire.Slot) {
	if from := r.index(m.From); from >= 0 && m.Slot > r.learner.trimmed { // otherwise the reply will be a snapshot
		r.learner.eachInReply(m, until, from, func(s wire.Slot, e *entry) bool {
			if e.frame == evicted {
				lacks = s
			}
			return lacks == 0
		})
	}
	return lacks
}

// lacksToReport returns the first evicted slot >= first whose value a promise may need, or 0 if there is none.
//
// It must scan at least as far as cutPromise reads for one reply. A reply has up to PromiseBurst messages, and each
// message holds up to PromiseBytes of votes, or a single vote if that vote is larger.
func (r *Replica) lacksToReport(first wire.Slot) wire.Slot {
	budget := PromiseBurst * r.c.PromiseBytes
	for s := max(first, r.log.base); s <= r.log.eviction.last && budget >= 0; s++ {
		e := r.log.get(s)
		if e.frame == evicted {
			return s
		}
		budget -= min(len(e.value().Bytes()), r.c.PromiseBytes)
	}
	return 0
}

// Evicted returns the first evicted slot in the range first through last, or 0 if there is none.
func (r *Replica) Evicted(first, last wire.Slot) wire.Slot {
	for s := max(first, r.log.base); s <= min(last, r.log.eviction.last); s++ {
		if r.log.get(s).frame == evicted {
			return s
		}
	}
	return 0
}

// reloadSlots is the maximum number of slots that are read back from disk at once (see EvictedRun). The size of the
// read is also limited, to about fetchBytes.
const reloadSlots = 1024

// EvictedRun returns the end of a run of consecutive evicted slots that is worth reloading in one read. first is the
// evicted slot at which the run starts.
func (r *Replica) EvictedRun(first wire.Slot) (last wire.Slot) {
	bytes := 0
	for last = first; ; last++ {
		bytes += int(r.log.get(last).size)
		if e := r.log.get(last + 1); e == nil || e.frame != evicted || bytes >= fetchBytes ||
			last+1-first >= reloadSlots {
			return last
		}
	}
}

// Reload restores the value of an evicted slot from rec. It ignores a record that does not match the evicted frame. The
// caller must have checked the frame's CRC, and keeps its own reference to the frame.
func (r *Replica) Reload(rec *wire.Record) {
	e, ev := r.log.get(rec.Slot), &r.log.eviction
	if e == nil || e.frame != evicted || !r.isRecordOf(e, rec) {
		return
	}
	r.log.put(e, rec.Frame.Retain(), e.ballot)
	ev.reloaded, ev.reloadedBytes = append(ev.reloaded, reloaded{rec.Slot, e.size}), ev.reloadedBytes+int64(e.size)
}

// isRecordOf reports whether rec holds the frame that was evicted from e.
func (r *Replica) isRecordOf(e *entry, rec *wire.Record) bool {
	return rec.Group == r.c.Group && rec.Ballot == e.ballot && crcOf(rec.Frame) == e.crc
}
