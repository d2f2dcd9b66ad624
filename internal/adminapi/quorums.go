package adminapi

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Quorum says which nodes a configuration needs to elect a leader and to commit writes.
type Quorum struct {
	Voters []wire.NodeID `json:"voters"` // in ascending order
	Needed int           `json:"needed"`
}

// Quorums is a list without duplicates.
type Quorums []Quorum

// Add appends q, unless the list has it or it has no voters.
func (all *Quorums) Add(q Quorum) {
	same := func(o Quorum) bool { return o.Needed == q.Needed && slices.Equal(o.Voters, q.Voters) }
	if len(q.Voters) > 0 && !slices.ContainsFunc(*all, same) {
		*all = append(*all, q)
	}
}
