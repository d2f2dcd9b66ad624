package own

import (
	"testing"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// TestRemoteCPU checks that only a node at another machine's address counts as remote. It sends no packet.
func TestRemoteCPU(t *testing.T) {
	var r Subject
	for i, addr := range []string{"127.0.0.2:1", "[::1]:1", "203.0.113.9:1"} {
		var m admin.Replica
		m.Node = wire.NodeID(i + 1)
		m.Addr = addr
		r.members = append(r.members, m)
		r.spent.nodes = append(r.spent.nodes, result.Node{Node: i + 1, CPU: 1 << i})
	}
	r.locate(t.Context())
	if got := r.RemoteCPU(); got != 4 {
		t.Errorf("got %d, want the 4 of node 3", got)
	}
}
