package monitor_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/monitor"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// heldLog is a log whose oldest segment has records of the given groups.
type heldLog struct {
	duty.WAL
	holders []wire.GroupID
}

func (l heldLog) Holders() []wire.GroupID { return l.holders }

// newMonitor returns a monitor that only the test ticks.
func newMonitor(n *duty.Node, holders ...wire.GroupID) *monitor.Monitor {
	n.WAL = heldLog{holders: holders}
	return monitor.New(n, monitor.Config{
		Groups: len(n.Groups), ElectionTicks: 10, UUID: func() (uint64, bool) { return 0, false },
	})
}

func tick(m *monitor.Monitor, times int) {
	for range times {
		m.Tick()
	}
}

// Only a stable leader may stop its heartbeats, and only if they renew no lease and another group can show that it is up.
func TestCanQuiesce(t *testing.T) {
	for _, c := range []struct {
		mode         paxos.Mode
		groups       int
		leases, want bool
	}{
		{paxos.ModeMulti, 2, false, true},
		{paxos.ModeMulti, 1, false, false},
		{paxos.ModeMulti, 2, true, false},
		{paxos.ModeFast, 2, false, false},
	} {
		m := monitor.New(&duty.Node{Mode: c.mode}, monitor.Config{Groups: c.groups, Leases: c.leases})
		if m.CanQuiesce() != c.want {
			t.Errorf("%+v: got %v", c, m.CanQuiesce())
		}
	}
}

// If all the groups that a node leads were quiescent, its peers would think that it has failed. One group must keep its
// heartbeats, and all of them must until that group is picked.
func TestOneGroupKeepsItsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) { c.Groups = 6 })
		n := c.View(2)
		var led []*duty.Group
		testcluster.Eventually(t, "node 2 leads two groups, but not group 1, which never quiesces", func() bool {
			synctest.Wait()
			led = slices.DeleteFunc(slices.Clone(n.Groups), func(g *duty.Group) bool { return !n.Leads(g) })
			return len(led) == 2 && led[0].ID != 1
		})
		m := newMonitor(n)
		if !m.NeedsHeartbeats(led[0]) || !m.NeedsHeartbeats(led[1]) {
			t.Error("a group may quiesce before the first tick")
		}
		tick(m, 8)
		if first := m.NeedsHeartbeats(led[0]); first == m.NeedsHeartbeats(led[1]) {
			t.Errorf("NeedsHeartbeats is %v for both groups", first)
		}
	})
}

// A quiet group that holds the oldest segment would keep the whole log on disk. It must take a snapshot, and no other
// group should. The log may also name groups that the node does not have.
func TestHolderOfOldestSegmentTakesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.Groups = 3 })
		c.DoInEveryGroup(1, "a")
		synctest.Wait()
		n := c.View(1)
		tick(newMonitor(n, 0, 4, 3), 5)
		time.Sleep(time.Second)
		for _, g := range n.Groups {
			if taken := g.Snapshots.Newest() > 0; taken != (g.ID == 3) {
				t.Errorf("group %d has taken a snapshot: %v", g.ID, taken)
			}
		}
	})
}
