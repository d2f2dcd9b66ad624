package leaders

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestQuietGroupsLeaveTheLog checks that quiet groups release old log segments. Otherwise a busy group would eventually
// fill the disk.
func TestQuietGroupsLeaveTheLog(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testQuietGroupsLeaveTheLog)
}

func testQuietGroupsLeaveTheLog(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.Groups, c.SegmentBytes, c.SnapshotBytes, c.RetainBytes = 3, 64<<10, 64<<10, 64<<10
		c.NewStateMachine = fake.NewNull
	})
	var n *engine.Node
	propose := func(g wire.GroupID, size int) {
		t.Helper()
		testcluster.Eventually(t, "proposing in a group", func() bool {
			if n = c.LeaderOf(g); n == nil {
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
	most := int64(rig.Settings(rig.ConfigOf(n)).HoldMax()) + 2
	for range 2 * most {
		for range 8 {
			propose(1, 8<<10) // eight of these fill a segment
		}
	}
	testcluster.Eventually(t, "the log is short again", func() bool { return rig.Parts(n).WAL.Stats().Live <= most })
	c.Close()
	c.Start(1)
	propose(2, 10)
	propose(3, 10)
}
