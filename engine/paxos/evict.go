package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Eviction keeps only a tail of the log's values in memory. The records on the disk have the same bytes.
//
// An evicted slot is still a vote, and the protocol doesn't change. A message whose answer needs an evicted value has
// no effect until the caller has reloaded it. To its sender that message is late or lost, which Paxos allows.

// evicted stands in an entry for a frame that is only on the disk. It has no bytes, so any use of its value panics.
var evicted = new(wire.Buffer)

// eviction is how far a log's values are evicted.
//
// Invariant: every evicted slot s is applied, and first <= s <= last.
type eviction struct {
	first wire.Slot // slots below were recovered at the start, and stay in memory until they are trimmed
	last  wire.Slot
	next  wire.Slot // where Evict goes on
	bytes int64
}

// Evict releases the values of applied slots, but for the last keep bytes of them. The caller must be able to read
// again the records that it has got from Output: see Lacks. Only ModeMulti evicts.
func (r *Replica) Evict(keep int64) {
	l, ev := &r.log, &r.log.eviction
	end := l.get(r.learner.applied)
	// A candidate merges its own votes with those that it has asked for, also in slots that were chosen since.
	if end == nil || r.c.Mode != ModeMulti || r.onlyVotes() || r.election.role == Preparing {
		return
	}
	for ev.next = max(ev.next, ev.first, l.base); ev.next <= r.learner.applied; ev.next++ {
		e := l.get(ev.next)
		if end.delivered-e.delivered < keep {
			return
		}
		if e.frame != evicted {
			e.crc = crcOf(e.frame)
			e.frame.Release()
			e.frame = evicted
			ev.last, ev.bytes = max(ev.last, ev.next), ev.bytes+int64(e.size)
		}
	}
}

func crcOf(f *wire.Buffer) uint32 {
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil {
		panic("BUG: paxos: a frame of the log: " + err.Error())
	}
	return h.CRC
}

// Lacks returns the first evicted slot whose value the answer to m may need; 0 if there is none. Step ignores m until
// then. The caller should Reload the slot, or Trim it if its record can't be read.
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
		return r.lacksToTeach(m.Slot, m.Until)
	case m.Kind == wire.KindHealRequest && !r.healing.near(m):
		return r.lacksToTeach(m.Slot, r.learner.chosen)
	case m.Kind == wire.KindHealRequest, m.Kind == wire.KindPrepare && !plant.Is(plant.EvictedIsNoVote):
		return r.lacksToReport(m.Slot)
	}
	return 0
}

func (r *Replica) lacksToTeach(first, until wire.Slot) wire.Slot {
	if first <= r.learner.trimmed { // the answer is a snapshot
		return 0
	}
	return r.Evicted(first, r.learner.lastTaught(first, until))
}

// lacksToReport looks at least as far as cutPromise does: a part holds PromiseBytes of votes, or one that is larger.
func (r *Replica) lacksToReport(first wire.Slot) wire.Slot {
	room := PromiseBurst * r.c.PromiseBytes
	for s := max(first, r.log.base); s <= r.log.eviction.last && room >= 0; s++ {
		e := r.log.get(s)
		if e.frame == evicted {
			return s
		}
		room -= min(len(e.value().Bytes()), r.c.PromiseBytes)
	}
	return 0
}

// Evicted returns the first evicted slot among first to last; 0 if there is none.
func (r *Replica) Evicted(first, last wire.Slot) wire.Slot {
	for s := max(first, r.log.base); s <= min(last, r.log.eviction.last); s++ {
		if r.log.get(s).frame == evicted {
			return s
		}
	}
	return 0
}

// reloadSlots bounds a run of EvictedRun, together with fetchBytes.
const reloadSlots = 1024

// EvictedRun returns the last slot that is worth reloading together with first, which is evicted.
func (r *Replica) EvictedRun(first wire.Slot) (last wire.Slot) {
	bytes := 0
	for last = first; ; last++ {
		bytes += int(r.log.get(last).size)
		if e := r.log.get(last + 1); e == nil || e.frame != evicted || bytes >= fetchBytes || last+1-first >= reloadSlots {
			return last
		}
	}
}

// Reload gives an evicted slot its value back. It ignores a record that is not the evicted one. The caller has checked
// the frame's CRC, and keeps its reference.
func (r *Replica) Reload(rec *wire.Record) {
	e, ev := r.log.get(rec.Slot), &r.log.eviction
	if e == nil || e.frame != evicted || rec.Group != r.c.Group || rec.Ballot != e.ballot || crcOf(rec.Frame) != e.crc {
		return
	}
	r.log.put(e, rec.Frame.Retain(), e.ballot)
	ev.next = min(ev.next, rec.Slot)
}
