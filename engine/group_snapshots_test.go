package engine

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// What can go wrong: all members write their snapshots at the same slots, and every quorum is slow meanwhile; or one waits longer than
// SnapshotBytes.
func TestMembersTakeTurnsWithSnapshots(t *testing.T) {
	c := Config{Members: map[wire.NodeID]string{2: "a", 5: "b", 9: "c"}, SnapshotBytes: 900}
	for id, want := range map[wire.NodeID]int64{2: 900, 5: 600, 9: 300} {
		c.Node = id
		if got := c.firstSnapshotBytes(); got != want {
			t.Errorf("node %d: first snapshot after %d bytes, want %d", id, got, want)
		}
	}
}
