package storage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// misreads wraps a real file system to inject read faults. If the spoil function is set, it is called after every read,
// and may corrupt the data or return an error.
type misreads struct {
	vfs.FS
	spoil atomic.Pointer[func([]byte) error]
}

type misreadFile struct {
	vfs.File
	disk *misreads
}

func (d *misreads) OpenRead(name string) (vfs.File, error) {
	f, err := d.FS.OpenRead(name)
	return misreadFile{f, d}, err
}

func (f misreadFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if spoil := f.disk.spoil.Load(); spoil != nil && err == nil {
		err = (*spoil)(p)
	}
	return n, err
}

const evictedCommands = 60

// evictedCluster starts a cluster on disk, stops one follower, and writes until the other nodes have evicted several
// log segments from memory.
func evictedCluster(t *testing.T, disk vfs.FS) (c *rig.Cluster, away wire.NodeID) {
	c = rig.NewCluster(t, 3, false, func(c *engine.Config) {
		if *rig.Settings(c).StallTicks = 1000; c.Bootstrap {
			c.FS = disk
		}
	})
	c.Propose("before")
	c.Equal(1)
	away = rig.ID(c.Followers(c.Leader())[0])
	c.Stop(away)
	for i := range evictedCommands {
		c.Propose(strings.Repeat(fmt.Sprintf("%4d", i), 40<<10))
	}
	evicted(c)
	return c, away
}

// evicted waits until every running node has a log of over 9 MiB, of which less than 3 MiB is still in memory.
func evicted(c *rig.Cluster) {
	for _, n := range c.Nodes {
		testcluster.Eventually(c.T, "only the tail is in memory", func() bool {
			s := n.Group(1).Status()
			return s.LogBytes > 9<<20 && s.LogBytes-s.EvictedBytes < 3<<20
		})
	}
}

// TestCatchUpFromDisk checks that a follower that missed evicted slots catches up from the log on disk, and gets a
// snapshot only if that log is corrupt or unreadable.
func TestCatchUpFromDisk(t *testing.T) {
	testutil.Long(t)
	var tries atomic.Int32
	for name, x := range map[string]struct {
		spoil    func([]byte) error
		snapshot bool
	}{
		"whole":       {func([]byte) error { return nil }, false},
		"flipped bit": {func(p []byte) error { p[len(p)-1] ^= 1; return nil }, true},
		"unreadable":  {func([]byte) error { return syscall.EIO }, true},
		"passing error": {func([]byte) error {
			if tries.Add(1) <= 3 {
				return syscall.ENOMEM
			}
			return nil
		}, false},
	} {
		t.Run(name, rig.Virtual(func(t *testing.T) {
			disk := &misreads{FS: vfs.Direct()}
			c, away := evictedCluster(t, disk)
			disk.spoil.Store(&x.spoil)
			g := c.Start(away).Group(1)
			c.Equal(1)
			testcluster.Eventually(t, "a snapshot exactly if the log is damaged",
				func() bool { return g.Metrics().SnapInstalls > 0 == x.snapshot })
			if !x.snapshot {
				evicted(c)
			}
		}))
	}
}

// TestSubscribeFromDisk checks that a subscriber receives evicted slots from disk, and gets a *TrimmedError instead of
// hanging if they cannot be read.
func TestSubscribeFromDisk(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testSubscribeFromDisk)
}

func testSubscribeFromDisk(t *testing.T) {
	disk := &misreads{FS: vfs.Direct()}
	c, _ := evictedCluster(t, disk)
	g := c.Leader().Group(1)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	readAll := func() error {
		seen := map[string]bool{}
		for d, err := range g.Subscribe(ctx, 1) {
			if err != nil {
				return err
			}
			for m := range d.Messages() {
				seen[string(m.Command)] = true
			}
			if len(seen) == 1+evictedCommands {
				break
			}
		}
		return nil
	}
	if err := readAll(); err != nil || g.Metrics().Reloaded == 0 {
		t.Fatalf("%d slots were reloaded: %v", g.Metrics().Reloaded, err)
	}
	testcluster.Eventually(t, "the status shows the reloaded slots", func() bool { return g.Status().EvictedBytes < 3<<20 })
	evicted(c)
	spoil := func([]byte) error { return syscall.EIO }
	disk.spoil.Store(&spoil)
	if err := readAll(); !errors.As(err, new(*engine.TrimmedError)) {
		t.Errorf("from a broken disk: %v", err)
	}
}
