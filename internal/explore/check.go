package explore

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Violation describes a property that does not hold.
type Violation struct {
	Property string
	Node     wire.NodeID // 0 if no particular node is involved
	Slot     wire.Slot   // 0 if no particular slot is involved
	Detail   string
}

func (v *Violation) String() string {
	where := ""
	if v.Node != 0 {
		where += fmt.Sprintf(" node %d", v.Node)
	}
	if v.Slot != 0 {
		where += fmt.Sprintf(" slot %d", v.Slot)
	}
	return fmt.Sprintf("%s:%s %s", v.Property, where, v.Detail)
}

// Properties returns the names of the checked properties. S3, S5, S10, S15, L and BUG are checked during a node's steps
// (node.go), END in terminal states (liveness.go), and the others on each cluster state (check.go).
func Properties() []string {
	return []string{"S1", "S2", "S3", "S4", "S5", "S7", "S10", "S15", "T", "L", "BUG", "END"}
}

// round holds the votes for one value at one ballot in a slot.
type round struct {
	slot   wire.Slot
	ballot wire.Ballot
	value  valueID
	voters uint64
}

// truth describes what is really chosen in a cluster state, regardless of what the nodes believe. A value is chosen
// once a quorum has durably voted for it at one ballot.
type truth struct {
	v      *interner
	nodes  []*facts
	rounds []round
	chosen []round // indexed by slot; voters is 0 if nothing is chosen
	prefix wire.Slot
}

// check checks the properties of a cluster state, given the facts of each node.
func check(v *interner, slots wire.Slot, nodes []*facts) *Violation {
	t := truth{v: v, nodes: nodes, chosen: make([]round, slots+8)}
	for i, f := range nodes {
		for _, p := range f.proposed {
			if bad := t.add(i, p, 0); bad != nil {
				return bad
			}
		}
		for _, p := range f.votes {
			if bad := t.add(i, p, 1<<i); bad != nil {
				return bad
			}
		}
	}
	for _, rule := range []func() *Violation{t.oneVote, t.agreement, t.proposals, t.learned, t.tallies} {
		if bad := rule(); bad != nil {
			return bad
		}
	}
	return nil
}

// add records a proposal or a vote, and checks that a classic ballot has only one value per slot (S2).
func (t *truth) add(node int, p vote, voters uint64) *Violation {
	for i := range t.rounds {
		r := &t.rounds[i]
		if r.slot == p.slot && r.ballot == p.ballot && (r.value == p.value || !t.v.fast(p.ballot)) {
			if r.value != p.value {
				return &Violation{"S2", wire.NodeID(node + 1), p.slot,
					fmt.Sprintf("two values at ballot %v: %s and %s", p.ballot, t.v.name(r.value), t.v.name(p.value))}
			}
			r.voters |= voters
			return nil
		}
	}
	t.rounds = append(t.rounds, round{p.slot, p.ballot, p.value, voters})
	return nil
}

// agreement checks that at most one value is chosen in each slot (S1).
func (t *truth) agreement() *Violation {
	for _, r := range t.rounds {
		if bits.OnesCount64(r.voters) < t.v.quorum(r.ballot) || int(r.slot) >= len(t.chosen) {
			continue
		}
		c := &t.chosen[r.slot]
		if c.voters != 0 && c.value != r.value {
			return &Violation{"S1", 0, r.slot, fmt.Sprintf("%s is chosen at ballot %v and %s at ballot %v",
				t.v.name(c.value), c.ballot, t.v.name(r.value), r.ballot)}
		}
		if c.voters == 0 || r.ballot < c.ballot {
			*c = r
		}
	}
	for int(t.prefix+1) < len(t.chosen) && t.chosen[t.prefix+1].voters != 0 {
		t.prefix++
	}
	return nil
}

// proposals checks that once a value is chosen, no higher ballot proposes another value (S4; P2c in Paxos Made Simple,
// section 2.2).
func (t *truth) proposals() *Violation {
	for _, r := range t.rounds {
		if int(r.slot) >= len(t.chosen) {
			continue
		}
		if c := &t.chosen[r.slot]; c.voters != 0 && r.ballot > c.ballot && r.value != c.value {
			return &Violation{"S4", r.ballot.Node(), r.slot,
				fmt.Sprintf("proposes %s at ballot %v, but %s is chosen at ballot %v", t.v.name(r.value), r.ballot,
					t.v.name(c.value), c.ballot)}
		}
	}
	return nil
}

// learned checks that nodes learn and announce only values that are really chosen (S7).
func (t *truth) learned() *Violation {
	for i, f := range t.nodes {
		id := wire.NodeID(i + 1)
		for _, l := range f.learned {
			switch c := &t.chosen[l.slot]; {
			case c.voters == 0:
				return &Violation{"S7", id, l.slot, fmt.Sprintf("believes that %s is chosen, but nothing is chosen",
					t.v.name(l.value))}
			case c.value != l.value:
				return &Violation{"S7", id, l.slot,
					fmt.Sprintf("believes that %s is chosen, but %s is chosen", t.v.name(l.value), t.v.name(c.value))}
			}
		}
		if f.prefix > t.prefix {
			return &Violation{"S7", id, f.prefix,
				fmt.Sprintf("reports slots up to %d as chosen, but the chosen prefix is %d", f.prefix, t.prefix)}
		}
	}
	return nil
}

// tallies checks that every promise or vote that a node has counted is durable on the voter's disk, at that ballot (T).
// A node that has learned a slot acknowledges its value without voting again.
func (t *truth) tallies() *Violation {
	for i, f := range t.nodes {
		id := wire.NodeID(i + 1)
		if bad := t.fastTallies(i, f); bad != nil {
			return bad
		}
		for j, other := range t.nodes {
			if f.promised&(1<<j) != 0 && other.promise < f.counting {
				return &Violation{"T", id, 0,
					fmt.Sprintf("counts a promise of node %d at ballot %v, whose disk holds promise %v", j+1,
						f.counting, other.promise)}
			}
			for _, a := range f.accepted {
				if a.nodes&(1<<j) != 0 && !other.has(a.slot, a.ballot) &&
					!slices.ContainsFunc(other.learned, func(l vote) bool { return l.slot == a.slot }) {
					return &Violation{"T", id, a.slot,
						fmt.Sprintf("counts a vote of node %d at ballot %v that its disk does not hold", j+1, a.ballot)}
				}
			}
		}
	}
	return nil
}

func (f *facts) has(s wire.Slot, b wire.Ballot) bool {
	return slices.ContainsFunc(f.votes, func(v vote) bool { return v.slot == s && v.ballot == b })
}
