package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// State is what a replica recovers from its disk. Feed it every record in log order, then give it to New. It follows
// the rules of the running acceptor and learner, because the log lists what they did.
type State struct {
	promised wire.Ballot // for all slots
	highest  wire.Ballot // for single slots, the highest
	log      slotLog
	chosen   wire.Slot // contiguous
	told     announcement
	snapshot wire.Slot

	suspect      string
	vouched      bool
	incarnations map[wire.NodeID]uint64
	memberships  Memberships
}

// Suspect marks the disk as one that may have lost durable records, and says why. The replica doesn't vote until others
// have told it what it may have forgotten.
func (s *State) Suspect(why string) { s.suspect = why }

// Vouch marks a suspect disk as one that has lost nothing, on an operator's word.
func (s *State) Vouch() { s.vouched = true }

// NewState starts a recovery. snapshot is the slot of the newest good snapshot, or 0. The state machine has every slot
// up to it, so records of those slots are ignored.
func NewState(snapshot wire.Slot) *State {
	return &State{log: newSlotLog(snapshot + 1), chosen: snapshot, snapshot: snapshot}
}

// NewAuxiliaryState starts the recovery of an auxiliary, which has no snapshots.
func NewAuxiliaryState() *State {
	s := NewState(0)
	s.log.floats = true
	return s
}

// newState is the state of a replica that never ran.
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
	s.snapshot, s.chosen = slot, max(s.chosen, slot)
}

// Members sets the configurations that the snapshot holds. Without it they are the founding ones.
func (s *State) Members(h Memberships) { s.memberships = h }

// Load adds the next record of this replica's group, and retains the frames that it keeps. An error means that the
// engine cannot have written the record.
func (s *State) Load(r *wire.Record) error {
	switch r.Kind {
	case wire.KindRecPromise, wire.KindAccept, wire.KindLearn, wire.KindRecVote:
	case wire.KindRecTrim:
		s.forget(r.Slot)
		return nil
	case wire.KindRecMembers:
		return nil
	default:
		return fmt.Errorf("paxos: record of kind %v is not known to this version", r.Kind)
	}
	if r.Slot > s.chosen+2*wire.SlotsAheadMax && !s.log.floats {
		return fmt.Errorf("paxos: record of slot %d is far above the chosen prefix %d: slots between are missing", r.Slot, s.chosen)
	}
	switch r.Kind {
	case wire.KindRecPromise:
		s.promise(r)
		s.loadIncarnations(r.Incarnations)
		if s.log.floats {
			s.forget(r.Chosen)
		} else {
			s.learned(r.Chosen)
		}
		return nil
	case wire.KindAccept:
		s.promise(r)
	}
	if r.Slot > s.snapshot {
		e := s.log.ensure(r.Slot)
		s.log.put(e, r.Frame.Retain(), r.Ballot)
		e.chosen = e.chosen || r.Kind == wire.KindLearn
	}
	if r.Kind == wire.KindAccept && r.Scope == wire.ScopeRange {
		s.told.note(r.Ballot, r.Chosen)
	}
	s.chosen = extendPrefix(&s.log, s.chosen, s.told)
	return nil
}

// promise notes the promise in a record of a promise or a vote, for all slots or for one.
func (s *State) promise(r *wire.Record) {
	switch {
	case r.Kind == wire.KindRecPromise && r.Slot == 0, r.Kind == wire.KindAccept && r.Scope != wire.ScopeSlot:
		s.promised = max(s.promised, r.Ballot)
	default:
		s.highest = max(s.highest, r.Ballot)
		if r.Slot > s.snapshot {
			e := s.log.ensure(r.Slot)
			e.promised = max(e.promised, r.Ballot)
		}
	}
}

// loadIncarnations reads the incarnations in a record. They only grow.
func (s *State) loadIncarnations(p []byte) {
	for it := wire.IterIncarnations(p); ; {
		in, ok := it.Next()
		if !ok {
			return
		}
		if s.incarnations == nil {
			s.incarnations = make(map[wire.NodeID]uint64)
		}
		s.incarnations[in.Node] = max(s.incarnations[in.Node], in.Number)
	}
}

// learned is what a promise record says: when it was made, every slot up to upTo was learned. So the votes read so far
// for those slots are for the chosen values.
func (s *State) learned(upTo wire.Slot) {
	for slot := s.chosen + 1; slot <= min(upTo, s.log.last()); slot++ {
		if e := s.log.get(slot); e.frame != nil {
			e.chosen = true
		}
	}
	s.chosen = extendPrefix(&s.log, s.chosen, s.told)
}
