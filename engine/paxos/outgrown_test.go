package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestOutgrownQuorums checks a joining node whose quorum sizes spell out a majority of three. If it kept them in a
// cluster of four, two nodes could choose a value that the other two never see.
func TestOutgrownQuorums(t *testing.T) {
	sizes := Quorums{Prepare: 2, Accept: 2}
	r := New(Config{Group: 1, Self: 4, Nodes: []wire.NodeID{1, 4}, Join: true, Quorums: sizes}, NewState(0))
	defer r.Close()
	c := r.members.configure(wire.Membership{Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}, {Node: 4}}})
	if c.prepare != 3 || c.accept != 3 {
		t.Errorf("quorums of %d and %d among four nodes", c.prepare, c.accept)
	}
}
