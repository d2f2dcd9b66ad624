package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A restart must not forget the log before the snapshot. A peer that lags by a few slots would need the whole state, and a
// subscriber would lose its place, or get a retried command twice.
func TestRestartKeepsTheLog(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 3, false, store)
		id := c.OpenSession()
		away := rig.ID(c.Followers(c.Leader())[0])
		c.Equal(1)
		c.Stop(away)
		for _, seq := range []wire.Seq{1, 2, 2, 3} {
			c.Retry(id, seq, 0, fmt.Sprint("c", seq))
		}
		c.Equal(1)
		for _, n := range c.Nodes {
			if _, err := n.Group(1).Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.Close()
		for id := range c.Members {
			c.Start(id)
		}
		c.Propose("last")
		c.Equal(1)
		for id, n := range c.Nodes {
			var got []string
			for d, err := range n.Group(1).Subscribe(t.Context(), 1) {
				if err != nil {
					t.Fatalf("node %d: %v", id, err)
				}
				for m := range d.Messages() {
					got = append(got, string(m.Command))
				}
				if slices.Contains(got, "last") {
					break
				}
			}
			if installs := n.Group(1).Metrics().SnapInstalls; installs > 0 || fmt.Sprint(got) != "[c1 c2 c3 last]" {
				t.Errorf("node %d installed %d snapshots, and delivered %v", id, installs, got)
			}
		}
	})
}

// The log that a restart keeps must count toward RetainBytes. Otherwise a node whose runs are short would never trim it.
func TestRestartsDoNotGrowTheLog(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
			store(c)
			c.SnapshotBytes, c.RetainBytes = 8<<10, 32<<10
		})
		for range 12 {
			for range 20 {
				c.Propose(strings.Repeat("f", 1<<10))
			}
			c.Stop(1)
			c.Start(1)
		}
		if s := c.Equal(1); s.LogBytes < 32<<10 || s.LogBytes > 160<<10 {
			t.Errorf("the log has %d bytes, after 240 KiB were written and with 32 KiB to retain", s.LogBytes)
		}
	})
}

// A store must commit by itself after a while, and at Close. Otherwise a restart repeats thousands of commands.
func TestStoreCommitsWhenIdleAndAtClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var executed aligned.Int64
		c := rig.NewCluster(t, 1, false, rig.OnDisk(&executed))
		c.Propose("idle")
		time.Sleep(11 * time.Second)
		if s := c.Equal(1); rig.Stages(c.Nodes[1].Group(1)).Snapshots.Durable() != s.Applied {
			t.Errorf("slot %d is not committed after 11 s", s.Applied)
		}
		c.Propose("close")
		c.Stop(1)
		c.Start(1)
		if got := c.Propose("close"); got != "close:2" || executed.Load() != 3 {
			t.Errorf("result %q, after %d commands were executed, want 3", got, executed.Load())
		}
	})
}

// After a barrier, a reader outside the store's open transaction must see every acknowledged command.
func TestBarrierCommitsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, rig.OnDisk(new(aligned.Int64)))
		leader, follower := c.Leader().Group(1), c.Followers(c.Leader())[0].Group(1)
		for i, x := range []struct {
			g       *engine.Group
			barrier func(context.Context) error
		}{{leader, leader.Barrier}, {leader, leader.ReadBarrier}, {follower, follower.ReadBarrier}} {
			c.Propose("a")
			reader := &rig.DiskTally{Tally: &fake.Tally{}, Fs: vfs.OS()}
			var marks [2]string
			for j := range marks {
				err := x.barrier(t.Context())
				if err == nil {
					marks[j], err = reader.Open(filepath.Dir(rig.Stages(x.g).Applier.Machine().(*rig.DiskTally).Path))
				}
				if err != nil || reader.Counts["a"] != uint64(i+1) {
					t.Errorf("barrier %d: the store has %d commands: %v", i, reader.Counts["a"], err)
				}
				c.OpenSession()
			}
			if marks[0] != marks[1] {
				t.Errorf("barrier %d has committed again without a new command", i)
			}
		}
	})
}

// An old copy of the log lacks votes, although the snapshots and the store beside it may look as if it fits. A node with
// peers must recover its votes, and a single node must refuse to start until it is told to give them up.
func TestOldLogBesideNewerState(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
				c := rig.NewCluster(t, size, false, store)
				c.Propose("a")
				c.Stop(1)
				log := filepath.Join(c.DirOf(1), "wal")
				old := copyDir(t, log)
				c.Start(1)
				c.Propose("b")
				c.Equal(1)
				c.StopAll()
				if err := errors.Join(os.RemoveAll(log), os.Rename(old, log)); err != nil {
					t.Fatal(err)
				}
				c.Config = func(c *engine.Config) { store(c); c.AcceptTornTail = true }
				if _, err := c.Open(1, false, nil); err == nil || !strings.Contains(err.Error(), "older copy") {
					t.Fatalf("with AcceptTornTail: %v", err)
				}
				c.Config = store
				n, err := c.Open(1, false, nil)
				if size == 3 {
					if err != nil || n.Group(1).Status().Role != "suspect" {
						t.Fatalf("the node does not recover: %v", err)
					}
					c.Start(2)
					c.Start(3)
					testcluster.Eventually(t, "the node has recovered", func() bool { return n.Ready() == nil })
					c.Equal(1)
					return
				}
				if err == nil || !strings.Contains(err.Error(), "older copy") {
					t.Fatalf("got %v", err)
				}
				_, file, _ := strings.Cut(err.Error(), "by deleting ")
				if err := os.Remove(file); err != nil {
					t.Fatal(err)
				}
				c.Start(1)
				c.Propose("c")
				c.Stop(1)
				c.Start(1)
			})
		})
	}
}

// A barrier must not succeed while the store cannot commit. It must say why, and work again afterwards.
func TestBarrierFailsWithoutACommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
			rig.OnDisk(new(aligned.Int64))(c)
			c.SnapshotFS = brittle{snapshot.OS(), &full, new(atomic.Int32)}
			if err := os.MkdirAll(rig.Settings(c).SnapDir(), 0o700); err != nil {
				t.Fatal(err)
			}
		})
		c.Propose("a")
		g := c.Leader().Group(1)
		full.Store(true)
		if err := g.ReadBarrier(t.Context()); !errors.Is(err, engine.ErrBusy) || !strings.Contains(err.Error(), "quota") {
			t.Errorf("on a full disk: %v", err)
		}
		full.Store(false)
		testcluster.Eventually(t, "a barrier succeeds", func() bool { return g.Barrier(t.Context()) == nil })
	})
}

// The log before the snapshot counts toward the log's limit, but never makes a snapshot due. If a node starts with too much
// of it, for example after RetainBytes was lowered, the node must trim it, or it would refuse all commands for good.
func TestRestartWithTooMuchRetainedLog(t *testing.T) {
	rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		retain := int64(16 << 20)
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
			store(c)
			c.SnapshotBytes, c.RetainBytes = 256<<10, retain
			rig.Limits(c).ApplyBacklog, rig.Limits(c).Frame = 256<<10, 64<<10
		})
		for range 150 {
			c.Propose(strings.Repeat("x", 32<<10))
		}
		c.Equal(1)
		for _, n := range c.Nodes {
			if _, err := n.Group(1).Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.StopAll()
		retain = 64 << 10
		c.StartAll()
		c.Propose("a")
		c.Equal(1)
	})
}
