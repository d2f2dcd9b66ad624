package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A gap among the initial IDs may be filled only from level 3 on, because an older member takes such a node for removed.
func TestGapInInitialIDs(t *testing.T) {
	for _, level := range []int{2, 3} {
		x := &env{level: level}
		initial := configuration{Membership: Config{Nodes: []wire.NodeID{1, 4}}.Founding()[0]}
		l := &leader{proposer: &proposer{env: x, members: &membership{env: x, configs: []configuration{initial}}}}
		next, err := l.plan(Change{Add: wire.Member{Node: 2}})
		if (err == nil) != (level == 3) || err == nil && (next.Last != 4 || !next.Has(2) || next.Used(3)) {
			t.Errorf("level %d: %v, %v", level, next, err)
		}
	}
}
