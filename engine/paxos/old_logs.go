package paxos

import "github.com/paxbench/paxbench/wire"

// This file opens the logs of builds up to f9f75f0a. Those builds wrote the chosen prefix into a promise record even if a
// slot below their snapshot held a losing vote. Such slots are trimmed at the start, so that no peer takes them for chosen.

// OlderBuild notes that such a build may have written the last records.
func (s *State) OlderBuild() { s.olderBuild = true }

// mayBeOldLog reports whether such a build may have written the promise records. Its own snapshots have no checksum, but
// one that it has received from a peer may.
func (s *State) mayBeOldLog() bool { return s.olderBuild || s.checksum == 0 }

// prefixProvenBy returns a slot up to which the replica had learned the log when it wrote r, or 0.
//
// v0.1.0 did not record the chosen prefix in mode fast, so without this bound every slot since its snapshot would be
// open, and no election can recover more than wire.SlotsAheadMax of them. A replica takes a peer's value only that far
// above its prefix, and a vote for its own value has the prefix in r.Chosen. A learned value does not show the mode, so
// it counts only if the log would otherwise be refused.
func (s *State) prefixProvenBy(r *wire.Record) wire.Slot {
	switch {
	case r.Slot <= wire.SlotsAheadMax:
		return 0
	case r.Kind == wire.KindAccept && r.Scope == wire.ScopeAny:
		return min(r.Slot-wire.SlotsAheadMax, r.Chosen)
	case r.Kind == wire.KindLearn && s.isFarAhead(r.Slot):
		return r.Slot - wire.SlotsAheadMax
	}
	return 0
}
