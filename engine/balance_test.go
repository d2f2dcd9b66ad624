package engine

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// TestGroupsAreLedByAllNodes checks that leadership is balanced evenly across the nodes, at startup and after a node
// restarts.
func TestGroupsAreLedByAllNodes(t *testing.T) {
	testlong.Slow(t)
	synctest.Test(t, testGroupsAreLedByAllNodes)
}

func testGroupsAreLedByAllNodes(t *testing.T) {
	const groups = 12
	c := newCluster(t, 3, false, func(c *Config) { c.Groups, c.ElectionTicks = groups, 10 })
	lead := func() map[wire.NodeID]int {
		n := map[wire.NodeID]int{}
		for id, node := range c.Nodes {
			for _, g := range node.groups {
				if g.statusNow(nil, "").Role == "leader" {
					n[id]++
				}
			}
		}
		return n
	}
	even := func() bool { n := lead(); return n[1] == groups/3 && n[2] == groups/3 && n[3] == groups/3 }
	eventually(t, "each leads a third", even)
	c.Stop(2)
	eventually(t, "the others lead all", func() bool { n := lead(); return n[1]+n[3] == groups })
	c.Start(2)
	eventually(t, "each leads a third again", even)
}

// TestQuietGroupsLeaveTheLog checks that quiet groups release old log segments. Otherwise a busy group would eventually
// fill the disk.
func TestQuietGroupsLeaveTheLog(t *testing.T) {
	testlong.Slow(t)
	synctest.Test(t, testQuietGroupsLeaveTheLog)
}

func testQuietGroupsLeaveTheLog(t *testing.T) {
	c := newCluster(t, 1, false, func(c *Config) {
		c.Groups, c.SegmentBytes, c.SnapshotBytes, c.RetainBytes = 3, 64<<10, 64<<10, 64<<10
		c.NewStateMachine = func(wire.GroupID) StateMachine { return &null{} }
	})
	var n *Node
	propose := func(g wire.GroupID, size int) {
		t.Helper()
		eventually(t, "proposing in a group", func() bool {
			if n = c.leaderOf(g); n == nil {
				return false
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := n.Group(g).Propose(ctx, make([]byte, size))
			return err == nil
		})
	}
	propose(2, 10)
	propose(3, 10)
	most := int64(n.c.holdMax()) + 2
	for range 2 * most {
		for range 8 {
			propose(1, 8<<10) // eight of these fill a segment
		}
	}
	eventually(t, "the log is short again", func() bool { return n.wal.Stats().Live <= most })
	c.Close()
	c.Start(1)
	propose(2, 10)
	propose(3, 10)
}
