package requests

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestWindowFollowsTheDisk checks that the limit on slots in flight (the window) adapts to the disk's latency, unless
// SetWindow or Config.FixedWindow sets it to a constant.
func TestWindowFollowsTheDisk(t *testing.T) { synctest.Test(t, testWindowFollowsTheDisk) }

func testWindowFollowsTheDisk(t *testing.T) {
	window := func(g *engine.Group) int { return g.Status().Window }
	drive := func(g *engine.Group) {
		var o outcomes
		for range 20 {
			o.left.Add(1)
			if err := g.Go([]byte("x"), &o); err != nil {
				t.Fatal(err)
			}
			o.left.Wait()
		}
	}
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.FS = rig.NewSlowDisk() })
	g := c.Leader().Group(1)
	drive(g)
	// With one node, a slot takes little more than one sync, so a small window is enough.
	testcluster.Eventually(t, "the window is small", func() bool { drive(g); return window(g) >= 1 && window(g) < 16 })
	g.SetWindow(7)
	testcluster.Eventually(t, "the window is what was set", func() bool { drive(g); return window(g) == 7 })
	g.SetWindow(1 << 20)
	testcluster.Eventually(t, "it is bounded", func() bool { return window(g) == 32 })
	g.SetWindow(0)
	testcluster.Eventually(t, "it adapts again", func() bool { drive(g); return window(g) >= 1 && window(g) < 16 })

	fixed := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.FS, c.FixedWindow = rig.NewSlowDisk(), true
	}).Leader().Group(1)
	drive(fixed)
	time.Sleep(3 * rig.ConfigOf(rig.NodeOf(fixed)).Tick)
	if window(fixed) != 32 {
		t.Errorf("a fixed window is %d", window(fixed))
	}

	// Without fsync there is no disk latency to adapt to, so the window stays at its maximum.
	never := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.Fsync = wal.Policy{Mode: wal.Never} }).Leader().Group(1)
	drive(never)
	testcluster.Eventually(t, "the window is the bound", func() bool { drive(never); return window(never) == 32 })
}

// TestWindowOverANetwork checks the limit on slots in flight (the window) on a slow network. With free CPUs, it must
// be what the network holds, for full batches and for small ones.
func TestWindowOverANetwork(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testWindowOverANetwork)
}

func testWindowOverANetwork(t *testing.T) {
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
		c.FS, c.BatchBytes = rig.NewSlowDisk(), 1024
	})
	c.Propose("before")
	for from := wire.NodeID(1); from <= 3; from++ {
		for to := wire.NodeID(1); to <= 3; to++ {
			if from != to {
				c.Net.SetLink(from, to, transport.Fault{DelayMin: 20 * time.Millisecond,
					DelayMax: 20 * time.Millisecond})
			}
		}
	}
	g := c.Leader().Group(1)
	drive := func(commands, size int) int {
		var o outcomes
		for range commands {
			o.left.Add(1)
			if err := g.Go(make([]byte, size), &o); err != nil {
				t.Fatal(err)
			}
		}
		o.left.Wait()
		time.Sleep(rig.ConfigOf(rig.NodeOf(g)).Tick)
		return g.Status().Window
	}
	testcluster.Eventually(t, "the window is what the network holds", func() bool { return drive(400, 500) > 20 })
	testcluster.Eventually(t, "it is enough for small batches", func() bool { return drive(1, 10) == 32 })
}
