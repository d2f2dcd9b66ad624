package engine

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// slowDisk is a disk whose syncs take virtual time: a millisecond for Datasync, and extra nanoseconds for every sync.
type slowDisk struct {
	vfs.FS
	extra *atomic.Int64
}

func newSlowDisk() slowDisk { return slowDisk{vfs.NewMem(), new(atomic.Int64)} }

type slowFile struct {
	vfs.File
	extra *atomic.Int64
}

func (d slowDisk) SyncDir(name string) error {
	time.Sleep(time.Duration(d.extra.Load()))
	return d.FS.SyncDir(name)
}

func (f slowFile) Sync() error {
	time.Sleep(time.Duration(f.extra.Load()))
	return f.File.Sync()
}

func (d slowDisk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return slowFile{f, d.extra}, err
}

func (d slowDisk) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	return slowFile{f, d.extra}, err
}

func (f slowFile) Datasync() error {
	time.Sleep(time.Millisecond + time.Duration(f.extra.Load()))
	return f.File.Datasync()
}

// TestWindowFollowsTheDisk checks that the limit on slots in flight (the window) adapts to the disk's latency, unless
// SetWindow or Config.FixedWindow sets it to a constant.
func TestWindowFollowsTheDisk(t *testing.T) { synctest.Test(t, testWindowFollowsTheDisk) }

func testWindowFollowsTheDisk(t *testing.T) {
	window := func(g *Group) int { return g.Status().Window }
	drive := func(g *Group) {
		var o outcomes
		for range 20 {
			o.left.Add(1)
			if err := g.Go([]byte("x"), &o); err != nil {
				t.Fatal(err)
			}
			o.left.Wait()
		}
	}
	c := newCluster(t, 1, false, func(c *Config) { c.FS = newSlowDisk() })
	g := c.leader().Group(1)
	drive(g)
	// With one node, a slot takes little more than one sync, so a small window is enough.
	eventually(t, "the window is small", func() bool { drive(g); return window(g) >= 1 && window(g) < 16 })
	g.SetWindow(7)
	eventually(t, "the window is what was set", func() bool { drive(g); return window(g) == 7 })
	g.SetWindow(1 << 20)
	eventually(t, "it is bounded", func() bool { return window(g) == 32 })
	g.SetWindow(0)
	eventually(t, "it adapts again", func() bool { drive(g); return window(g) >= 1 && window(g) < 16 })

	fixed := newCluster(t, 1, false, func(c *Config) {
		c.FS, c.FixedWindow = newSlowDisk(), true
	}).leader().Group(1)
	drive(fixed)
	time.Sleep(3 * fixed.node.c.Tick)
	if window(fixed) != 32 {
		t.Errorf("a fixed window is %d", window(fixed))
	}

	// Without fsync there is no disk latency to adapt to, so the window stays at its maximum.
	never := newCluster(t, 1, false, func(c *Config) { c.Fsync = wal.Policy{Mode: wal.Never} }).leader().Group(1)
	drive(never)
	eventually(t, "the window is the bound", func() bool { drive(never); return window(never) == 32 })
}

// TestWindowOverANetwork checks the limit on slots in flight (the window) on a slow network. With free CPUs, it must
// be what the network holds, for full batches and for small ones.
func TestWindowOverANetwork(t *testing.T) {
	testlong.Slow(t)
	synctest.Test(t, testWindowOverANetwork)
}

func testWindowOverANetwork(t *testing.T) {
	c := newCluster(t, 3, false, func(c *Config) {
		c.FS, c.BatchBytes = newSlowDisk(), 1024
	})
	c.propose("before")
	for from := wire.NodeID(1); from <= 3; from++ {
		for to := wire.NodeID(1); to <= 3; to++ {
			if from != to {
				c.Net.SetLink(from, to, transport.Fault{DelayMin: 20 * time.Millisecond,
					DelayMax: 20 * time.Millisecond})
			}
		}
	}
	g := c.leader().Group(1)
	drive := func(commands, size int) int {
		var o outcomes
		for range commands {
			o.left.Add(1)
			if err := g.Go(make([]byte, size), &o); err != nil {
				t.Fatal(err)
			}
		}
		o.left.Wait()
		time.Sleep(g.node.c.Tick)
		return g.Status().Window
	}
	eventually(t, "the window is what the network holds", func() bool { return drive(400, 500) > 20 })
	eventually(t, "it is enough for small batches", func() bool { return drive(1, 10) == 32 })
}
