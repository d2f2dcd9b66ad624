package status

import (
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// TestLeaderOutsideGroup1 checks when status believes that a node which it has not asked leads group 2. It must then ask
// again, because that node may have just hung. It must not believe a member that lags behind the node's removal.
func TestLeaderOutsideGroup1(t *testing.T) {
	member := func(id, leader wire.NodeID, voters map[wire.NodeID]string) admin.Replica {
		return admin.Replica{Node: id, Groups: &engine.GroupsStatus{Node: id, Leaders: []wire.NodeID{1, leader},
			Members: []engine.GroupsMembers{{Members: voters}}}}
	}
	with3 := map[wire.NodeID]string{1: "a:1", 2: "b:1", 3: "c:1"}
	without3 := map[wire.NodeID]string{1: "a:1", 2: "b:1"}

	members := []admin.Replica{member(1, 3, with3), member(2, 3, with3)}
	if none := leaderless(members); len(none) != 0 || !ledFromOutside(members) {
		t.Errorf("node 3 still votes: leaderless %v, asks again: %v", none, ledFromOutside(members))
	}
	members[1] = member(2, 0, without3)
	if none := leaderless(members); len(none) != 1 {
		t.Errorf("node 3 is removed: leaderless %v", none)
	}
}
