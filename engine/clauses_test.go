package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// The tests in this file change one fact at a time. They fail if a clause of a condition is lost ('make clauses').

// stoppedNode returns node 1 of a cluster of the given size, after that cluster has stopped.
func stoppedNode(t *testing.T, size int) *Node {
	c := newCluster(t, size, false, nil)
	defer c.Close()
	c.propose("a")
	return c.Nodes[1]
}

// standIn returns a node that runs nothing, so that a test can change its fields. It sees the members of like, if that
// is not nil.
func standIn(t *testing.T, like *Node) *Node {
	n := &Node{log: slog.New(slog.DiscardHandler), started: time.Now(), stopping: make(chan struct{}),
		peerNews: make(chan struct{}, 1)}
	if like != nil {
		n.c = Config{Node: like.c.Node, Cluster: like.c.Cluster, Members: like.c.Members, Dir: t.TempDir()}
		n.groups = []*Group{{id: 1, node: n, loop: like.Group(1).loop}}
	}
	return n
}

// copiedHome is the content of a home file that shows its directory to be a copy.
const copiedHome = "1\n"

// giveIdentity gives a stand-in an identity, and returns the path of its home file.
func giveIdentity(t *testing.T, n *Node, copied bool) (home string) {
	dir := t.TempDir()
	c := identity.Config{Node: 1, FS: vfs.OS(), File: filepath.Join(dir, "standing"), Home: filepath.Join(dir, homeFile),
		Member: func(wire.NodeID) bool { return true }}
	reg, err := identity.Open(c, 1, true)
	if err == nil && copied {
		if err = os.WriteFile(c.Home, []byte(copiedHome), 0o600); err == nil {
			reg, err = identity.Open(c, 2, false)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	if reg.Copied() != copied {
		t.Skip("the file system does not record when a file was created")
	}
	n.registry.Store(reg)
	return c.Home
}

// TestWhichClusterStops checks when a member of another cluster stops this node. A second cluster that goes on accepts
// writes that the real one never sees, but a mistyped address must not stop a healthy cluster.
func TestWhichClusterStops(t *testing.T) { synctest.Test(t, testWhichClusterStops) }

func testWhichClusterStops(t *testing.T) {
	one, three := stoppedNode(t, 1), stoppedNode(t, 3)
	for name, c := range map[string]struct {
		like                                             *Node
		bootstrap, join, unattended, old, serving, stops bool
	}{
		"alone":                       {like: one, serving: true, stops: true},
		"alone, no leader there":      {like: one, bootstrap: true},
		"restarted, no leader there":  {like: one, unattended: true},
		"new":                         {like: three, bootstrap: true, serving: true, stops: true},
		"unattended, no leader there": {like: three, bootstrap: true, unattended: true, stops: true},
		"joined":                      {like: three, bootstrap: true, join: true, serving: true},
		"old":                         {like: three, bootstrap: true, old: true, serving: true},
		"restarted":                   {like: three, serving: true},
	} {
		n := standIn(t, c.like)
		if n.c.Bootstrap, n.c.Join, n.c.Unattended = c.bootstrap, c.join, c.unattended; c.old {
			n.started = n.started.Add(-newFor)
		}
		if (clusterView{n}).ForeignPeer(9, c.serving); errors.Is(n.Err(), ErrSecondCluster) != c.stops {
			t.Errorf("%s: %v", name, n.Err())
		}
	}
}

// TestOnlyASoleVoterIsOutgrown checks that an unknown voter stops only a leader that believes itself to be the only one.
// Any other leader may just have missed a change.
func TestOnlyASoleVoterIsOutgrown(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), virtual(func(t *testing.T) {
			c := newCluster(t, size, false, nil)
			c.propose("a")
			n := c.leader()
			clusterView{n}.Outgrown(9)
			if time.Sleep(time.Second); errors.Is(n.Err(), ErrSecondCluster) != (size == 1) {
				t.Errorf("the node's error is %v", n.Err())
			}
		}))
	}
}

// TestWhoListensFirst checks which nodes give the real cluster time to stop them before they serve a client.
func TestWhoListensFirst(t *testing.T) { synctest.Test(t, testWhoListensFirst) }

func testWhoListensFirst(t *testing.T) {
	one, two := stoppedNode(t, 1), stoppedNode(t, 2)
	if (clusterView{two}).View().Unchanged {
		t.Error("one of two members is told that the other can help it to recover")
	}
	for _, c := range []struct {
		like                                   *Node
		bootstrap, unattended, copied, listens bool
	}{
		{like: one, bootstrap: true, unattended: true, listens: true},
		{like: one, bootstrap: true},
		{like: one, unattended: true},
		{like: two, bootstrap: true, unattended: true},
		{like: one, copied: true, listens: true},
	} {
		n := standIn(t, c.like)
		n.c.Bootstrap, n.c.Unattended = c.bootstrap, c.unattended
		if giveIdentity(t, n, c.copied); n.listensFirst() != c.listens {
			t.Errorf("%+v: listens first: %v", c, !c.listens)
		}
	}
}

// TestRecoveryOfAnyGroupCounts checks that the log's marker and the sign of a copy both stay while any group is in either
// kind of recovery. After a restart without them, that group would vote although it lacks votes.
func TestRecoveryOfAnyGroupCounts(t *testing.T) {
	for _, c := range [][2]int32{{0, 0}, {1, 0}, {0, 1}} {
		n, recovering := standIn(t, nil), c != [2]int32{}
		n.tornTailGroups.Store(c[0])
		n.recoveringGroups.Store(c[1])
		if (committer{n}).Recovering() != recovering {
			t.Errorf("%v groups: the marker stays: %v", c, !recovering)
		}
		home := giveIdentity(t, n, true)
		n.registry.Load().Review(nil, nil) // without peers, this confirms the copy
		n.noteCaughtUp()
		if text, err := os.ReadFile(home); err != nil || (string(text) == copiedHome) != recovering {
			t.Errorf("%v groups: the home file holds %q: %v", c, text, err)
		}
	}
}

// TestStartKnowsItsRecovery checks which kind of recovery a node is in when Open returns. If it were in none, the first
// group to finish would clear the log's marker for all.
func TestStartKnowsItsRecovery(t *testing.T) {
	for mark, want := range map[string][2]int32{"": {0, 0}, "unfinished write: torn": {1, 0}, "a sector is gone": {0, 1}} {
		t.Run(mark, virtual(func(t *testing.T) {
			c := newCluster(t, 3, false, nil)
			c.propose("a")
			cfg := c.halt(1)
			if c.Close(); mark != "" {
				log, err := wal.Open(cfg.wal())
				c.must(err)
				c.must(log.Replay(func(*wire.Record) error { return nil }))
				c.must(errors.Join(log.MarkSuspect(mark), log.Close()))
			}
			n := c.Start(1)
			if got := [2]int32{n.tornTailGroups.Load(), n.recoveringGroups.Load()}; got != want {
				t.Errorf("groups with a torn tail, and with lost votes: %v, want %v", got, want)
			}
		}))
	}
}

// TestOlderBuildsAndOtherBlocks checks that a cluster at level 0 gets no entries that older builds would misread, and that
// only a block that opens a session is replaced by a salted one. Any other would lose its commands or its effect.
func TestOlderBuildsAndOtherBlocks(t *testing.T) {
	if n := (&Node{descriptor: &identity.Agreement{}}); n.upgraded() {
		t.Error("a cluster at level 0 counts as upgraded")
	}
	for _, f := range []*wire.Buffer{encodeBlock(0, 0, 0, "a"), encodeBlock(9, 1, 0)} {
		if blk, _, err := wire.ParseBlock(f.Bytes()); err != nil || opensSession(blk) {
			t.Errorf("block %x opens a session: %v", f.Bytes(), err)
		}
		f.Release()
	}
}

// TestNewMembersAreJudgedAgain checks that a peer is checked again when its messages or its votes begin to count. It was
// admitted with weaker checks, and may have lost its data.
func TestNewMembersAreJudgedAgain(t *testing.T) {
	peer := []wire.NodeID{2}
	ranks := []replica.Members{{}, {Senders: peer}, {Senders: peer, Voters: peer}}
	n := standIn(t, nil)
	giveIdentity(t, n, false)
	for i, was := range ranks {
		for j, now := range ranks {
			now.Configs, n.peerNews = make([]wire.Membership, 1), make(chan struct{}, 1)
			if (groupHost{&Group{node: n}}).MembersChanged(&was, &now); (len(n.peerNews) > 0) != (j > i) {
				t.Errorf("from %+v to %+v: judged again: %v", was, now, j <= i)
			}
		}
	}
}

// TestJobKnowsItsGroup checks which clients send their commands through a job's leadership. A wrong match would execute
// them in another group or cluster, and a missed one would leave them unfenced.
func TestJobKnowsItsGroup(t *testing.T) { synctest.Test(t, testJobKnowsItsGroup) }

func testJobKnowsItsGroup(t *testing.T) {
	n := standIn(t, stoppedNode(t, 1))
	job, uuid := &tenure{g: n.groups[0]}, fmt.Sprintf("%016x", uint64(wire.FoundingMin))
	check := func(what string, cluster wire.ClusterID, uuid string, g wire.GroupID, want bool) {
		if job.Leads(cluster, uuid, n.c.Members, g) != want {
			t.Errorf("%s: got %v", what, !want)
		}
	}
	check("only the client has a UUID", n.c.Cluster, uuid, 1, true)
	check("other group", n.c.Cluster, "", 2, false)
	check("other cluster ID", n.c.Cluster+1, "", 1, false)
	giveIdentity(t, n, false)
	if err := n.registry.Load().Learned(wire.FoundingMin, true); err != nil {
		t.Fatal(err)
	}
	check("only the node has a UUID", n.c.Cluster, "", 1, true)
	check("same UUID", n.c.Cluster, uuid, 1, true)
	check("other UUID", n.c.Cluster, "other", 1, false)
}

// TestMisplacedInputIsRefused checks that a client cannot set the replicated time or the level, and that a frame counts
// only for the member that sent it. One process could otherwise form a quorum, or an outsider replace the state.
func TestMisplacedInputIsRefused(t *testing.T) { synctest.Test(t, testMisplacedInputIsRefused) }

func testMisplacedInputIsRefused(t *testing.T) {
	c := newCluster(t, 3, false, nil)
	for _, blk := range [][]byte{wire.AppendTime(nil, 1<<62), wire.AppendLevel(nil, 1)} {
		err := c.leader().Group(1).ProposeBlock(wire.GetCopy(blk), CompletionFunc(func(*Result) {}))
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("block %x: %v", blk, err)
		}
	}
	n := c.Nodes[1]
	for _, m := range []wire.Message{{Group: 1, From: 3}, {Group: 2, From: 2}} {
		before := n.invalid.Load()
		m.Kind, m.Ballot, m.Slot = wire.KindPrepare, wire.NewBallot(99, m.From), 1
		if n.receive(2, m.Encode(n.c.Cluster)); n.invalid.Load() != before+1 {
			t.Errorf("node 2 has sent a frame of node %d in group %d, and it is accepted", m.From, m.Group)
		}
	}
	chunk := wire.Message{Kind: wire.KindSnapChunk, Group: 1, From: 4, Slot: 100, Total: 2 * wire.SnapChunkBytes,
		Data: make([]byte, wire.SnapChunkBytes)}
	n.receive(4, chunk.Encode(n.c.Cluster))
	if synctest.Wait(); n.Group(1).Status().SnapshotExpected != 0 {
		t.Error("the node receives a snapshot from a non-member")
	}
}

// TestSnapshotIsOfTheAppliedSlot checks that a request for the current state is not served from an earlier snapshot. A
// backup would lack acknowledged writes.
func TestSnapshotIsOfTheAppliedSlot(t *testing.T) { synctest.Test(t, testSnapshotIsOfTheAppliedSlot) }

func testSnapshotIsOfTheAppliedSlot(t *testing.T) {
	c := newCluster(t, 1, false, nil)
	for range 2 {
		c.propose("a")
		g := c.leader().Group(1)
		applied := g.Status().Applied
		if s, err := g.Snapshot(t.Context()); err != nil || s.Slot < applied {
			t.Errorf("a snapshot of slot %d after slot %d: %v", s.Slot, applied, err)
		}
	}
}

// TestRejoinIsNotOverridden checks the options that would let a node vote although it is told to rejoin.
func TestRejoinIsNotOverridden(t *testing.T) {
	for _, c := range []struct {
		Config
		valid bool
	}{
		{Config{Rejoin: true}, true},
		{Config{Bootstrap: true}, true},
		{Config{AcceptTornTail: true}, true},
		{Config{Rejoin: true, Unattended: true}, true},
		{Config{Rejoin: true, Bootstrap: true}, false},
		{Config{Rejoin: true, AcceptTornTail: true}, false},
	} {
		c.Node, c.Cluster, c.Dir, c.NewStateMachine = 1, 77, "dir", newTally
		c.Members = map[wire.NodeID]string{1: "a:1", 2: "b:1", 3: "c:1"}
		full := c.withDefaults()
		if err := full.validate(); (err == nil) != c.valid || full.Unattended {
			t.Errorf("%+v: unattended: %v, %v", c.Config, full.Unattended, err)
		}
	}
}
