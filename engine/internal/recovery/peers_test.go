package recovery

import (
	"maps"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestSavedPeers checks that the sample file stays readable, and does not override an address that is given.
func TestSavedPeers(t *testing.T) {
	c := Settings{Dir: "testdata", Members: map[wire.NodeID]string{1: "new:7001", 2: "", 3: ""}}
	if !c.FillAddrs() || !maps.Equal(c.Members, map[wire.NodeID]string{1: "new:7001", 2: "b:7001", 3: ""}) {
		t.Errorf("the members are %v", c.Members)
	}
}
