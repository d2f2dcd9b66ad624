package paxos

import "github.com/paxbench/paxbench/wire"

// This file lets a replica start from a log that does not fit in memory. Load evicts each value once its slot is chosen.
// The replica works as usual, but leaves those slots out of Output.Chosen. The caller reads their records again, as fast
// as its state machine applies them, and passes them to Replay. Until then, it must hold back the later slots.

// replay is the range of loaded slots that are chosen, but that the caller lacks. It is zero if there are none.
type replay struct{ next, last wire.Slot }

func (r *replay) has(s wire.Slot) bool { return r.next <= s && s <= r.last }

// skipTo removes the slots up to s.
func (r *replay) skipTo(s wire.Slot) {
	r.next = max(r.next, s+1)
	if r.next > r.last {
		*r = replay{}
	}
}

// streaming is the part of a State that evicts during Load.
type streaming struct {
	on       bool
	keep     int64  // bytes of chosen values that may still stay in memory
	checksum uint32 // the log checksum up to State.chosen, or 0 if it is unknown
	replay   replay
}

// Stream makes Load hold only the first keep bytes of the chosen values in memory. The caller must then pass the others to
// Replica.Replay. Call it after Retain and Checksum, and before Load. It has an effect only in ModeMulti.
func (s *State) Stream(keep int64) {
	s.stream = streaming{on: s.reloads, keep: keep, checksum: s.checksum}
}

// extendPrefix extends the chosen prefix as far as the records so far allow.
func (s *State) extendPrefix() {
	from, st := s.chosen, &s.stream
	s.chosen = extendPrefix(&s.log, from, s.told)
	for slot := from + 1; st.on && slot <= s.chosen; slot++ {
		e := s.log.get(slot)
		st.checksum = nextChecksum(st.checksum, slot, e)
		e.checksum = st.checksum
		st.keep -= int64(e.size)
		if st.keep >= 0 {
			continue
		}
		if st.replay.next == 0 {
			st.replay.next = slot
		}
		st.replay.last = slot
		s.evict(slot, e)
	}
}

// evict evicts the value of a slot that will be replayed. A membership change stays, because New needs it.
func (s *State) evict(slot wire.Slot, e *entry) {
	if s.stream.replay.has(slot) && !e.value().IsMembers() {
		s.log.evict(e)
		s.log.eviction.last = max(s.log.eviction.last, slot)
	}
}

// Replaying reports whether the caller must pass more records to Replay.
func (r *Replica) Replaying() bool { return r.learner.replay.next != 0 }

// NextReplay returns the slots whose records Replay needs next. They take at most the given bytes, unless there is only
// one. Both results are 0 if the replica is not Replaying.
func (r *Replica) NextReplay(bytes int64) (first, last wire.Slot) {
	if !r.Replaying() {
		return 0, 0
	}
	first = r.learner.replay.next
	bytes -= int64(r.log.get(first).size)
	for last = first; last < min(r.learner.replay.last, first+reloadSlots-1); last++ {
		bytes -= int64(r.log.get(last + 1).size)
		if bytes < 0 {
			break
		}
	}
	return first, last
}

// Replay returns the next slot of the replay if rec is its record. The caller must have checked the frame's CRC. It keeps
// its own reference to that frame, and gets one to the result's.
func (r *Replica) Replay(rec *wire.Record) (c Chosen, ok bool) {
	if !r.Replaying() || rec.Slot != r.learner.replay.next {
		return c, false
	}
	e := r.log.get(rec.Slot)
	frame := e.frame
	if frame == evicted {
		if !r.isRecordOf(e, rec) {
			return c, false
		}
		frame = rec.Frame
	}
	r.learner.replay.skipTo(rec.Slot)
	return e.asChosen(rec.Slot, frame.Retain()), true
}
