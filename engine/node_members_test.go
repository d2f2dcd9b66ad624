package engine

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// halt stops a node and returns the settings with which to start it again.
func (c *cluster) halt(id wire.NodeID) Config {
	cfg := c.Nodes[id].c
	c.Stop(id)
	cfg.Listener, cfg.Bootstrap, cfg.Rejoin = nil, false, false
	return cfg
}

// emptied stops a node and returns the settings with which a supervisor would start it on an empty directory.
func (c *cluster) emptied(id wire.NodeID) Config {
	cfg := c.halt(id)
	cfg.Dir, cfg.Unattended, cfg.Bootstrap = c.T.TempDir(), true, len(cfg.Members) == 1
	return cfg
}

// copied returns cfg with a copy of its directory.
func (c *cluster) copied(cfg Config) Config {
	from := os.DirFS(cfg.Dir)
	cfg.Dir = filepath.Join(c.T.TempDir(), "copy")
	c.must(os.CopyFS(cfg.Dir, from))
	return cfg
}

func (c *cluster) resume(cfg Config) *Node {
	c.T.Helper()
	n, err := Open(cfg)
	c.must(err)
	c.Nodes[cfg.Node] = n
	return n
}

// savedIdentity reads the identity file in dir. It returns the zero value if that fails.
func savedIdentity(dir string) identity.Saved {
	saved, _ := identity.ReadSaved(vfs.OS(), filepath.Join(dir, recovery.IdentityFile))
	return saved
}

// awaitUUID waits until every running node knows that the cluster UUID is confirmed.
func (c *cluster) awaitUUID() {
	c.T.Helper()
	for _, n := range c.Nodes {
		eventually(c.T, "a confirmed UUID", n.Group(1).applier.UUIDConfirmed)
	}
}

// awaitRecovered waits until n has recovered its votes.
func (c *cluster) awaitRecovered(n *Node) {
	c.T.Helper()
	eventually(c.T, "recovery", func() bool { s := n.Group(1).Status(); return s.Incarnation != 0 && s.Suspect == "" })
}

// TestEmptiedJoinedNode wipes the directory of node 4, which joined while node 3 was down. Node 3 cannot know that node
// 4 has lost votes, so node 4 must ignore it. When node 4 meets a member that does know, it must report the loss.
func TestEmptiedJoinedNode(t *testing.T) {
	testlong.Slow(t)
	forBothStores(t, testEmptiedJoinedNode)
}

func testEmptiedJoinedNode(t *testing.T, store func(*Config)) {
	c := newCluster(t, 3, true, store)
	c.awaitUUID()
	lagging := c.halt(3)
	c.must(c.add(4))
	c.equal(1)
	first, _, empty := c.halt(1), c.halt(2), c.emptied(4)
	c.resume(lagging)
	n := c.resume(empty)
	eventually(t, "the nodes have met", func() bool { return n.tcp.PeerAddr(3) != "" })
	m := wire.Message{Kind: wire.KindPrepare, Group: 1, From: 3, Ballot: wire.NewBallot(99, 3), Slot: 1}
	n.receive(3, m.Encode(n.c.Cluster))
	c.resume(first)
	eventually(t, "it reports its loss", func() bool { return n.Group(1).Status().Suspect != "" })
	if s := n.Group(1).Status(); s.Promised != 0 {
		t.Errorf("it has promised %v", s.Promised)
	}
	eventually(t, "its verdict rules out vouching", func() bool { return n.checkup.Report().Verdict == "lost" })
}

// TestSecondClusterStops grows a cluster from a single node. It then restarts that node on an empty directory, and on a
// copy made before the cluster grew. Each time, the node must stop and refuse to start again, and the real cluster must
// keep working.
func TestSecondClusterStops(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 1, true, nil)
	c.awaitUUID()
	cfg := c.halt(1)
	older := c.copied(cfg)
	c.resume(cfg)
	c.must(c.add(2))
	c.must(c.add(3))
	c.equal(1)
	for _, cfg := range []Config{c.emptied(1), older} {
		n, err := Open(cfg)
		if err == nil {
			// On a slow machine, Open may return before a member has dialed the node. The node must then stop later.
			eventually(t, "the node stops", func() bool { return n.Err() != nil })
			err = n.Close()
		}
		if _, again := Open(cfg); !errors.Is(err, ErrSecondCluster) || !errors.Is(again, ErrSecondCluster) {
			t.Errorf("%v, and after a restart: %v", err, again)
		}
		c.propose("a")
	}
}

// TestOtherClusterSparesHealthyCluster checks that a healthy cluster keeps running when a node of another cluster dials it by
// mistake. It covers a single node that an operator bootstrapped explicitly, and a larger cluster whose node has been
// restarted since the bootstrap.
func TestOtherClusterSparesHealthyCluster(t *testing.T) {
	synctest.Test(t, testOtherClusterSparesHealthyCluster)
}

func testOtherClusterSparesHealthyCluster(t *testing.T) {
	for size, serving := range map[int]bool{1: false, 3: true} {
		c := newCluster(t, size, false, nil)
		n := c.leader()
		if size > 1 {
			n = c.Start(c.halt(n.c.Node).Node)
		}
		if n.admission.ForeignPeer(9, serving); n.Err() != nil {
			t.Errorf("cluster of %d: %v", size, n.Err())
		}
		c.Close()
	}
}

// TestCopyRecovers starts a member on a copy of its directory. The member must wait for both peers and then recover its
// votes, even though its start count is current.
func TestCopyRecovers(t *testing.T) { forBothStores(t, testCopyRecovers) }

func testCopyRecovers(t *testing.T, store func(*Config)) {
	c := newCluster(t, 3, true, store)
	c.awaitUUID()
	cfg, other := c.copied(c.halt(2)), c.halt(1)
	if home, _ := os.ReadFile(filepath.Join(cfg.Dir, homeFile)); len(home) == 0 {
		t.Skip("the file system does not record when a file was created")
	}
	n := c.resume(cfg)
	eventually(t, "it waits for node 1", func() bool { return strings.Contains(n.admission.Waits(), "and 1 have") })
	c.resume(other)
	c.awaitRecovered(n)
}

// TestRollbackPastAllPeers puts back a snapshot of a voter's volume, after every other member that it lists was replaced.
// The new members refuse the node, and it never dials them. It must recover all the same.
func TestRollbackPastAllPeers(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 3, true, nil)
	c.awaitUUID()
	cfg := c.halt(1)
	older := c.copied(cfg)
	c.must(os.Remove(filepath.Join(older.Dir, homeFile))) // a volume's snapshot does not look like a copy
	c.resume(cfg)
	for id := wire.NodeID(2); id <= 3; id++ {
		c.must(c.add(id + 2))
		c.must(c.change(paxos.Change{Remove: id}))
		c.Stop(id)
	}
	c.halt(1)
	c.propose("a")
	c.awaitRecovered(c.resume(older))
	c.equal(1)
}

// TestCopyThatCannotRecover starts a copy in a cluster with a quorum of one, where no recovery can finish. The node must
// not vote until an operator has vouched for it, and must not ask again when its peers answer only afterwards. A program
// that sets AcceptTornTail at every start has not vouched at the first one.
func TestCopyThatCannotRecover(t *testing.T) {
	c := newCluster(t, 3, true, func(cfg *Config) { cfg.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} })
	c.awaitUUID()
	cfg := c.copied(c.halt(2))
	if home, _ := os.ReadFile(filepath.Join(cfg.Dir, homeFile)); len(home) == 0 {
		t.Skip("the file system does not record when a file was created")
	}
	cfg.AcceptTornTail = true
	n := c.resume(cfg)
	eventually(t, "both peers have answered in vain", func() bool {
		s := n.Group(1).Status()
		return s.Healing == 2 && s.HealQuorum == 3
	})
	c.halt(2)

	first, third := c.halt(1), c.halt(3)
	n = c.resume(cfg)
	eventually(t, "it waits only for its peers", func() bool {
		return n.Group(1).Status().Suspect == "" && strings.Contains(n.admission.Waits(), "and 0 have")
	})
	c.resume(first)
	c.resume(third)
	eventually(t, "the peers have confirmed the copy", func() bool { return n.admission.Waits() == "" })
	if state := n.admission.State(); state != admission.Intact {
		t.Fatalf("the node recovers again: its state is %v", state)
	}
}

// TestNoVouchingForAnOlderDirectory restarts a rolled-back node with AcceptTornTail left on. If the second start ended the
// recovery, the node would vote without the writes since the copy.
func TestNoVouchingForAnOlderDirectory(t *testing.T) {
	for name, quorums := range map[string]paxos.Quorums{"majority": {}, "quorum of one": {Prepare: 3, Accept: 1}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, true, func(cfg *Config) { cfg.Quorums = quorums })
			c.awaitUUID()
			cfg := c.halt(1)
			older := c.copied(cfg)
			older.AcceptTornTail = true
			c.resume(cfg)
			eventually(t, "node 3 has met the later start", func() bool {
				return savedIdentity(c.Nodes[3].c.Dir).Met[1].Count > savedIdentity(older.Dir).Count
			})
			c.halt(1)
			c.halt(2)

			n := c.resume(older)
			eventually(t, "node 3 reports the rollback", func() bool { return n.admission.RecoveryReason() != "" })
			if got := c.resume(c.halt(1)).checkup.Report().Verdict; got != "damaged" {
				t.Fatalf("the verdict is %q", got)
			}
			c.must(os.Remove(filepath.Join(older.Dir, homeFile)))
			if got := c.resume(c.halt(1)).checkup.Report().Verdict; got != "damaged" {
				t.Fatalf("without the sign of a copy, the verdict is %q", got)
			}
		})
	}
}

// TestCopyAdoptsVotes starts two members on copies of running nodes, which rules out an ordinary recovery. A copy
// may lack votes that only the member that is down has, so the node must not vote without it, even after a restart.
func TestCopyAdoptsVotes(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 5, true, nil)
	c.awaitUUID()
	cfg, other, down := c.copied(c.halt(2)), c.copied(c.halt(3)), c.halt(1)
	c.must(os.Remove(filepath.Join(cfg.Dir, "last-run")))
	c.must(os.Remove(filepath.Join(other.Dir, "last-run")))
	c.resume(other)
	if home, _ := os.ReadFile(filepath.Join(cfg.Dir, homeFile)); len(home) == 0 {
		t.Skip("the file system does not record when a file was created")
	}
	for range 2 {
		n := c.resume(cfg)
		eventually(t, "the others have answered", func() bool { return n.Group(1).Status().Healing == 3 })
		if s := n.Group(1).Status(); !strings.Contains(s.Suspect, "copy") {
			t.Fatalf("the node votes: %+v", s)
		}
		c.halt(2)
	}
	c.resume(down)
	c.awaitRecovered(c.resume(cfg))
	if n := c.resume(c.halt(2)); n.admission.State() != admission.Intact {
		t.Error("the directory still counts as a copy")
	}
}

// TestRemovedNodeIsTold checks that a removed node learns of its removal when it restarts, even though no member dials
// it any more.
func TestRemovedNodeIsTold(t *testing.T) { forBothStores(t, testRemovedNodeIsTold) }

func testRemovedNodeIsTold(t *testing.T, store func(*Config)) {
	c := newCluster(t, 1, true, func(c *Config) { store(c); smallSnapshots(c) })
	c.must(c.join(10, paxos.Change{ReadReplica: true}))
	removed := c.halt(10)
	c.must(c.change(paxos.Change{Remove: 10}))
	at := c.leader().Group(1).Status().Applied
	eventually(t, "a later snapshot", func() bool {
		c.propose(strings.Repeat("x", 10_000))
		return c.leader().Group(1).snapshots.Durable() > at
	})
	c.resume(c.halt(1))
	n := c.resume(removed)
	eventually(t, "it knows of its removal", func() bool { return n.Group(1).Status().Removed })
}

// TestRecoveryBesideDistantReplicaID checks that a member can recover in a cluster with nodes 1 to 3 and read replica
// 10. The unused IDs 4 to 9 must not be mistaken for former voters.
func TestRecoveryBesideDistantReplicaID(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 3, true, nil)
	c.awaitUUID()
	c.must(c.join(10, paxos.Change{ReadReplica: true}))
	n := c.resume(c.emptied(3))
	c.awaitRecovered(n)
}

// TestOutsiderFrames checks that a node drops snapshot chunks and membership messages from a non-member.
func TestOutsiderFrames(t *testing.T) {
	c := newCluster(t, 3, true, nil)
	c.awaitUUID()
	n := c.Nodes[1]
	f := wire.Get(0)
	defer f.Release()
	for _, kind := range []wire.Kind{wire.KindSnapChunk, wire.KindMembers} {
		for from, want := range map[wire.NodeID]bool{2: false, 4: true} {
			if got := !n.admission.Receive(wire.Header{Kind: kind, Group: 1, From: from}, f); got != want {
				t.Errorf("%v from node %d: ignored: %v", kind, from, got)
			}
		}
	}
}

// TestDivergenceIsAnError sends a node log checksums that show that all of its peers have chosen different values. The
// node must stop with an error that names the remedy, instead of crashing the process.
func TestDivergenceIsAnError(t *testing.T) { synctest.Test(t, testDivergenceIsAnError) }

func testDivergenceIsAnError(t *testing.T) {
	c := newCluster(t, 3, false, nil)
	c.propose("a")
	n := c.followers(c.leader())[0]
	peers := c.followers(n)
	for _, peer := range peers {
		c.Stop(peer.c.Node) // otherwise one of them could confirm the node's checksum between the two messages
	}
	eventually(t, "the node stops", func() bool {
		for _, peer := range peers {
			m := wire.Message{Kind: wire.KindSum, Group: 1, From: peer.c.Node, Slot: 1, Round: 1}
			n.receive(m.From, m.Encode(n.c.Cluster))
		}
		return n.Err() != nil
	})
	if err := n.Wait(); !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "--rejoin") {
		t.Error(err)
	}
	again, err := Open(Config{Node: n.c.Node, Cluster: n.c.Cluster, Members: n.c.Members, Dir: n.c.Dir,
		NewStateMachine: newTally, Transport: n.net})
	if err == nil {
		again.Close()
	}
	if !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "move its data directory away") {
		t.Errorf("a restart by a supervisor: %v", err)
	}
}

// TestUpgradeOnFullDisk starts a node on a directory that has no descriptor file, as after an upgrade, while the disk
// is too full to write one. The node must start, and must take part in the cluster once there is space.
func TestUpgradeOnFullDisk(t *testing.T) {
	disks := map[wire.NodeID]*vfs.Mem{1: vfs.NewMem(), 2: vfs.NewMem(), 3: vfs.NewMem()}
	c := newCluster(t, 3, true, func(c *Config) { c.FS = disks[c.Node] })
	c.awaitUUID()
	cfg := c.halt(3)
	c.must(disks[3].Remove(filepath.Join(cfg.Dir, "descriptor")))
	disks[3].SetHook(func(op vfs.Op) error {
		if op.Kind == "writev" && filepath.Dir(op.Name) == cfg.Dir {
			return syscall.ENOSPC
		}
		return nil
	})
	n := c.resume(cfg)
	eventually(t, "the node waits for space", func() bool { return strings.Contains(n.admission.Waits(), "the disk is full") })
	disks[3].SetHook(nil)
	c.propose("a")
	c.equal(1)
}
