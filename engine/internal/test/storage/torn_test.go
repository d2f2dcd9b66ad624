package storage

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestSingleNodeRefusesDamagedTail checks that a single-node cluster does not silently truncate a damaged last write,
// which may have been acknowledged. It must refuse to start until AcceptTornTail is set.
func TestSingleNodeRefusesDamagedTail(t *testing.T) {
	synctest.Test(t, testSingleNodeRefusesDamagedTail)
}

func testSingleNodeRefusesDamagedTail(t *testing.T) {
	c := rig.NewCluster(t, 1, false, nil)
	c.Propose("first")
	if got := c.Propose("acked"); got != "acked:1" {
		t.Fatal(got)
	}
	c.Close()
	damageTail(c, 1)
	var torn *wal.TornError
	for range 2 { // the second attempt shows that the first did not truncate the log
		if _, err := c.Open(1, false, nil); !errors.As(err, &torn) {
			t.Fatalf("started on a damaged tail: %v", err)
		}
	}
	c.Config = func(c *engine.Config) { c.AcceptTornTail = true }
	if _, err := c.Open(1, false, nil); err != nil {
		t.Fatalf("told to accept the loss: %v", err)
	}
	if got := c.Propose("acked"); got != "acked:1" {
		t.Errorf("after the cut the command counts %q: the damaged one was read", got)
	}
}

// TestPowerLossDuringLargeWrites cuts the power of all nodes while each is writing, before and after a membership change.
// The nodes must come back without a flag, and with every acknowledged command.
func TestPowerLossDuringLargeWrites(t *testing.T) {
	testutil.Slow(t)
	losses := 4
	if testutil.LongEnabled() {
		losses = 50
	}
	for _, size := range []int{1, 2, 3, 5} {
		t.Run(fmt.Sprint(size), rig.Virtual(func(t *testing.T) {
			disks, large, unfinished := map[wire.NodeID]*memfs.FS{}, strings.Repeat("large", 8000), 0
			c := rig.NewCluster(t, size, false, func(c *engine.Config) {
				disks[c.Node] = cmp.Or(disks[c.Node], memfs.New())
				c.FS, c.SegmentBytes, c.SnapshotBytes, c.RetainBytes = disks[c.Node], 128<<10, 128<<10, 1
			})
			for i := range losses {
				if i == losses/2 && size == 5 {
					if err := c.Change(paxos.Change{Remove: 5}); err != nil {
						t.Fatal(err)
					}
					c.Stop(5)
				}
				if got, err := c.Leader().Group(1).Do(t.Context(), []byte("a")); string(got) != fmt.Sprint("a:", i+1) {
					t.Fatalf("after %d power losses: %q, %v", i, got, err)
				}
				c.Equal(1)
				for id := range c.Nodes {
					disks[id].SetHook(func(op memfs.Op) error {
						if op.Kind == "datasync" {
							return memfs.ErrCrashed
						}
						return nil
					})
				}
				proposeAsync(c, large)
				time.Sleep(10 * time.Millisecond)
				ids := slices.Sorted(maps.Keys(c.Nodes))
				for _, id := range ids {
					_ = c.Nodes[id].Close() // the disk's error
					delete(c.Nodes, id)
				}
				for _, id := range ids {
					disks[id].PowerLoss(memfs.KeepSectors, uint64(i)<<8|uint64(id))
					if c.Start(id); rig.Parts(c.Nodes[id]).WAL.Verdict().Unfinished {
						unfinished++
					}
				}
			}
			if c.Equal(1); unfinished == 0 {
				t.Error("no write was left unfinished")
			}
			t.Logf("%d power losses left %d unfinished writes", losses, unfinished)
		}))
	}
}

// TestErasedWriteIsDamage erases a sector of a single node's last write. The node must refuse to start if a clean stop proves
// that the write was complete, and also with StrictTornTail.
func TestErasedWriteIsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 1, false, nil)
		c.Propose(strings.Repeat("x", 4000))
		c.Close()
		var last wal.Entry
		_, _ = wal.Inspect(walDir(c, 1), func(e *wal.Entry) error {
			if e.Record.Frame.Len() > 4000 {
				last = *e
			}
			return nil
		})
		p, _ := os.ReadFile(last.File)
		clear(p[(last.Offset+1024)&^511:])
		if err := os.WriteFile(last.File, p, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, strict := range []bool{false, true} {
			c.Config = func(c *engine.Config) { c.StrictTornTail = strict }
			if _, err := c.Open(1, false, nil); !errors.As(err, new(*wal.TornError)) {
				t.Fatalf("strict %v: %v", strict, err)
			}
			_ = os.Remove(filepath.Join(c.DirOf(1), "snap", "log-length")) // as if the node had crashed
		}
		c.Config = nil
		c.Start(1)
		c.Propose("works")
	})
}

// damageTail flips a bit in the last record of a node that is down.
func damageTail(c *rig.Cluster, id wire.NodeID) {
	c.T.Helper()
	name, offset := "", int64(0)
	_, err := wal.Inspect(walDir(c, id), func(e *wal.Entry) error {
		name, offset = e.File, e.Offset
		return nil
	})
	if err != nil {
		c.T.Fatal(err)
	}
	p, err := os.ReadFile(name)
	if err != nil {
		c.T.Fatal(err)
	}
	p[offset+wire.HeaderSize] ^= 1
	if err := os.WriteFile(name, p, 0o644); err != nil {
		c.T.Fatal(err)
	}
}

func walDir(c *rig.Cluster, id wire.NodeID) string {
	return filepath.Join(c.Dir, fmt.Sprint(id), "wal")
}

// recoveryReason returns the reason in the recovery marker of a node's log, or "" if there is none.
func recoveryReason(c *rig.Cluster, id wire.NodeID) string {
	c.T.Helper()
	report, err := wal.Inspect(walDir(c, id), nil)
	if err != nil {
		c.T.Fatal(err)
	}
	return report.Suspect
}

// TestDamagedTailIsRecovered damages the vote at the end of one node's log. That node must not vote, even after another
// restart, until it has recovered from both other nodes. Otherwise it could help to overwrite an acknowledged command.
// After recovery, it must vote again.
func TestDamagedTailIsRecovered(t *testing.T) { rig.WithBothStores(t, testDamagedTailIsRecovered) }

func testDamagedTailIsRecovered(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) { store(c); c.Groups = 2 })
	if got := c.Propose("acked"); got != "acked:1" {
		t.Fatal(got)
	}
	leader := c.Leader()
	followers := c.Followers(leader)
	victim, other := rig.ID(followers[0]), rig.ID(followers[1])
	testcluster.Eventually(t, "all have it", func() bool {
		for _, n := range c.Nodes {
			if n.Group(1).Status().Commands != 1 {
				return false
			}
		}
		return true
	})
	for id := range c.Members {
		c.Stop(id)
	}
	damageTail(c, victim)
	c.Start(rig.ID(leader))
	for range 2 {
		n := c.Start(victim)
		for range 20 {
			for g := wire.GroupID(1); g <= 2; g++ {
				if s := n.Group(g).Status(); s.Role != "suspect" || s.Suspect == "" || s.HealQuorum != 2 ||
					s.Healing > 1 {
					t.Fatalf("with one of two others up: %+v", s)
				}
			}
			time.Sleep(5 * time.Millisecond)
		}
		if c.Nodes[rig.ID(leader)].Group(1).Status().Role == "leader" {
			t.Fatal("a leader was elected with the vote of a recovering node")
		}
		if why := recoveryReason(c, victim); why == "" {
			t.Fatal("the log has no recovery marker")
		}
		c.Stop(victim)
	}
	n := c.Start(victim)
	c.Start(other)
	testcluster.Eventually(t, "recovery has completed", func() bool {
		a, b := n.Group(1).Status(), n.Group(2).Status()
		return a.Suspect == "" && b.Suspect == "" && a.Incarnation > 0 && b.Incarnation > 0
	})
	testcluster.Eventually(t, "the log's mark is gone", func() bool { return recoveryReason(c, victim) == "" })
	if m := n.Group(1).Metrics(); m.Suspicions != 1 || m.Heals != 1 {
		t.Errorf("%d recoveries started, %d completed", m.Suspicions, m.Heals)
	}
	// Check that the recovered node still votes after a restart. With the other follower stopped, the write below needs
	// its vote.
	c.Stop(victim)
	n = c.Start(victim)
	c.Stop(other)
	if got := c.Propose("acked"); got != "acked:2" {
		t.Errorf("the second one is %q", got)
	}
	c.Start(other)
	c.Equal(1)
	if s := n.Group(1).Status(); s.Suspect != "" || s.Incarnation == 0 {
		t.Errorf("after a restart: %+v", s)
	}
}

// TestTwoTornLogsNeedAnOperator damages the last log record on two of three nodes, so that neither has a healthy
// majority to recover from. Starting one of them with AcceptTornTail must let the other recover, and both must vote
// afterwards.
func TestTwoTornLogsNeedAnOperator(t *testing.T) { synctest.Test(t, testTwoTornLogsNeedAnOperator) }

func testTwoTornLogsNeedAnOperator(t *testing.T) {
	c := rig.NewCluster(t, 3, false, nil)
	c.Propose("acked")
	c.Equal(1)
	for id := range c.Members {
		c.Stop(id)
	}
	damageTail(c, 2)
	damageTail(c, 3)
	for id := range c.Members {
		c.Start(id)
	}
	testcluster.Eventually(t, "node 1 has responded to both recovering nodes", func() bool {
		return c.Nodes[2].Group(1).Status().Healing == 1 && c.Nodes[3].Group(1).Status().Healing == 1
	})
	c.Stop(3)
	c.Config = func(c *engine.Config) { c.AcceptTornTail = true }
	c.Start(3)
	c.Config = nil
	testcluster.Eventually(t, "recovery has completed", func() bool { return c.Nodes[2].Group(1).Status().Suspect == "" })
	c.Stop(1)
	if got := c.Propose("acked"); got != "acked:2" {
		t.Errorf("the second one is %q", got)
	}
	c.Start(1)
	c.Equal(1)
}

// TestOlderCopyIsNoticed checks that a node restarted on an outdated copy of its directory, or bootstrapped again under
// its old ID, goes through recovery.
func TestOlderCopyIsNoticed(t *testing.T) { rig.ForBothStores(t, testOlderCopyIsNoticed) }

func testOlderCopyIsNoticed(t *testing.T, store func(*engine.Config)) {
	for _, wiped := range []bool{false, true} {
		t.Run(fmt.Sprintf("wiped=%v", wiped), rig.Virtual(func(t *testing.T) {
			c := rig.NewCluster(t, 3, false, store)
			c.Propose("first")
			victim := rig.ID(c.Followers(c.Leader())[0])
			dir := filepath.Join(c.Dir, fmt.Sprint(victim))
			copied := filepath.Join(t.TempDir(), "copy")
			c.Stop(victim)
			if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			// Without the other follower, each write needs the victim's vote. The victim could otherwise learn all of
			// them during its startup check, and the copy would lack no vote.
			c.Net.Isolate(rig.ID(c.Followers(c.Leader())[0]), true)
			c.Start(victim)
			for i := range 20 {
				c.Propose(fmt.Sprint("later ", i))
			}
			c.Net.Heal()
			// Without an identity handshake, only the leader's heartbeat exposes a wiped node. A follower that is still
			// looking for a leader could win its vote first.
			c.Equal(1)
			c.Stop(victim)
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
			if !wiped {
				if err := os.CopyFS(dir, os.DirFS(copied)); err != nil {
					t.Fatal(err)
				}
			}
			n, err := c.Open(victim, wiped, nil)
			if err != nil {
				t.Fatal(err)
			}
			testcluster.Eventually(t, "recovery has started and completed", func() bool {
				m := n.Group(1).Metrics()
				return m.Suspicions > 0 && m.Heals == m.Suspicions
			})
			c.Equal(1)
			testcluster.Eventually(t, "the log's mark is gone", func() bool { return recoveryReason(c, victim) == "" })
		}))
	}
}
