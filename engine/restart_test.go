package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// diskTally is a tally that stores its state in one file. executed counts its commands.
type diskTally struct {
	*tally
	fs       vfs.FS
	path     string
	executed *atomic.Int64
}

func newDiskTally(g wire.GroupID) DiskStateMachine {
	return &diskTally{tally: newTally(g).(*tally), fs: vfs.OS(), executed: new(atomic.Int64)}
}

func (m *diskTally) Open(dir string) (string, error) {
	m.path = filepath.Join(dir, "tally")
	p, err := vfs.ReadFile(m.fs, m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	mark, state, _ := strings.Cut(string(p), "\n")
	return mark, errors.Join(err, m.Restore(strings.NewReader(state)))
}

func (m *diskTally) Apply(s wire.Slot, b wire.Batch, out *Replies) {
	m.executed.Add(int64(b.Commands()))
	m.tally.Apply(s, b, out)
}

func (m *diskTally) Commit(mark string) (string, error) {
	p := bytes.NewBufferString(mark + "\n")
	_, _ = (&tallyView{m.counts, m.hash}).WriteTo(p)
	_ = m.fs.Remove(m.path + ".tmp") // it exists only after a crash
	f, err := m.fs.Create(m.path + ".tmp")
	if err == nil {
		err = errors.Join(f.Writev([][]byte{p.Bytes()}, 0), f.Sync(), f.Close())
	}
	if err == nil {
		err = errors.Join(m.fs.Rename(m.path+".tmp", m.path), m.fs.SyncDir(filepath.Dir(m.path)))
	}
	return mark, err
}

func (m *diskTally) Close() error { return nil }

// onDisk makes a node keep its tally on the file system of its log, and count its commands in executed.
func onDisk(executed *atomic.Int64) func(*Config) {
	return func(c *Config) {
		inMemory := c.NewStateMachine
		c.NewStateMachine = func(g wire.GroupID) StateMachine {
			return &diskTally{tally: inMemory(g).(*tally), fs: c.dirFS(), executed: executed}
		}
	}
}

// forBothStores runs a test with a state in memory and with one on disk.
func forBothStores(t *testing.T, test func(t *testing.T, store func(*Config))) {
	t.Run("memory", func(t *testing.T) { test(t, func(*Config) {}) })
	t.Run("disk", func(t *testing.T) { test(t, onDisk(new(atomic.Int64))) })
}

// withBothStores is like forBothStores, in virtual time.
func withBothStores(t *testing.T, test func(t *testing.T, store func(*Config))) {
	forBothStores(t, func(t *testing.T, store func(*Config)) {
		synctest.Test(t, func(t *testing.T) { test(t, store) })
	})
}

// A restart must not forget the log before the snapshot. A peer that lags by a few slots would need the whole state, and a
// subscriber would lose its place, or get a retried command twice.
func TestRestartKeepsTheLog(t *testing.T) {
	withBothStores(t, func(t *testing.T, store func(*Config)) {
		c := newCluster(t, 3, false, store)
		id := c.openSession()
		away := c.followers(c.leader())[0].c.Node
		c.equal(1)
		c.Stop(away)
		for _, seq := range []wire.Seq{1, 2, 2, 3} {
			c.retry(id, seq, 0, fmt.Sprint("c", seq))
		}
		c.equal(1)
		for _, n := range c.Nodes {
			if _, err := n.Group(1).Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.Close()
		for id := range c.Members {
			c.Start(id)
		}
		c.propose("last")
		c.equal(1)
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
	withBothStores(t, func(t *testing.T, store func(*Config)) {
		c := newCluster(t, 1, false, func(c *Config) {
			store(c)
			c.SnapshotBytes, c.RetainBytes = 8<<10, 32<<10
		})
		for range 12 {
			for range 20 {
				c.propose(strings.Repeat("f", 1<<10))
			}
			c.Stop(1)
			c.Start(1)
		}
		if s := c.equal(1); s.LogBytes < 32<<10 || s.LogBytes > 160<<10 {
			t.Errorf("the log has %d bytes, after 240 KiB were written and with 32 KiB to retain", s.LogBytes)
		}
	})
}

// A store must commit by itself after a while, and at Close. Otherwise a restart repeats thousands of commands.
func TestStoreCommitsWhenIdleAndAtClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var executed atomic.Int64
		c := newCluster(t, 1, false, onDisk(&executed))
		c.propose("idle")
		time.Sleep(11 * time.Second)
		if s := c.equal(1); c.Nodes[1].Group(1).snapshots.Durable() != s.Applied {
			t.Errorf("slot %d is not committed after 11 s", s.Applied)
		}
		c.propose("close")
		c.Stop(1)
		c.Start(1)
		if got := c.propose("close"); got != "close:2" || executed.Load() != 3 {
			t.Errorf("result %q, after %d commands were executed, want 3", got, executed.Load())
		}
	})
}

// After a barrier, a reader outside the store's open transaction must see every acknowledged command.
func TestBarrierCommitsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, false, onDisk(new(atomic.Int64)))
		leader, follower := c.leader().Group(1), c.followers(c.leader())[0].Group(1)
		for i, x := range []struct {
			g       *Group
			barrier func(context.Context) error
		}{{leader, leader.Barrier}, {leader, leader.ReadBarrier}, {follower, follower.ReadBarrier}} {
			c.propose("a")
			reader := &diskTally{tally: &tally{}, fs: vfs.OS()}
			var marks [2]string
			for j := range marks {
				err := x.barrier(t.Context())
				if err == nil {
					marks[j], err = reader.Open(filepath.Dir(x.g.applier.Machine().(*diskTally).path))
				}
				if err != nil || reader.counts["a"] != uint64(i+1) {
					t.Errorf("barrier %d: the store has %d commands: %v", i, reader.counts["a"], err)
				}
				c.openSession()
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
			withBothStores(t, func(t *testing.T, store func(*Config)) {
				c := newCluster(t, size, false, store)
				c.propose("a")
				c.Stop(1)
				log := filepath.Join(c.dirOf(1), "wal")
				old := copyDir(t, log)
				c.Start(1)
				c.propose("b")
				c.equal(1)
				c.stopAll()
				if err := errors.Join(os.RemoveAll(log), os.Rename(old, log)); err != nil {
					t.Fatal(err)
				}
				c.config = func(c *Config) { store(c); c.AcceptTornTail = true }
				if _, err := c.Open(1, false, nil); err == nil || !strings.Contains(err.Error(), "older copy") {
					t.Fatalf("with AcceptTornTail: %v", err)
				}
				c.config = store
				n, err := c.Open(1, false, nil)
				if size == 3 {
					if err != nil || n.Group(1).Status().Role != "suspect" {
						t.Fatalf("the node does not recover: %v", err)
					}
					c.Start(2)
					c.Start(3)
					eventually(t, "the node has recovered", func() bool { return n.Ready() == nil })
					c.equal(1)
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
				c.propose("c")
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
		c := newCluster(t, 1, false, func(c *Config) {
			onDisk(new(atomic.Int64))(c)
			c.SnapshotFS = brittle{snapshot.OS(), &full, new(atomic.Int32)}
			if err := os.MkdirAll(c.snapDir(), 0o700); err != nil {
				t.Fatal(err)
			}
		})
		c.propose("a")
		g := c.leader().Group(1)
		full.Store(true)
		if err := g.ReadBarrier(t.Context()); !errors.Is(err, ErrBusy) || !strings.Contains(err.Error(), "quota") {
			t.Errorf("on a full disk: %v", err)
		}
		full.Store(false)
		eventually(t, "a barrier succeeds", func() bool { return g.Barrier(t.Context()) == nil })
	})
}

// The log before the snapshot counts toward the log's limit, but never makes a snapshot due. If a node starts with too much
// of it, for example after RetainBytes was lowered, the node must trim it, or it would refuse all commands for good.
func TestRestartWithTooMuchRetainedLog(t *testing.T) {
	withBothStores(t, func(t *testing.T, store func(*Config)) {
		retain := int64(16 << 20)
		c := newCluster(t, 3, false, func(c *Config) {
			store(c)
			c.SnapshotBytes, c.RetainBytes = 256<<10, retain
			c.limits.ApplyBacklog, c.limits.Frame = 256<<10, 64<<10
		})
		for range 150 {
			c.propose(strings.Repeat("x", 32<<10))
		}
		c.equal(1)
		for _, n := range c.Nodes {
			if _, err := n.Group(1).Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.stopAll()
		retain = 64 << 10
		c.startAll()
		c.propose("a")
		c.equal(1)
	})
}
