package paxos

import "github.com/paxbench/paxbench/wire"

// Salvaged is what the surviving states of a group say of one slot.
type Salvaged struct {
	wire.Vote      // Ballot 0: no survivor has a value for the slot
	Known     bool // a survivor knew that the value was chosen
}

// Salvage brings together what the surviving replicas of a group recovered from their disks, when too many others are
// lost for a leader to do it. It calls fn for each slot from first up to the last one that a survivor has voted in.
// Each slot gets the value that a new leader would propose if the survivors were a quorum: the chosen one if a survivor
// knows it, else the vote at the highest ballot. So a chosen value is kept if one survivor has voted for it. c is the
// configuration that the group was founded with.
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

// Promised is the highest ballot that the replica had promised.
func (s *State) Promised() wire.Ballot { return max(s.promised, s.highest) }

// Chosen is the slot up to which the replica knew what was chosen.
func (s *State) Chosen() wire.Slot { return s.chosen }

// Close releases what the state holds. It is for states that no replica is made of.
func (s *State) Close() { s.log.dropTo(s.log.last()) }
