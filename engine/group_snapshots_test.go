package engine

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestMembersTakeTurnsWithSnapshots checks that the members' first snapshots are staggered within SnapshotBytes, so
// that they don't all slow down at once.
func TestMembersTakeTurnsWithSnapshots(t *testing.T) {
	c := Config{Members: map[wire.NodeID]string{2: "a", 5: "b", 9: "c"}, SnapshotBytes: 900}
	for id, want := range map[wire.NodeID]int64{2: 900, 5: 600, 9: 300} {
		c.Node = id
		if got := c.firstSnapshotBytes(); got != want {
			t.Errorf("node %d: first snapshot after %d bytes, want %d", id, got, want)
		}
	}
}
