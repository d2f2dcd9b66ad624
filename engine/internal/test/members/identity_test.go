package members

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// emptied stops a node and returns the settings with which a supervisor would start it on an empty directory.
func emptied(c *rig.Cluster, id wire.NodeID) engine.Config {
	cfg := c.Halt(id)
	cfg.Dir, cfg.Unattended, cfg.Bootstrap = c.T.TempDir(), true, len(cfg.Members) == 1
	return cfg
}

// copied returns cfg with a copy of its directory.
func copied(c *rig.Cluster, cfg engine.Config) engine.Config {
	from := os.DirFS(cfg.Dir)
	cfg.Dir = filepath.Join(c.T.TempDir(), "copy")
	c.Must(os.CopyFS(cfg.Dir, from))
	return cfg
}

func resume(c *rig.Cluster, cfg engine.Config) *engine.Node {
	c.T.Helper()
	n, err := engine.Open(cfg)
	c.Must(err)
	c.Nodes[cfg.Node] = n
	return n
}

// awaitRecovered waits until n has recovered its votes.
func awaitRecovered(c *rig.Cluster, n *engine.Node) {
	c.T.Helper()
	testcluster.Eventually(c.T, "recovery", func() bool {
		s := n.Group(1).Status()
		return s.Incarnation != 0 && s.Suspect == ""
	})
}

// TestEmptiedJoinedNode wipes the directory of node 4, which joined while node 3 was down. Node 3 cannot know that node
// 4 has lost votes, so node 4 must ignore it. When node 4 meets a member that does know, it must report the loss.
func TestEmptiedJoinedNode(t *testing.T) {
	testutil.Slow(t)
	rig.ForBothStores(t, testEmptiedJoinedNode)
}

func testEmptiedJoinedNode(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, true, store)
	c.AwaitUUID()
	lagging := c.Halt(3)
	c.Must(c.Add(4))
	c.Equal(1)
	first, _, empty := c.Halt(1), c.Halt(2), emptied(c, 4)
	resume(c, lagging)
	n := resume(c, empty)
	testcluster.Eventually(t, "the nodes have met", func() bool { return rig.Parts(n).TCP.PeerAddr(3) != "" })
	m := wire.Message{Kind: wire.KindPrepare, Group: 1, From: 3, Ballot: wire.NewBallot(99, 3), Slot: 1}
	rig.Parts(n).Receive(3, m.Encode(rig.ConfigOf(n).Cluster))
	resume(c, first)
	testcluster.Eventually(t, "it reports its loss", func() bool { return n.Group(1).Status().Suspect != "" })
	if s := n.Group(1).Status(); s.Promised != 0 {
		t.Errorf("it has promised %v", s.Promised)
	}
	testcluster.Eventually(t, "its verdict rules out vouching", func() bool {
		return rig.Parts(n).Checkup.Report().Verdict == "lost"
	})
}

// TestSecondClusterStops grows a cluster from a single node. It then restarts that node on an empty directory, and on a
// copy made before the cluster grew. Each time, the node must stop and refuse to start again, and the real cluster must
// keep working.
func TestSecondClusterStops(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 1, true, nil)
	c.AwaitUUID()
	cfg := c.Halt(1)
	older := copied(c, cfg)
	resume(c, cfg)
	c.Must(c.Add(2))
	c.Must(c.Add(3))
	c.Equal(1)
	for _, cfg := range []engine.Config{emptied(c, 1), older} {
		n, err := engine.Open(cfg)
		if err == nil {
			// On a slow machine, Open may return before a member has dialed the node. The node must then stop later.
			testcluster.Eventually(t, "the node stops", func() bool { return n.Err() != nil })
			err = n.Close()
		}
		if _, again := engine.Open(cfg); !errors.Is(err, engine.ErrSecondCluster) ||
			!errors.Is(again, engine.ErrSecondCluster) {
			t.Errorf("%v, and after a restart: %v", err, again)
		}
		c.Propose("a")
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
		c := rig.NewCluster(t, size, false, nil)
		n := c.Leader()
		if size > 1 {
			n = c.Start(c.Halt(rig.ID(n)).Node)
		}
		if rig.Parts(n).Admission.ForeignPeer(9, serving); n.Err() != nil {
			t.Errorf("cluster of %d: %v", size, n.Err())
		}
		c.Close()
	}
}

// TestCopyRecovers starts a member on a copy of its directory. The member must wait for both peers and then recover its
// votes, even though its start count is current.
func TestCopyRecovers(t *testing.T) { rig.ForBothStores(t, testCopyRecovers) }

func testCopyRecovers(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, true, store)
	c.AwaitUUID()
	cfg, other := copied(c, c.Halt(2)), c.Halt(1)
	if home, _ := os.ReadFile(filepath.Join(cfg.Dir, rig.HomeFile)); len(home) == 0 {
		t.Skip("the file system does not record when a file was created")
	}
	n := resume(c, cfg)
	testcluster.Eventually(t, "it waits for node 1", func() bool {
		return strings.Contains(rig.Parts(n).Admission.Waits(), "and 1 have")
	})
	resume(c, other)
	awaitRecovered(c, n)
}

// TestRollbackPastAllPeers puts back a snapshot of a voter's volume, after every other member that it lists was replaced.
// The new members refuse the node, and it never dials them. It must recover all the same.
func TestRollbackPastAllPeers(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, nil)
	c.AwaitUUID()
	cfg := c.Halt(1)
	older := copied(c, cfg)
	c.Must(os.Remove(filepath.Join(older.Dir, rig.HomeFile))) // a volume's snapshot does not look like a copy
	resume(c, cfg)
	for id := wire.NodeID(2); id <= 3; id++ {
		c.Must(c.Add(id + 2))
		c.Must(c.Change(paxos.Change{Remove: id}))
		c.Stop(id)
	}
	c.Halt(1)
	c.Propose("a")
	awaitRecovered(c, resume(c, older))
	c.Equal(1)
}

// TestCopyThatCannotRecover starts a copy in a cluster with a quorum of one, where no recovery can finish. The node must
// not vote until an operator has vouched for it, and must not ask again when its peers answer only afterwards. A program
// that sets AcceptTornTail at every start has not vouched at the first one.
func TestCopyThatCannotRecover(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(cfg *engine.Config) { cfg.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} })
	c.AwaitUUID()
	cfg := copied(c, c.Halt(2))
	if home, _ := os.ReadFile(filepath.Join(cfg.Dir, rig.HomeFile)); len(home) == 0 {
		t.Skip("the file system does not record when a file was created")
	}
	cfg.AcceptTornTail = true
	n := resume(c, cfg)
	testcluster.Eventually(t, "both peers have answered in vain", func() bool {
		s := n.Group(1).Status()
		return s.Healing == 2 && s.HealQuorum == 3
	})
	c.Halt(2)

	first, third := c.Halt(1), c.Halt(3)
	n = resume(c, cfg)
	testcluster.Eventually(t, "it waits only for its peers", func() bool {
		return n.Group(1).Status().Suspect == "" && strings.Contains(rig.Parts(n).Admission.Waits(), "and 0 have")
	})
	resume(c, first)
	resume(c, third)
	testcluster.Eventually(t, "the peers have confirmed the copy", func() bool { return rig.Parts(n).Admission.Waits() == "" })
	if state := rig.Parts(n).Admission.State(); state != admission.Intact {
		t.Fatalf("the node recovers again: its state is %v", state)
	}
}

// TestNoVouchingForAnOlderDirectory restarts a rolled-back node with AcceptTornTail left on. If the second start ended the
// recovery, the node would vote without the writes since the copy.
func TestNoVouchingForAnOlderDirectory(t *testing.T) {
	for name, quorums := range map[string]paxos.Quorums{"majority": {}, "quorum of one": {Prepare: 3, Accept: 1}} {
		t.Run(name, func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, func(cfg *engine.Config) { cfg.Quorums = quorums })
			c.AwaitUUID()
			cfg := c.Halt(1)
			older := copied(c, cfg)
			older.AcceptTornTail = true
			resume(c, cfg)
			testcluster.Eventually(t, "node 3 has met the later start", func() bool {
				return rig.SavedIdentity(rig.ConfigOf(c.Nodes[3]).Dir).Met[1].Count > rig.SavedIdentity(older.Dir).Count
			})
			c.Halt(1)
			c.Halt(2)

			n := resume(c, older)
			testcluster.Eventually(t, "node 3 reports the rollback", func() bool {
				return rig.Parts(n).Admission.RecoveryReason() != ""
			})
			if got := rig.Parts(resume(c, c.Halt(1))).Checkup.Report().Verdict; got != "damaged" {
				t.Fatalf("the verdict is %q", got)
			}
			c.Must(os.Remove(filepath.Join(older.Dir, rig.HomeFile)))
			if got := rig.Parts(resume(c, c.Halt(1))).Checkup.Report().Verdict; got != "damaged" {
				t.Fatalf("without the sign of a copy, the verdict is %q", got)
			}
		})
	}
}

// TestCopyAdoptsVotes starts two members on copies of running nodes, which rules out an ordinary recovery. A copy
// may lack votes that only the member that is down has, so the node must not vote without it, even after a restart.
func TestCopyAdoptsVotes(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 5, true, nil)
	c.AwaitUUID()
	cfg, other, down := copied(c, c.Halt(2)), copied(c, c.Halt(3)), c.Halt(1)
	c.Must(os.Remove(filepath.Join(cfg.Dir, "last-run")))
	c.Must(os.Remove(filepath.Join(other.Dir, "last-run")))
	resume(c, other)
	if home, _ := os.ReadFile(filepath.Join(cfg.Dir, rig.HomeFile)); len(home) == 0 {
		t.Skip("the file system does not record when a file was created")
	}
	for range 2 {
		n := resume(c, cfg)
		testcluster.Eventually(t, "the others have answered", func() bool { return n.Group(1).Status().Healing == 3 })
		if s := n.Group(1).Status(); !strings.Contains(s.Suspect, "copy") {
			t.Fatalf("the node votes: %+v", s)
		}
		c.Halt(2)
	}
	resume(c, down)
	awaitRecovered(c, resume(c, cfg))
	if n := resume(c, c.Halt(2)); rig.Parts(n).Admission.State() != admission.Intact {
		t.Error("the directory still counts as a copy")
	}
}

// Four of five nodes are put back to copies from a clean stop. They confirm each other, but only the fifth has the later
// write, so they must wait for it however long it takes.
func TestCopiesWaitForTheLastMember(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 5, true, nil)
	c.AwaitUUID()
	var originals, copies []engine.Config
	for id := wire.NodeID(1); id <= 4; id++ {
		originals = append(originals, c.Halt(id))
		copies = append(copies, copied(c, originals[id-1]))
	}
	if home, _ := os.ReadFile(filepath.Join(copies[0].Dir, rig.HomeFile)); len(home) == 0 {
		t.Skip("the file system does not record when a file was created")
	}
	for _, cfg := range originals {
		resume(c, cfg)
	}
	c.Propose("later")
	c.Equal(1)
	for id := wire.NodeID(1); id <= 5; id++ {
		c.Halt(id)
	}
	for _, cfg := range copies {
		resume(c, cfg)
	}
	cfg := rig.ConfigOf(c.Nodes[1])
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Duration(cfg.ElectionTicks)*cfg.Tick)
	defer cancel()
	if _, err := c.Nodes[1].Group(1).Do(ctx, []byte("instead")); err == nil {
		t.Fatal("the copies take writes without the node that has the later one")
	}

	for _, cfg := range copies { // the operator gives the write up
		c.Halt(cfg.Node)
		c.Must(os.Remove(filepath.Join(cfg.Dir, rig.HomeFile)))
		resume(c, cfg)
	}
	c.Propose("instead")
}

// TestRemovedNodeIsTold checks that a removed node learns of its removal when it restarts, even though no member dials
// it any more.
func TestRemovedNodeIsTold(t *testing.T) { rig.ForBothStores(t, testRemovedNodeIsTold) }

func testRemovedNodeIsTold(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 1, true, func(c *engine.Config) { store(c); rig.SmallSnapshots(c) })
	c.Must(c.Join(10, paxos.Change{ReadReplica: true}))
	removed := c.Halt(10)
	c.Must(c.Change(paxos.Change{Remove: 10}))
	at := c.Leader().Group(1).Status().Applied
	testcluster.Eventually(t, "a later snapshot", func() bool {
		c.Propose(strings.Repeat("x", 10_000))
		return rig.Stages(c.Leader().Group(1)).Snapshots.Durable() > at
	})
	resume(c, c.Halt(1))
	n := resume(c, removed)
	testcluster.Eventually(t, "it knows of its removal", func() bool { return n.Group(1).Status().Removed })
}

// TestRecoveryBesideDistantReplicaID checks that a member can recover in a cluster with nodes 1 to 3 and read replica
// 10. The unused IDs 4 to 9 must not be mistaken for former voters.
func TestRecoveryBesideDistantReplicaID(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, nil)
	c.AwaitUUID()
	c.Must(c.Join(10, paxos.Change{ReadReplica: true}))
	n := resume(c, emptied(c, 3))
	awaitRecovered(c, n)
}

// TestOutsiderFrames checks that a node drops snapshot chunks and membership messages from a non-member.
func TestOutsiderFrames(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	c.AwaitUUID()
	n := c.Nodes[1]
	f := wire.Get(0)
	defer f.Release()
	for _, kind := range []wire.Kind{wire.KindSnapChunk, wire.KindMembers} {
		for from, want := range map[wire.NodeID]bool{2: false, 4: true} {
			if got := !rig.Parts(n).Admission.Receive(wire.Header{Kind: kind, Group: 1, From: from}, f); got != want {
				t.Errorf("%v from node %d: ignored: %v", kind, from, got)
			}
		}
	}
}

// TestDivergenceIsAnError sends a node log checksums that show that all of its peers have chosen different values. The
// node must stop with an error that names the remedy, instead of crashing the process.
func TestDivergenceIsAnError(t *testing.T) { synctest.Test(t, testDivergenceIsAnError) }

func testDivergenceIsAnError(t *testing.T) {
	c := rig.NewCluster(t, 3, false, nil)
	c.Propose("a")
	n := c.Followers(c.Leader())[0]
	peers := c.Followers(n)
	for _, peer := range peers {
		c.Stop(rig.ID(peer)) // otherwise one of them could confirm the node's checksum between the two messages
	}
	testcluster.Eventually(t, "the node stops", func() bool {
		for _, peer := range peers {
			m := wire.Message{Kind: wire.KindSum, Group: 1, From: rig.ID(peer), Slot: 1, Round: 1}
			rig.Parts(n).Receive(m.From, m.Encode(rig.ConfigOf(n).Cluster))
		}
		return n.Err() != nil
	})
	if err := n.Wait(); !errors.Is(err, engine.ErrDiverged) || !strings.Contains(err.Error(), "--rejoin") {
		t.Error(err)
	}
	again, err := engine.Open(engine.Config{Node: rig.ID(n), Cluster: rig.ConfigOf(n).Cluster,
		Members: rig.ConfigOf(n).Members, Dir: rig.ConfigOf(n).Dir,
		NewStateMachine: fake.NewTally, Transport: rig.Parts(n).Net})
	if err == nil {
		again.Close()
	}
	if !errors.Is(err, engine.ErrDiverged) || !strings.Contains(err.Error(), "move its data directory away") {
		t.Errorf("a restart by a supervisor: %v", err)
	}
}

// TestUpgradeOnFullDisk starts a node on a directory that has no descriptor file, as after an upgrade, while the disk
// is too full to write one. The node must start, and must take part in the cluster once there is space.
func TestUpgradeOnFullDisk(t *testing.T) {
	disks := map[wire.NodeID]*memfs.FS{1: memfs.New(), 2: memfs.New(), 3: memfs.New()}
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.FS = disks[c.Node] })
	c.AwaitUUID()
	cfg := c.Halt(3)
	c.Must(disks[3].Remove(filepath.Join(cfg.Dir, "descriptor")))
	disks[3].SetHook(func(op memfs.Op) error {
		if op.Kind == "writev" && filepath.Dir(op.Name) == cfg.Dir {
			return syscall.ENOSPC
		}
		return nil
	})
	n := resume(c, cfg)
	testcluster.Eventually(t, "the node waits for space", func() bool {
		return strings.Contains(rig.Parts(n).Admission.Waits(), "the disk is full")
	})
	disks[3].SetHook(nil)
	c.Propose("a")
	c.Equal(1)
}
