package members

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// corrupted stops a node, destroys the first vote in its log, and returns the settings for a supervisor to restart it.
func corrupted(c *rig.Cluster, id wire.NodeID) engine.Config {
	cfg := c.Halt(id)
	cfg.Unattended = true
	var first wal.Entry
	_, err := wal.Inspect(filepath.Join(cfg.Dir, "wal"), func(e *wal.Entry) error {
		if first.File == "" && e.Record.Slot > 0 {
			first = *e
		}
		return nil
	})
	c.Must(err)
	f, err := os.OpenFile(filepath.Join(cfg.Dir, "wal", filepath.Base(first.File)), os.O_WRONLY, 0)
	c.Must(err)
	_, err = f.WriteAt([]byte("damaged damaged"), first.Offset+16)
	c.Must(errors.Join(err, f.Close()))
	return cfg
}

// diverged is like corrupted, for a node that has stopped with ErrDiverged. It returns the path of its snapshot too.
func diverged(c *rig.Cluster, id wire.NodeID) (engine.Config, string) {
	_, err := c.Nodes[id].Group(1).Snapshot(c.T.Context())
	c.Must(err)
	cfg := c.Halt(id)
	cfg.Unattended = true
	c.Must(os.WriteFile(filepath.Join(cfg.Dir, datadir.DivergedFile), nil, 0o600))
	names, err := filepath.Glob(filepath.Join(rig.Settings(&cfg).SnapDir(), "snap-*"))
	c.Must(err)
	return cfg, names[len(names)-1]
}

// expectKept checks that the cluster takes a command, and has not lost its earlier execution.
func expectKept(c *rig.Cluster, cmd string) {
	c.T.Helper()
	if c.Propose(cmd) == cmd+":1" {
		c.T.Errorf("the command %q was lost", cmd)
	}
}

// A voter must come back by itself after any loss, even if the other members in its settings have all been replaced.
func TestRecoveryAfterMembershipChanges(t *testing.T) {
	testutil.Long(t)
	rig.ForBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		c := rig.NewCluster(t, 3, true, store)
		c.AwaitUUID()
		c.Propose("a")
		first := c.Halt(1)
		older := copied(c, first)
		resume(c, first)
		for _, id := range []wire.NodeID{2, 3} {
			c.Must(c.Add(id + 2))
			c.Must(c.Change(paxos.Change{Remove: id}))
			c.Halt(id)
		}
		c.Equal(1)
		c.Halt(1)
		awaitRecovered(c, resume(c, older))
		awaitRecovered(c, resume(c, emptied(c, 1)))
		awaitRecovered(c, resume(c, corrupted(c, 4)))
		cfg, snapshot := diverged(c, 5)
		awaitRecovered(c, resume(c, cfg))
		if _, err := os.Stat(snapshot + ".lost"); err != nil {
			t.Errorf("the diverged state was not moved aside: %v", err)
		}

		testcluster.Eventually(t, "the leader hears from node 5", func() bool {
			return c.Change(paxos.Change{Remove: 1}) == nil
		})
		c.Halt(1)
		cfg = emptied(c, 4)
		cfg.Rejoin = true // its only peer has no leader, and is not in its settings
		awaitRecovered(c, resume(c, cfg))
		expectKept(c, "a")
	})
}

// A node that gets a new disk and a new address at once cannot recover until its peers know that address. The move must
// therefore not wait for the recovery.
func TestRecoveringNodeMoves(t *testing.T) {
	testutil.Slow(t)
	for name, lose := range map[string]func(*rig.Cluster, wire.NodeID) engine.Config{
		"emptied":   emptied,
		"corrupted": corrupted,
	} {
		t.Run(name, func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, nil)
			c.AwaitUUID()
			c.Propose("a")
			c.Equal(1)
			cfg, ln := lose(c, 3), testcluster.Listen(t)
			cfg.Listener, cfg.Transport, cfg.Listen = ln, nil, ln.Addr().String()
			cfg.Members = maps.Clone(cfg.Members)
			cfg.Members[3] = cfg.Listen
			c.Moved = 3
			n := resume(c, cfg)
			c.Must(c.Change(paxos.Change{Move: wire.Member{Node: 3, Addr: cfg.Listen}}))
			awaitRecovered(c, n)
			expectKept(c, "a")
		})
	}
}

// If the cluster has no leader, other logs may be damaged too. The node must then leave its log in place for 'wal repair'.
func TestDamagedLogStaysWithoutLeader(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, nil)
	c.AwaitUUID()
	c.Propose("a")
	c.Equal(1)
	c.Halt(2)
	cfg := corrupted(c, 3)
	resume(c, c.Halt(1))
	if _, err := engine.Open(cfg); !errors.As(err, new(*wal.CorruptError)) {
		t.Fatalf("got %v, want a refusal", err)
	}
}

// Moving two directories, one after the other, must not need a member that is down.
func TestMoveWithMemberDown(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 5, true, nil)
	c.AwaitUUID()
	c.Propose("a")
	c.Equal(1)
	c.Halt(5)
	for _, id := range []wire.NodeID{1, 2} {
		resume(c, copied(c, c.Halt(id)))
		awaitRecovered(c, resume(c, c.Halt(id))) // an operator corrects a flag before the node has recovered
	}
	expectKept(c, "a")
}

// With relaxed fsync, a reboot may lose votes without a trace in the log. The nodes must ask each other before they vote, and
// come back even if all have rebooted. A clean stop needs none of that.
func TestRebootWithRelaxedFsync(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Fsync.Mode = wal.Never })
	c.AwaitUUID()
	c.Propose("a")
	if s := resume(c, c.Halt(1)).Group(1).Status(); s.Suspect != "" || s.Incarnation != 0 {
		t.Errorf("the node recovers after a clean stop: %+v", s)
	}
	running, err := os.ReadFile(filepath.Join(rig.ConfigOf(c.Nodes[1]).Dir, "last-run"))
	c.Must(err)
	for _, cfg := range []engine.Config{c.Halt(1), c.Halt(2), c.Halt(3)} {
		text := bytes.Replace(running, []byte("-"), []byte("x"), 1)
		if cfg.Node == 3 {
			text = nil // it had started on a full disk
		}
		c.Must(os.WriteFile(filepath.Join(cfg.Dir, "last-run"), text, 0o600))
		resume(c, cfg)
	}
	for _, n := range c.Nodes {
		awaitRecovered(c, n)
	}
	expectKept(c, "a")
}
