package admin

import (
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// TestFindReusedAddress checks that a dead member does not count as answering when another node has taken its address.
func TestFindReusedAddress(t *testing.T) {
	configs := []engine.Membership{{Members: map[wire.NodeID]string{3: "a:1", 4: "a:1"}}}
	s := search{answers: map[string]*answer{"a:1": {addr: "a:1", node: 4, configs: configs}}}
	m := s.found().Members
	if len(m) != 2 || m[0].Err == nil || m[0].Why() != "node 4 answers at its address" || m[1].Err != nil {
		t.Errorf("%+v", m)
	}
}
