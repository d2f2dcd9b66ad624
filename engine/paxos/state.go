package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// State is the state that a replica loads from disk at startup. Pass every record to Load in log order, and then pass
// the State to New. Load applies the same rules as the running acceptor and learner, because the log is a record of
// their actions.
type State struct {
	promised wire.Ballot // the promise for all slots
	highest  wire.Ballot // the highest per-slot promise
	log      slotLog
	chosen   wire.Slot // end of the chosen prefix
	told     announcement
	snapshot wire.Slot
	checksum uint32    // the log checksum up to snapshot, or 0
	trimmed  wire.Slot // the highest slot in a trim record
	recorded wire.Slot // the highest chosen prefix in a promise record
	older    *slotLog  // the slots up to snapshot, or nil if they are not kept (retain.go)
	reloads  bool      // older has only an index
	stream   streaming

	olderBuild bool // see OlderBuild

	doubts       doubts
	incarnations map[wire.NodeID]uint64
	memberships  Memberships
}

// Suspect marks the state as possibly missing durable records, for the given reason. The replica then does not vote
// until it has recovered its promises and votes from its peers. If the state gets several marks, the gravest one counts.
func (s *State) Suspect(why string) { s.doubts.add(remedy.SawDamage.If(why != ""), why) }

// TornTail is like Suspect, for a log that has lost only what looks like an unfinished write. The replica can then also
// recover without a recovery quorum, once every voter has replied.
func (s *State) TornTail(why string) { s.doubts.add(remedy.SawUnfinished, why) }

// Moved is like TornTail, for a copy of a stopped replica's log. The replica may have run since.
func (s *State) Moved(why string) { s.doubts.add(remedy.SawMove, why) }

// Copied is like Moved, for a copy of a log that was in use.
func (s *State) Copied(why string) { s.doubts.add(remedy.SawCopy, why) }

// Rebooted is like TornTail, for a log that was not synced when its machine restarted. After a few election timeouts, the
// replies of a quorum are enough. A joining replica waits only a bounded time for a leader, because the election may need
// its vote.
func (s *State) Rebooted(why string) { s.doubts.add(remedy.SawReboot, why) }

// Vouch records an operator's assertion that the disk has lost nothing. It overrides Suspect.
func (s *State) Vouch() {
	s.doubts.add(remedy.SawDamage|remedy.VouchLog|remedy.VouchCopy,
		"an operator has vouched for this node's disk, and the record of that is not durable yet")
}

// NewState returns a State that is ready for Load. snapshot is the slot of the newest valid snapshot, or 0. The state
// machine already includes every slot up to it, so the values of those slots are not loaded.
func NewState(snapshot wire.Slot) *State {
	return &State{log: newSlotLog(snapshot + 1), chosen: snapshot, snapshot: snapshot}
}

// NewAuxiliaryState is like NewState for an auxiliary node, which has no snapshots.
func NewAuxiliaryState() *State {
	s := NewState(0)
	s.log.floats = true
	return s
}

// newState returns the state of a replica that has never run.
func (c Config) newState() *State {
	if c.isAuxiliary(c.Self) {
		return NewAuxiliaryState()
	}
	return NewState(0)
}

// forget drops an auxiliary's votes up to slot, which are no longer needed.
func (s *State) forget(slot wire.Slot) {
	if !s.log.floats || slot <= s.snapshot {
		return
	}
	s.log.dropTo(slot)
	s.snapshot = slot
	s.chosen = max(s.chosen, slot)
	s.extendPrefix() // the next leader's Accepts would replace what this one has announced
}

// Members sets the configurations stored in the snapshot. By default the replica uses the initial configuration.
func (s *State) Members(h Memberships) { s.memberships = h }

// Checksum sets the log checksum stored in the snapshot; see Chosen.Checksum.
func (s *State) Checksum(checksum uint32) { s.checksum = checksum }

// Load applies the next record of this replica's group, and retains the record's frame if it keeps the value. An error
// means that the engine cannot have written the record.
func (s *State) Load(r *wire.Record) error {
	switch r.Kind {
	case wire.KindRecPromise, wire.KindAccept, wire.KindLearn, wire.KindRecVote:
	case wire.KindRecTrim:
		if s.trimmed = max(s.trimmed, r.Slot); s.older != nil {
			s.older.dropTo(r.Slot)
		}
		s.forget(r.Slot)
		return nil
	case wire.KindRecMembers:
		return nil
	default:
		return fmt.Errorf("paxos: record of kind %v is not known to this version", r.Kind)
	}
	s.learned(s.prefixProvenBy(r))
	if s.isFarAhead(r.Slot) {
		return fmt.Errorf("paxos: record of slot %d is far above the chosen prefix %d: slots between are missing",
			r.Slot, s.chosen)
	}
	switch r.Kind {
	case wire.KindRecPromise:
		s.promise(r)
		s.loadIncarnations(r.Incarnations)
		s.recorded = max(s.recorded, r.Chosen)
		if s.log.floats {
			s.forget(r.Chosen)
		} else {
			s.learned(r.Chosen)
		}
		return nil
	case wire.KindAccept:
		s.promise(r)
	}
	switch {
	case r.Slot <= s.snapshot:
		s.loadOlder(r)
	case s.log.isEvicted(r.Slot): // the slot is chosen, so this is another vote for the same value
		s.log.eviction.index.setBallot(r.Slot, r.Ballot)
	default:
		e := s.log.ensure(r.Slot)
		s.log.put(e, r.Frame.Retain(), r.Ballot)
		e.chosen = e.chosen || r.Kind == wire.KindLearn
	}
	if r.Kind == wire.KindAccept && r.Scope == wire.ScopeRange {
		s.told.note(r.Ballot, r.Chosen)
	}
	s.extendPrefix()
	return nil
}

// isFarAhead reports whether no replica with the loaded prefix can have written a record for the slot.
func (s *State) isFarAhead(slot wire.Slot) bool {
	return slot > s.chosen+2*wire.SlotsAheadMax && !s.log.floats
}

// promise applies the promise in a promise or vote record, either to all slots or to the record's slot.
func (s *State) promise(r *wire.Record) {
	switch {
	case r.Kind == wire.KindRecPromise && r.Slot == 0, r.Kind == wire.KindAccept && r.Scope != wire.ScopeSlot:
		s.promised = max(s.promised, r.Ballot)
	default:
		s.highest = max(s.highest, r.Ballot)
		if r.Slot > s.snapshot && !s.log.isEvicted(r.Slot) {
			e := s.log.ensure(r.Slot)
			e.promised = max(e.promised, r.Ballot)
		}
	}
}

// loadIncarnations merges the incarnations in a record, keeping the highest for each node.
func (s *State) loadIncarnations(p []byte) {
	for in := range wire.IterIncarnations(p).All() {
		if s.incarnations == nil {
			s.incarnations = make(map[wire.NodeID]uint64)
		}
		s.incarnations[in.Node] = max(s.incarnations[in.Node], in.Number)
	}
}

// learned applies the chosen prefix stored in a promise record. Every slot up to upTo had been learned when the record
// was written, so the votes loaded so far for those slots hold the chosen values. Slots that a snapshot replaced are
// excluded by an earlier trim record (see learner.recordSkipped).
func (s *State) learned(upTo wire.Slot) {
	for slot := s.chosen + 1; slot <= min(upTo, s.log.last()); slot++ {
		if e := s.log.get(slot); e.frame != nil {
			e.chosen = true
		}
	}
	s.extendPrefix()
}
