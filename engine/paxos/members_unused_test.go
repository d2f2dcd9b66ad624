package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A gap among the initial IDs was never used, so a node may join with such an ID. The rest of the gap stays unused.
func TestGapInInitialIDs(t *testing.T) {
	x := &env{}
	initial := configuration{Membership: Config{Nodes: []wire.NodeID{1, 4}}.Founding()[0]}
	l := &leader{proposer: &proposer{env: x, members: &membership{env: x, configs: []configuration{initial}}}}
	next, err := l.plan(Change{Add: wire.Member{Node: 2}})
	if err != nil || next.Last != 4 || !next.Has(2) || next.Used(3) {
		t.Errorf("the plan is %v, %v", next, err)
	}
}
