package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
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
	reloadedBytes int64      // with slotOverhead for each

	index   sparseIndex          // the untrimmed slots below the ring
	entries map[wire.Slot]*entry // the indexed slots that are in reloaded or in sent
	sent    []wire.Slot          // indexed slots that are evicted again, but may be on their way to a peer; oldest first
}

// slotOverhead is about what a slot in memory takes beyond the bytes of its frame: its entry, and the rest of its buffer.
const slotOverhead = 256

// evictedKept is how many evicted slots stay in the ring, which has space for them anyway.
const evictedKept = ringMin / 4

// noteReloaded queues slot s, whose entry is e, to be evicted again.
func (ev *eviction) noteReloaded(s wire.Slot, e *entry) {
	ev.reloaded = append(ev.reloaded, reloaded{s, e.size})
	ev.reloadedBytes += int64(e.size) + slotOverhead
}

type reloaded struct {
	slot wire.Slot
	size int32
}

// Evict releases the values of applied slots from memory. keep is the number of bytes that the most recent values may
// take. The caller must be able to read back the records that it received from Output (see Lacks). Only ModeMulti
// evicts. It also retains keepReloaded bytes of the values that were reloaded last.
func (r *Replica) Evict(keep, keepReloaded int64) {
	// A candidate must not evict. Phase 1 needs the values of our own votes to compare them with the peers' votes, even
	// in slots that have been chosen since phase 1 began.
	if r.c.Mode != ModeMulti || r.onlyVotes() ||
		r.election.role == Preparing && !plant.Is(plant.CandidateEvicts) {
		return
	}
	r.evictReloaded(keepReloaded)
	r.evictApplied(keep)
	r.dropEvictedEntries()
}

// evictReloaded evicts the oldest reloaded values, until the others take at most keep bytes.
func (r *Replica) evictReloaded(keep int64) {
	l := &r.log
	for ev := &l.eviction; ev.reloadedBytes > keep; ev.reloaded = ev.reloaded[1:] {
		s := ev.reloaded[0].slot
		ev.reloadedBytes -= int64(ev.reloaded[0].size) + slotOverhead
		if e := l.get(s); e != nil && e.frame != evicted {
			l.evict(e)
		}
		if ev.entries[s] != nil {
			ev.sent = append(ev.sent, s)
		}
	}
}

// evictApplied evicts each value that is followed by at least keep bytes of applied ones.
func (r *Replica) evictApplied(keep int64) {
	l := &r.log
	ev := &l.eviction
	applied := r.learner.applied
	for ev.next = max(ev.next, ev.first, l.base); ev.next <= applied; ev.next++ {
		e := l.get(ev.next)
		if l.get(applied).delivered-e.delivered+int64(applied-ev.next)*slotOverhead < keep {
			return
		}
		if e.frame != evicted {
			l.evict(e)
			ev.last = max(ev.last, ev.next)
		}
	}
}

// dropEvictedEntries leaves evicted slots to the index. A slot keeps its entry while it is on its way to a peer, because
// each Fetch would otherwise have it read and sent again. A Fetch asks for at most fetchAheadSlots.
func (r *Replica) dropEvictedEntries() {
	l := &r.log
	ev := &l.eviction
	for l.base >= ev.first && l.base+evictedKept < ev.next {
		if ev.next-l.base <= fetchAheadSlots && r.inTransit(l.base) {
			break
		}
		l.indexBase()
		l.shrink()
	}
	for ; len(ev.sent) > 0; ev.sent = ev.sent[1:] {
		s := ev.sent[0]
		e := ev.entries[s]
		if e == nil || e.frame != evicted {
			continue
		}
		if len(ev.sent) <= fetchAheadSlots*len(r.peers) && r.inTransit(s) {
			break
		}
		l.dropEntry(s, e)
	}
}

// inTransit reports whether slot s, which must have an entry, may be on its way to a peer that has not learned it.
func (r *Replica) inTransit(s wire.Slot) bool {
	for i := range r.peers {
		if r.peers[i].prefix < s && r.onItsWay(r.log.get(s), i) {
			return true
		}
	}
	return false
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
	case m.Kind == wire.KindSum && m.Round&replyRequested != 0:
		_, lacks := r.log.checksumAt(m.Slot)
		return lacks
	case m.Kind == wire.KindFetch:
		return r.lacksForFetch(m, m.Until)
	case m.Kind == wire.KindHealRequest:
		return r.lacksToReply(m)
	case m.Kind == wire.KindPrepare && !plant.Is(plant.EvictedIsNoVote):
		return r.lacksToReport(m.Slot)
	}
	return 0
}

func (r *Replica) lacksForFetch(m *wire.Message, until wire.Slot) (lacks wire.Slot) {
	if from := r.index(m.From); from >= 0 && m.Slot > r.learner.trimmed { // otherwise the reply will be a snapshot
		r.learner.eachInReply(m, until, from, func(s wire.Slot, _ *entry) bool {
			if r.log.isEvicted(s) {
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
	room := max(r.acceptor.replyRoom, 1)
	for s := max(first, r.log.first()); s <= r.log.eviction.last && budget >= 0 && room > 0; s++ {
		if r.log.isEvicted(s) {
			return s
		}
		v := r.log.get(s).vote(s)
		budget -= min(len(v.Value.Bytes()), r.c.PromiseBytes)
		room -= int64(wire.VoteSize(v))
	}
	return 0
}

// Evicted returns the first evicted slot in the range first through last, or 0 if there is none.
func (r *Replica) Evicted(first, last wire.Slot) wire.Slot {
	for s := max(first, r.log.first()); s <= min(last, r.log.eviction.last); s++ {
		if r.log.isEvicted(s) {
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
	last = first
	for last+1-first < reloadSlots && r.log.isEvicted(last+1) && r.ChosenBytes(first, last) < fetchBytes {
		last++
	}
	return last
}

// Reload restores the value of an evicted slot from rec. It ignores a record that does not match the evicted frame. The
// caller must have checked the frame's CRC, and keeps its own reference to the frame.
func (r *Replica) Reload(rec *wire.Record) {
	l := &r.log
	if !l.isEvicted(rec.Slot) || !r.wasEvicted(rec) {
		return
	}
	e := l.get(rec.Slot)
	if e == nil {
		e = l.keepEntry(rec.Slot, entry{frame: evicted, size: int32(rec.Frame.Len()), chosen: true, prefix: true})
	}
	l.put(e, rec.Frame.Retain(), rec.Ballot)
	l.eviction.noteReloaded(rec.Slot, e)
}

// wasEvicted reports whether rec holds the vote that was evicted from its slot.
func (r *Replica) wasEvicted(rec *wire.Record) bool {
	isVote := rec.Kind == wire.KindAccept || rec.Kind == wire.KindLearn || rec.Kind == wire.KindRecVote
	if !isVote || rec.Group != r.c.Group {
		return false
	}
	e := r.log.get(rec.Slot)
	if e == nil {
		return rec.Ballot == r.log.eviction.index.ballot(rec.Slot)
	}
	return rec.Ballot == e.ballot && (rec.Slot < r.log.base || crcOf(rec.Frame) == e.crc)
}
