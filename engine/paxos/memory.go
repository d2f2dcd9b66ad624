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
	}
	r.learner.fetchLimit = int(min(fetch, fetchAheadBytes))
}

// Memory returns the bytes of the values above the chosen prefix, and of the applied values that Evict could release.
// Both are 0 for a replica that does not evict, whose whole log stays in memory.
func (r *Replica) Memory() (ahead, applied int64) {
	if r.c.Mode != ModeMulti || r.onlyVotes() {
		return 0, 0
	}
	return r.log.ahead(), max(r.log.prefixBytes-r.log.bytesAbove(r.learner.applied)-r.log.eviction.bytes, 0)
}

// ChosenBytes returns the size of the slots first through last, which must be in the chosen prefix.
func (r *Replica) ChosenBytes(first, last wire.Slot) int64 {
	return max(r.log.bytesAbove(first-1)-r.log.bytesAbove(last), 0)
}

// LogBytes returns Status().LogBytes, at less cost.
func (r *Replica) LogBytes() int64 { return r.log.bytes }
