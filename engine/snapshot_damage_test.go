package engine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// damageSnapshots flips a bit in each of a node's newest count snapshots, and returns the slot of the oldest one
// damaged.
func (c *cluster) damageSnapshots(id wire.NodeID, count int) (slot wire.Slot) {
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
	testlong.Slow(t)
	synctest.Test(t, testDamagedSnapshotsAreReplaced)
}

func testDamagedSnapshotsAreReplaced(t *testing.T) {
	c, installed := idleWithDamage(t)
	c.equal(1)
	eventually(t, "a snapshot is installed", installed)
}

// idleWithDamage damages all snapshots of an idle cluster and then starts a follower that needs one. installed reports
// whether the follower has installed a snapshot.
func idleWithDamage(t *testing.T) (c *cluster, installed func() bool) {
	c = newCluster(t, 3, false, smallSnapshots)
	c.propose("before")
	leader := c.leader()
	away := c.followers(leader)[0].c.Node
	at := c.equal(1).Applied
	c.Stop(away)
	c.fill(leader, 4)
	c.trimmed(at)
	c.equal(1)
	for id, n := range c.Nodes {
		eventually(t, "no snapshot is being written", func() bool { return !n.Group(1).snapshots.Busy() })
		c.damageSnapshots(id, snapshotter.Kept)
	}
	n := c.Start(away)
	return c, func() bool { return n.Group(1).Metrics().SnapInstalls > 0 }
}

// TestDamagedSnapshotIsReplacedAfterStart checks that a node that had to start from an older snapshot writes a new one,
// even if it is idle.
func TestDamagedSnapshotIsReplacedAfterStart(t *testing.T) {
	testlong.Slow(t)
	synctest.Test(t, testDamagedSnapshotIsReplacedAfterStart)
}

func testDamagedSnapshotIsReplacedAfterStart(t *testing.T) {
	c := newCluster(t, 1, false, func(c *Config) {
		smallSnapshots(c)
		c.RetainBytes = 3 * c.SnapshotBytes
	})
	c.fill(c.Nodes[1], 6)
	c.Stop(1)
	damagedSlot := c.damageSnapshots(1, 1)
	c.Start(1)
	dir := filepath.Join(c.Dir, "1", "snap")
	eventually(t, "a good snapshot instead", func() bool {
		f, err := snapshot.Latest(nil, dir, 77, 1)
		return err == nil && f.Meta.Slot >= damagedSlot && len(f.Refused) == 0
	})
	c.reviewRepair(c.Nodes[1], "repaired-snapshot")
}
