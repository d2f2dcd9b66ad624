package paxos

import "github.com/paxbench/paxbench/wire"

// This file lets several replicas share a node's memory. Safety does not depend on it: a value that is refused for lack
// of memory appears lost to its sender.

// LimitMemory tells the replica how much memory it has now. In ModeMulti, ahead lowers Config.AheadBytesMax. The replica
// fetches about fetch bytes at a time, at most. Neither limit applies to the first slot above the chosen prefix, so the
// replica makes progress even if both are 0.
func (r *Replica) LimitMemory(ahead, fetch int64) {
	if r.c.Mode == ModeMulti {
		r.learner.aheadLimit = ahead
		r.learner.aheadHeld = r.log.ahead()
	}
	r.learner.fetchLimit = int(min(fetch, fetchAheadBytes))
}

// LimitReplies bounds the memory for promises and recovery replies. Until the next call, the replica sends about send bytes
// of votes, but at least one vote in each reply. Once it has collected hold bytes, it catches up instead of collecting votes
// in slots that are already chosen.
func (r controls) LimitReplies(send, hold int64) {
	r.acceptor.replyRoom = send
	r.promises.limit = hold
}

// Memory returns the bytes of the values above the chosen prefix, and of the applied values that Evict could release.
// Both are 0 for a replica that does not evict, whose whole log stays in memory.
func (r *Replica) Memory() (ahead, applied int64) {
	if r.c.Mode != ModeMulti || r.onlyVotes() {
		return 0, 0
	}
	l := &r.log
	last := max(r.learner.applied, l.base-1)
	slots := max(int64(last+1)-int64(max(l.eviction.next, l.base)), 0) + int64(len(l.eviction.reloaded))
	return l.ahead(), max(l.prefixBytes-l.bytesAbove(last)-l.eviction.bytes, 0) + slots*slotOverhead
}

// ChosenBytes returns the size of the slots first through last, which must be in the chosen prefix. For slots that are
// only on disk, it is an estimate.
func (r *Replica) ChosenBytes(first, last wire.Slot) int64 {
	return max(r.log.bytesAbove(first-1)-r.log.bytesAbove(last), 0)
}

// LogBytes returns Status().LogBytes, at less cost.
func (r *Replica) LogBytes() int64 { return r.log.bytes }
