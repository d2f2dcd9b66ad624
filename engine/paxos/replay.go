package paxos

import "github.com/paxbench/paxbench/wire"

// This file lets a replica start from a log that does not fit in memory. Load evicts each value once its slot is chosen.
// The replica works as usual, but leaves those slots out of Output.Chosen. The caller reads their records again, as fast
// as its state machine applies them, and passes them to Replay. Until then, it must hold back the later slots.

// replay is the range of loaded slots that are chosen, but that the caller lacks. It is zero if there are none.
type replay struct {
	next, last wire.Slot
	checksum   uint32 // the log checksum up to the slot before next, or 0 if it is unknown
}

func (r *replay) has(s wire.Slot) bool { return r.next <= s && s <= r.last }

// skipTo removes the slots up to s. checksum is the log checksum up to s, or 0.
func (r *replay) skipTo(s wire.Slot, checksum uint32) {
	if s < r.next {
		return
	}
	r.next = s + 1
	r.checksum = checksum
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
		st.keep -= int64(e.size) + slotOverhead
		if st.keep < 0 && st.replay.next == 0 {
			st.replay = replay{next: slot, checksum: st.checksum}
		}
		st.checksum = nextChecksum(st.checksum, slot, e.frame)
		e.checksum = st.checksum
		if st.keep < 0 {
			st.replay.last = slot
			s.indexTo(slot)
		}
	}
}

// indexTo moves the slots up to last to the index. The values that New needs stay in memory until the first Evict: the
// ones before the replay, and membership changes.
func (s *State) indexTo(last wire.Slot) {
	for l := &s.log; l.base <= last; l.indexBase() {
		e := l.get(l.base)
		l.deliver(e)
		if s.stream.replay.has(l.base) && !e.value().IsMembers() {
			l.evict(e)
		} else {
			l.eviction.noteReloaded(l.base, e)
		}
	}
}

// Replaying reports whether the caller must pass more records to Replay.
func (r *Replica) Replaying() bool { return r.learner.replay.next != 0 }

// NextReplay returns the slots whose records Replay needs next. They take about the given bytes, unless there is only
// one. Both results are 0 if the replica is not Replaying.
func (r *Replica) NextReplay(bytes int64) (first, last wire.Slot) {
	if !r.Replaying() {
		return 0, 0
	}
	first = r.learner.replay.next
	for last = first; last < min(r.learner.replay.last, first+reloadSlots-1); last++ {
		if r.ChosenBytes(first, last+1) > bytes {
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
	if r.log.isEvicted(rec.Slot) {
		if !r.wasEvicted(rec) {
			return c, false
		}
		e = &entry{ballot: rec.Ballot, frame: rec.Frame}
	}
	c = e.asChosen(rec.Slot, e.frame.Retain())
	c.Checksum = nextChecksum(r.learner.replay.checksum, rec.Slot, c.Frame)
	r.learner.replay.skipTo(rec.Slot, c.Checksum)
	return c, true
}
