package datadir

import (
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestGroupsAreExaminedInOrder examines a read replica that only the last group has removed. Its start takes it for removed,
// so a remedy that followed another group could not work.
func TestGroupsAreExaminedInOrder(t *testing.T) {
	const groups = 100
	dir := dirScan{groups: map[wire.GroupID]*memberScan{}, paxos: paxos.Config{Self: 2, Join: true}}
	for id := wire.GroupID(1); id <= groups; id++ {
		m := wire.Membership{Members: []wire.Member{{Node: 1}}, Last: 2}
		if id < groups {
			m.ReadReplicas = []wire.Member{{Node: 2}}
		}
		dir.groups[id] = &memberScan{known: paxos.Memberships{m}}
	}
	if s := dir.situation(Settings{Dir: t.TempDir()}); !s.Removed {
		t.Errorf("the situation is %+v", s)
	}
}
