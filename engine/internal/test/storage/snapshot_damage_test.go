package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// damageSnapshots flips a bit in each of a node's newest count snapshots, and returns the slot of the oldest one
// damaged.
func damageSnapshots(c *rig.Cluster, id wire.NodeID, count int) (slot wire.Slot) {
	c.T.Helper()
	dir := filepath.Join(c.Dir, fmt.Sprint(id), "snap")
	for range count {
		f, err := snapshot.Latest(nil, dir, 77, 1)
		if errors.Is(err, snapshot.ErrNone) || errors.As(err, new(*snapshot.AllRefusedError)) {
			return slot
		}
		if err != nil {
			c.T.Fatal(err)
		}
		p, err := os.ReadFile(f.Path)
		if err != nil {
			c.T.Fatal(err)
		}
		slot = f.Meta.Slot
		p[len(p)/2] ^= 1
		if err := os.WriteFile(f.Path, p, 0o644); err != nil {
			c.T.Fatal(err)
		}
	}
	return slot
}

// TestDamagedSnapshotsAreReplaced checks that a group writes a new snapshot when its existing ones are damaged, even if
// it is idle. Otherwise a follower that needs a snapshot would wait forever.
func TestDamagedSnapshotsAreReplaced(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testDamagedSnapshotsAreReplaced)
}

func testDamagedSnapshotsAreReplaced(t *testing.T) {
	c, installed := idleWithDamage(t)
	c.Equal(1)
	testcluster.Eventually(t, "a snapshot is installed", installed)
}

// idleWithDamage damages all snapshots of an idle cluster and then starts a follower that needs one. installed reports
// whether the follower has installed a snapshot.
func idleWithDamage(t *testing.T) (c *rig.Cluster, installed func() bool) {
	c = rig.NewCluster(t, 3, false, rig.SmallSnapshots)
	c.Propose("before")
	leader := c.Leader()
	away := rig.ID(c.Followers(leader)[0])
	at := c.Equal(1).Applied
	c.Stop(away)
	c.Fill(leader, 4)
	c.Trimmed(at)
	c.Equal(1)
	for id, n := range c.Nodes {
		testcluster.Eventually(t, "no snapshot is being written", func() bool {
			return !rig.Stages(n.Group(1)).Snapshots.Busy()
		})
		damageSnapshots(c, id, snapshotter.Kept)
	}
	n := c.Start(away)
	return c, func() bool { return n.Group(1).Metrics().SnapInstalls > 0 }
}

// TestDamagedSnapshotIsReplacedAfterStart checks that a node that had to start from an older snapshot writes a new one,
// even if it is idle.
func TestDamagedSnapshotIsReplacedAfterStart(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testDamagedSnapshotIsReplacedAfterStart)
}

func testDamagedSnapshotIsReplacedAfterStart(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.RetainBytes = 3 * c.SnapshotBytes
	})
	c.Fill(c.Nodes[1], 6)
	c.Stop(1)
	damagedSlot := damageSnapshots(c, 1, 1)
	c.Start(1)
	dir := filepath.Join(c.Dir, "1", "snap")
	testcluster.Eventually(t, "a good snapshot instead", func() bool {
		f, err := snapshot.Latest(nil, dir, 77, 1)
		return err == nil && f.Meta.Slot >= damagedSlot && len(f.Refused) == 0
	})
	c.ReviewRepair(c.Nodes[1], "repaired-snapshot")
}
