package paxos

import "github.com/paxbench/paxbench/wire"

// Salvaged is the value of one slot according to the surviving replicas of a group.
type Salvaged struct {
	wire.Vote      // Ballot is 0 if no survivor has a value for the slot
	Known     bool // a survivor knew that the value was chosen
}

// Salvage merges the on-disk states of a group's surviving replicas when too many replicas are lost to elect a leader.
// It calls fn for each slot from first through the last slot in which a survivor voted. Each slot gets the value that a
// new leader would propose if the survivors were a quorum: the chosen value if a survivor knows it, and otherwise the
// vote with the highest ballot. A chosen value is therefore kept if at least one survivor voted for it. c is the
// configuration with which the group was bootstrapped.
func Salvage(c Config, first wire.Slot, states []*State, fn func(wire.Slot, Salvaged) error) error {
	last := first - 1
	for _, s := range states {
		last = max(last, s.log.last())
	}
	n := len(c.Nodes)
	r := rule{}
	if c.Mode == ModeFast {
		r = rule{reporters: len(states), nodes: n, quorum: c.Quorums.of(n).Fast}
	}
	for slot := first; slot <= last; slot++ {
		var found choice
		var kept Salvaged
		for _, s := range states {
			e := s.log.get(slot)
			if e == nil || e.frame == nil || kept.Known {
				continue
			}
			v := e.vote(slot)
			if e.chosen {
				kept = Salvaged{v, true}
			} else {
				found.add(v)
			}
		}
		if !kept.Known && found.Ballot != 0 {
			kept.Vote, _ = found.pick(r)
		}
		if err := fn(slot, kept); err != nil {
			return err
		}
	}
	return nil
}

// Promised returns the highest ballot that the replica had promised.
func (s *State) Promised() wire.Ballot { return max(s.promised, s.highest) }

// Chosen returns the end of the chosen prefix that the replica knew.
func (s *State) Chosen() wire.Slot { return s.chosen }

// Close releases the state's frames. Call it only on a State that is not passed to New.
func (s *State) Close() {
	s.retain()
	s.log.dropTo(s.log.last())
}
