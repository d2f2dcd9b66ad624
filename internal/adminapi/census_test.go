package adminapi

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestClientsAndCommandsAgree tries every way in which five addresses can be down or belong to one of two clusters. If a
// client rejected the cluster on which a command acts, an operator would change or back up a cluster that nobody uses.
func TestClientsAndCommandsAgree(t *testing.T) {
	members := map[string]map[wire.NodeID]string{"a": {1: "", 2: ""}, "b": {2: "", 3: "", 4: ""}}
	rejected := 0
	for n := range 3 * 3 * 3 * 3 * 3 {
		var c Census
		for id := wire.NodeID(1); id <= 5; id, n = id+1, n/3 {
			uuid := []string{"down", "a", "b"}[n%3]
			if uuid != "down" { // a node that is not a member is a read replica
				a := CensusAnswer{Node: id, UUID: uuid, Members: members[uuid], Target: true}
				c = append(c, a, a) // a node at two addresses counts once
			}
		}
		for _, a := range c {
			if c.Outvoted(a) {
				if rejected++; c.Largest() == a.UUID || c.Certain(a.UUID) {
					t.Errorf("a client rejects cluster %s, but a command chooses it: %v", a.UUID, c)
				}
			}
		}
		if c.Certain("a") && c.Certain("b") && len(c) > 0 {
			t.Errorf("both clusters are certain: %v", c)
		}
	}
	if rejected == 0 {
		t.Error("no cluster was ever outvoted")
	}
}
