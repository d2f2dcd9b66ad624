package engine

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// corrupted stops a node, destroys the first vote in its log, and returns the settings for a supervisor to restart it.
func (c *cluster) corrupted(id wire.NodeID) Config {
	cfg := c.halt(id)
	cfg.Unattended = true
	var first wal.Entry
	_, err := wal.Inspect(filepath.Join(cfg.Dir, "wal"), func(e *wal.Entry) error {
		if first.File == "" && e.Record.Slot > 0 {
			first = *e
		}
		return nil
	})
	c.must(err)
	f, err := os.OpenFile(filepath.Join(cfg.Dir, "wal", filepath.Base(first.File)), os.O_WRONLY, 0)
	c.must(err)
	_, err = f.WriteAt([]byte("damaged damaged"), first.Offset+16)
	c.must(errors.Join(err, f.Close()))
	return cfg
}

// diverged is like corrupted, for a node that has stopped with ErrDiverged. It returns the path of its snapshot too.
func (c *cluster) diverged(id wire.NodeID) (Config, string) {
	_, err := c.Nodes[id].Group(1).Snapshot(c.T.Context())
	c.must(err)
	cfg := c.halt(id)
	cfg.Unattended = true
	c.must(os.WriteFile(filepath.Join(cfg.Dir, recovery.DivergedFile), nil, 0o600))
	names, err := filepath.Glob(filepath.Join(cfg.snapDir(), "snap-*"))
	c.must(err)
	return cfg, names[len(names)-1]
}

// expectKept checks that the cluster takes a command, and has not lost its earlier execution.
func (c *cluster) expectKept(cmd string) {
	c.T.Helper()
	if c.propose(cmd) == cmd+":1" {
		c.T.Errorf("the command %q was lost", cmd)
	}
}

// A voter must come back by itself after any loss, even if the other members in its settings have all been replaced.
func TestRecoveryAfterMembershipChanges(t *testing.T) {
	testlong.Slow(t)
	forBothStores(t, func(t *testing.T, store func(*Config)) {
		c := newCluster(t, 3, true, store)
		c.awaitUUID()
		c.propose("a")
		first := c.halt(1)
		older := c.copied(first)
		c.resume(first)
		for _, id := range []wire.NodeID{2, 3} {
			c.must(c.add(id + 2))
			c.must(c.change(paxos.Change{Remove: id}))
			c.halt(id)
		}
		c.equal(1)
		c.halt(1)
		c.awaitRecovered(c.resume(older))
		c.awaitRecovered(c.resume(c.emptied(1)))
		c.awaitRecovered(c.resume(c.corrupted(4)))
		cfg, snapshot := c.diverged(5)
		c.awaitRecovered(c.resume(cfg))
		if _, err := os.Stat(snapshot + ".lost"); err != nil {
			t.Errorf("the diverged state was not moved aside: %v", err)
		}

		eventually(t, "the leader hears from node 5", func() bool { return c.change(paxos.Change{Remove: 1}) == nil })
		c.halt(1)
		cfg = c.emptied(4)
		cfg.Rejoin = true // its only peer has no leader, and is not in its settings
		c.awaitRecovered(c.resume(cfg))
		c.expectKept("a")
	})
}

// A node that gets a new disk and a new address at once cannot recover until its peers know that address. The move must
// therefore not wait for the recovery.
func TestRecoveringNodeMoves(t *testing.T) {
	testlong.Slow(t)
	for name, lose := range map[string]func(*cluster, wire.NodeID) Config{
		"emptied":   (*cluster).emptied,
		"corrupted": (*cluster).corrupted,
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, true, nil)
			c.awaitUUID()
			c.propose("a")
			c.equal(1)
			cfg, ln := lose(c, 3), testcluster.Listen(t)
			cfg.Listener, cfg.Transport, cfg.Listen = ln, nil, ln.Addr().String()
			cfg.Members = maps.Clone(cfg.Members)
			cfg.Members[3] = cfg.Listen
			c.moved = 3
			n := c.resume(cfg)
			c.must(c.change(paxos.Change{Move: wire.Member{Node: 3, Addr: cfg.Listen}}))
			c.awaitRecovered(n)
			c.expectKept("a")
		})
	}
}

// If the cluster has no leader, other logs may be damaged too. The node must then leave its log in place for 'wal repair'.
func TestDamagedLogStaysWithoutLeader(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 3, true, nil)
	c.awaitUUID()
	c.propose("a")
	c.equal(1)
	c.halt(2)
	cfg := c.corrupted(3)
	c.resume(c.halt(1))
	if _, err := Open(cfg); !errors.As(err, new(*wal.CorruptError)) {
		t.Fatalf("got %v, want a refusal", err)
	}
}

// Cleanly stopped directories lack nothing, so moving two of them must not need a member that is down.
func TestMoveWithMemberDown(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 5, true, nil)
	c.awaitUUID()
	c.propose("a")
	c.equal(1)
	c.halt(5)
	for _, cfg := range []Config{c.copied(c.halt(1)), c.copied(c.halt(2))} {
		c.resume(cfg)
		c.resume(c.halt(cfg.Node)) // an operator corrects a flag before the node has recovered
	}
	c.expectKept("a")
}

// With relaxed fsync, a reboot may lose votes without a trace in the log. The nodes must ask each other before they vote, and
// come back even if all have rebooted. A clean stop needs none of that.
func TestRebootWithRelaxedFsync(t *testing.T) {
	c := newCluster(t, 3, true, func(c *Config) { c.Fsync.Mode = wal.Never })
	c.awaitUUID()
	c.propose("a")
	if s := c.resume(c.halt(1)).Group(1).Status(); s.Suspect != "" || s.Incarnation != 0 {
		t.Errorf("the node recovers after a clean stop: %+v", s)
	}
	running, err := os.ReadFile(filepath.Join(c.Nodes[1].c.Dir, "last-run"))
	c.must(err)
	for _, cfg := range []Config{c.halt(1), c.halt(2), c.halt(3)} {
		text := bytes.Replace(running, []byte("-"), []byte("x"), 1)
		if cfg.Node == 3 {
			text = nil // it had started on a full disk
		}
		c.must(os.WriteFile(filepath.Join(cfg.Dir, "last-run"), text, 0o600))
		c.resume(cfg)
	}
	for _, n := range c.Nodes {
		c.awaitRecovered(n)
	}
	c.expectKept("a")
}

// closedNode returns a node with two groups whose loops no longer change its state.
func closedNode(t *testing.T) *Node {
	c := newCluster(t, 1, false, func(c *Config) { c.Groups = 2 })
	n := c.Nodes[1]
	c.Stop(1)
	return n
}

// TestWhichStopIsClean checks that a stop is recorded as clean only if the log has all votes. A copy of the directory would
// otherwise stop waiting for the voters that have the rest.
func TestWhichStopIsClean(t *testing.T) {
	n := closedNode(t)
	for name, c := range map[string]struct {
		state             admission.State
		moved             bool
		failure, closeErr error
		clean             bool
	}{
		"intact":               {clean: true},
		"still being moved":    {state: admission.TornTail, moved: true, clean: true},
		"unfinished write":     {state: admission.TornTail},
		"lost votes":           {state: admission.VotesLost},
		"moved, but outdated":  {state: admission.VotesLost, moved: true},
		"has failed":           {failure: syscall.EIO},
		"cannot close its log": {closeErr: syscall.EIO},
	} {
		n.c.Dir = t.TempDir()
		n.admission.Loaded(c.state)
		n.moved = c.moved
		n.err.Store(c.failure)
		n.noteStop(c.closeErr)
		if clean, err := n.c.settings().HasMarker("last-run"); clean != c.clean || err != nil {
			t.Errorf("%s: clean: %v, %v", name, clean, err)
		}
	}
}
