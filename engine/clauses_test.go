package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/testcluster"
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

// TestNoClientWhileListening checks that a node that may be a second cluster answers no client before the members of the
// first have had time to stop it. The client's writes would be lost.
func TestNoClientWhileListening(t *testing.T) {
	ln, began, opened := testcluster.Listen(t), time.Now(), make(chan *Node)
	go func() {
		n, err := Open(Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: ln.Addr().String()}, Listener: ln,
			Dir: t.TempDir(), Unattended: true, Bootstrap: true, SegmentBytes: 1 << 20, NewStateMachine: newTally,
			Logger: testLogger(t)})
		if err != nil {
			t.Error(err)
		}
		opened <- n
	}()
	eventually(t, "the node answers", func() bool {
		c, err := client.DialNode(t.Context(), ln.Addr().String(), 7, 1)
		if err == nil {
			defer c.Close()
			_, err = c.Welcome(t.Context())
		}
		return err == nil
	})
	if waited := time.Since(began); waited < listenFirst {
		t.Errorf("a client was served after %v", waited)
	}
	if n := <-opened; n != nil {
		n.Close()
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
	if n := (&Node{descriptor: &identity.Agreement{}}); n.levelsAbove(identity.Levels{}).Level != 0 {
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

// setLeading changes the ID of a stopped node's stand-in, so that it is or is not the leader that its loop has published.
func setLeading(n *Node, leads bool) {
	if n.c.Node = n.groups[0].loop.Leader(); !leads {
		n.c.Node++
	}
}

// giveAgreement gives a stand-in the identity of a node that has been upgraded from a build without descriptors.
func giveAgreement(t *testing.T, n *Node, stored identity.Stored) *identity.Registry {
	n.descriptor = &identity.Agreement{Dir: n.c.Dir, Stored: stored}
	reg, err := identity.Open(identity.Config{Node: n.c.Node, FS: vfs.OS(), File: filepath.Join(n.c.Dir, "standing"),
		Member: n.isMember, Descriptor: n.descriptor}, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	n.registry.Store(reg)
	return reg
}

// handshaking is a transport that only claims to have a handshake.
type handshaking struct{ transport.Transport }

func (handshaking) Life() uint64 { return 1 }
func (handshaking) Discard()     {}

// firstIdentity opens a stand-in's identity as on its first start.
func firstIdentity(t *testing.T, n *Node) *identity.Registry {
	n.net, n.c.Bootstrap = handshaking{}, true
	if err := n.openIdentity(); err != nil {
		t.Fatal(err)
	}
	return n.registry.Load()
}

// encodeFrame encodes m. If malformed is set, decoding fails, but only after it has filled in the fixed fields.
func encodeFrame(m wire.Message, malformed bool) (wire.Header, *wire.Buffer) {
	f := m.Encode(77)
	if malformed {
		f.Bytes()[wire.HeaderSize+23] = 0xff // puts Chosen beyond wire.SlotMax
	}
	return wire.Header{Kind: m.Kind, Group: m.Group, From: m.From}, f
}

// TestOnlyAnInvitationAdmits checks that no other frame lets a joining node take part. It may be a voter that has lost
// its data.
func TestOnlyAnInvitationAdmits(t *testing.T) { synctest.Test(t, testOnlyAnInvitationAdmits) }

func testOnlyAnInvitationAdmits(t *testing.T) {
	three := stoppedNode(t, 3)
	n, peer := standIn(t, three), standIn(t, three)
	n.c.Node, n.c.Join, peer.c.Node = 4, true, 2
	reg := firstIdentity(t, n)
	_ = reg.Check(2, firstIdentity(t, peer).IdentityFor(4, transport.Standing{})) // shows that the peer's build invites
	for _, c := range []struct {
		kind               wire.Kind
		malformed, ignored bool
	}{{wire.KindReadIndex, false, true}, {wire.KindSeen, true, true}, {wire.KindSeen, false, false}} {
		h, f := encodeFrame(wire.Message{Kind: c.kind, Group: 1, From: 2, Round: reg.Own().Directory}, c.malformed)
		if n.ignores(n.groups[0], h, f) != c.ignored {
			t.Errorf("%+v: ignored: %v", c, !c.ignored)
		}
		f.Release()
	}
}

// invitationCounter is a transport that counts and drops the invitations to invitedDirectory.
type invitationCounter struct {
	transport.Transport
	count *atomic.Int32
}

const invitedDirectory = 0xd1d1d1d1

func (c invitationCounter) Send(to wire.NodeID, f *wire.Buffer) bool {
	var m wire.Message
	if wire.DecodeMessage(f, &m) != nil || m.Kind != wire.KindSeen || m.Round != invitedDirectory {
		return c.Transport.Send(to, f)
	}
	c.count.Add(1)
	f.Release()
	return true
}

// TestWhoInvitesWhom checks that only the leader invites, and only a node that it serves and that has no votes to lose.
func TestWhoInvitesWhom(t *testing.T) { synctest.Test(t, testWhoInvitesWhom) }

func testWhoInvitesWhom(t *testing.T) {
	var sent atomic.Int32
	c := newCluster(t, 3, false, func(cfg *Config) {
		cfg.Members, cfg.Join = maps.Clone(cfg.Members), cfg.Node == 4
		cfg.Members[cfg.Node] = fmt.Sprint("node-", cfg.Node)
		cfg.Transport = invitationCounter{cfg.Transport, &sent}
	})
	c.propose("a")
	_, err := c.Open(4, true, nil)
	c.must(err)
	c.must(c.change(paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}, ReadReplica: true}))
	time.Sleep(time.Second)
	leader := c.leader().c.Node
	follower := leader%3 + 1
	for _, x := range []struct {
		from, to wire.NodeID
		want     int32
	}{{leader, 4, 1}, {follower, 4, 0}, {leader, 9, 0}, {leader, follower, 0}} {
		clusterView{c.Nodes[x.from]}.Invite(x.to, invitedDirectory)
		time.Sleep(time.Second)
		if got := sent.Swap(0); got != x.want {
			t.Errorf("%+v: %d invitations with node %d as the leader", x, got, leader)
		}
	}
}

// oldPeers is a transport whose peers run a build that confirms no reads for followers.
type oldPeers struct{ transport.Transport }

func (oldPeers) ServesFollowers(wire.NodeID) (ok, known bool) { return false, true }

// TestCurrentNeedsEveryOwnGroup checks that whenCurrent gives up if a group that this node leads or votes in cannot
// confirm its members. A peer could otherwise be invited although that group has made it a voter. It must not wait
// for a leader that can never confirm them.
func TestCurrentNeedsEveryOwnGroup(t *testing.T) { synctest.Test(t, testCurrentNeedsEveryOwnGroup) }

func testCurrentNeedsEveryOwnGroup(t *testing.T) {
	stopped := stoppedNode(t, 1)
	for _, c := range []struct{ leads, member, oldLeader bool }{{}, {leads: true}, {member: true}, {false, true, true}} {
		n, called := standIn(t, stopped), false
		if c.oldLeader {
			n.net = oldPeers{}
		}
		g := n.groups[0]
		g.requests = stopped.Group(1).requests // fails every barrier
		setLeading(n, c.leads)
		members := []wire.Member{{Node: 9}}
		if c.member {
			members[0].Node = n.c.Node
		}
		g.loop.Members().Configs = []wire.Membership{{Members: members}}
		if n.whenCurrent(func() { called = true }); called != (!c.leads && !c.member || c.oldLeader) {
			t.Errorf("%+v: called: %v", c, called)
		}
	}
}

// TestFramesOfNonMembers checks which frames of a non-member reach a group. Its snapshot could replace the state, and a
// node of another cluster could report members that this one never had.
func TestFramesOfNonMembers(t *testing.T) { synctest.Test(t, testFramesOfNonMembers) }

func testFramesOfNonMembers(t *testing.T) {
	n := standIn(t, stoppedNode(t, 1))
	check := func(kind wire.Kind, want bool) {
		t.Helper()
		if n.ignores(n.groups[0], wire.Header{Kind: kind, From: 4}, nil) != want {
			t.Errorf("%v: ignored: %v", kind, !want)
		}
	}
	check(wire.KindSnapChunk, true)
	check(wire.KindMembers, false)
	giveIdentity(t, n, false)
	if err := n.registry.Load().Learned(wire.FoundingMin, true); err != nil {
		t.Fatal(err)
	}
	check(wire.KindMembers, true)
	check(wire.KindPrepare, false) // the core decides
}

// TestViewFollowsChanges checks what a membership change does to the handshake. Before one, no node may be told that it
// was removed. After one, a copy must not start a recovery, which could never finish.
func TestViewFollowsChanges(t *testing.T) { synctest.Test(t, testViewFollowsChanges) }

func testViewFollowsChanges(t *testing.T) {
	n := stoppedNode(t, 1)
	for slot, changed := range map[wire.Slot]bool{0: false, 7: true} {
		*n.Group(1).loop.Members() = replica.Members{Changed: changed,
			Configs: []wire.Membership{{Slot: slot, Last: 5, Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 5}}}}}
		if v := (clusterView{n}); v.Removed(3) != changed || v.View().Unchanged == changed {
			t.Errorf("members of slot %d: node 3 is removed: %v, %+v", slot, v.Removed(3), v.View())
		}
	}
}

// TestRemovedVoterStopsNoLeader checks that a sole voter survives the claim of a peer that has missed its own removal.
func TestRemovedVoterStopsNoLeader(t *testing.T) { synctest.Test(t, testRemovedVoterStopsNoLeader) }

func testRemovedVoterStopsNoLeader(t *testing.T) {
	c := newCluster(t, 2, false, nil)
	c.propose("a")
	n := c.leader()
	removed := 3 - n.c.Node
	c.must(c.change(paxos.Change{Remove: removed}))
	time.Sleep(time.Second)
	for _, peer := range []wire.NodeID{removed, 9} {
		clusterView{n}.Outgrown(peer)
		if time.Sleep(time.Second); errors.Is(n.Err(), ErrSecondCluster) != (peer == 9) {
			t.Errorf("after the claim of node %d: %v", peer, n.Err())
		}
	}
}

// TestWhoWaitsForAllMembers checks that only an unattended start needs every initial member. An operator could
// otherwise not bootstrap a cluster while one of its nodes is down.
func TestWhoWaitsForAllMembers(t *testing.T) { synctest.Test(t, testWhoWaitsForAllMembers) }

func testWhoWaitsForAllMembers(t *testing.T) {
	three := stoppedNode(t, 3)
	for _, unattended := range []bool{false, true} {
		n := standIn(t, three)
		n.c.Unattended = unattended
		if why := firstIdentity(t, n).Waits(); (why != "") != unattended {
			t.Errorf("unattended: %v, waits: %q", unattended, why)
		}
	}
}

// TestCopyKnowsItsRecovery is like TestStartKnowsItsRecovery, for a copied directory. If the node were in no recovery,
// the directory would stop counting as a copy before it has its peers' votes.
func TestCopyKnowsItsRecovery(t *testing.T) {
	for _, mark := range []string{"", "a sector is gone"} {
		t.Run(mark, func(t *testing.T) {
			c := newCluster(t, 3, true, nil)
			c.propose("a")
			cfg := c.halt(1)
			if c.Close(); mark != "" {
				log, err := wal.Open(cfg.wal())
				c.must(err)
				c.must(log.Replay(func(*wire.Record) error { return nil }))
				c.must(errors.Join(log.MarkSuspect(mark), log.Close()))
			}
			c.must(os.WriteFile(filepath.Join(cfg.Dir, homeFile), []byte(copiedHome), 0o600))
			cfg.Listener = testcluster.Listen(t)
			n, want := c.resume(cfg), [2]int32{}
			if mark != "" {
				want[1] = 1
			} else if n.registry.Load().Copied() { // false on a file system without creation times
				want[0] = 1
			}
			if got := [2]int32{n.tornTailGroups.Load(), n.recoveringGroups.Load()}; got != want {
				t.Errorf("groups with a torn tail, and with lost votes: %v, want %v", got, want)
			}
		})
	}
}

// TestStartAfterRecoveryAsNewCluster checks that the new UUID in the log neither crashes a node that has no identity, nor
// hides that the log has lost writes.
func TestStartAfterRecoveryAsNewCluster(t *testing.T) {
	c := newCluster(t, 1, true, func(*Config) {})
	c.propose("a")
	c.Close()
	d, _ := c.refounded(1)
	cfg := d.halt(1)
	custom := cfg
	custom.Transport = transport.NewLoopback(1).Node(1)
	d.resume(custom)
	d.Stop(1)
	cfg.settings().NoteLogLength(1 << 30)
	cfg.Listener = testcluster.Listen(t)
	if n, err := Open(cfg); err == nil {
		t.Errorf("the node starts on an outdated log, and closes with %v", n.Close())
	}
}

// TestWhenAnUpgradeIsComplete checks when a node starts to refuse older builds, and when it stops trying. Too early
// would lock out a member, and giving up would leave the cluster open to those builds.
func TestWhenAnUpgradeIsComplete(t *testing.T) {
	for name, x := range map[string]struct {
		size                                       int
		unready, unwritable, empty, required, ends bool
	}{
		"complete":      {size: 1, required: true, ends: true},
		"peers not met": {size: 3},
		"not ready":     {size: 1, unready: true},
		"cannot save":   {size: 1, unwritable: true},
		"has not voted": {size: 1, empty: true, required: true},
	} {
		t.Run(name, virtual(func(t *testing.T) {
			c := newCluster(t, x.size, false, nil)
			c.propose("a")
			live := c.leader()
			eventually(t, "the leader is ready", func() bool { return live.Ready() == nil })
			n, done := standIn(t, live), make(chan struct{}, 1)
			n.groups = live.groups
			reg := giveAgreement(t, n, identity.Stored{Level: identity.Level})
			if !x.empty {
				reg.Voted()
			}
			if x.unready {
				n.err.Store(ErrClosed)
			}
			if x.unwritable {
				reg.Close()
			}
			go func() { n.awaitDescriptors(); done <- struct{}{} }()
			synctest.Wait()
			ends := len(done) > 0
			close(n.stopping)
			if <-done; ends != x.ends || n.descriptor.Stored.Required != x.required {
				t.Errorf("ends: %v, stored: %+v", ends, n.descriptor.Stored)
			}
		}))
	}
}

// TestExchangeNeedsEvidence checks that a node that is not ready keeps its level, because it may not know of a member with
// an older build, and that a malformed frame is not taken for a descriptor.
func TestExchangeNeedsEvidence(t *testing.T) { synctest.Test(t, testExchangeNeedsEvidence) }

func testExchangeNeedsEvidence(t *testing.T) {
	n := standIn(t, stoppedNode(t, 1))
	n.descriptor = &identity.Agreement{Dir: n.c.Dir}
	n.exchange = identity.NewExchange(1, vfs.OS(), n.descriptor)
	close(n.stopping) // the node is not ready, and makes only one round
	if n.exchangeDescriptors(); n.descriptor.Level() != 0 {
		t.Error("a node that is not ready has raised the level")
	}
	for _, malformed := range []bool{true, false} {
		h, f := encodeFrame(wire.Message{Kind: wire.KindSnapChunk, Group: 1, From: 2, Total: 1, Data: []byte("x")}, malformed)
		if n.takesDetails(n.Group(1), h, f) == malformed {
			t.Errorf("malformed: %v, taken: %v", malformed, malformed)
		}
		f.Release()
	}
}

// TestOlderBuildIsNotAdded checks that a node without the handshake is refused before it is added, because it could never
// connect. Any other denial says nothing about the node's build.
func TestOlderBuildIsNotAdded(t *testing.T) {
	c := newCluster(t, 1, true, nil)
	c.awaitUUID()
	n := c.Nodes[1]
	check := func(cluster wire.ClusterID) error {
		ln := testcluster.Listen(t)
		m := wire.Member{Node: 2, Addr: ln.Addr().String()}
		cfg := n.c.tcp()
		cfg.Self, cfg.Cluster, cfg.Listener, cfg.Peers = 2, cluster, ln, map[wire.NodeID]string{2: m.Addr}
		older, err := transport.Listen(cfg)
		c.must(err)
		defer older.Close()
		c.must(older.Serve(func(_ wire.NodeID, f *wire.Buffer) { f.Release() }))
		return n.checkNewMember(m)
	}
	eventually(t, "the older build is refused", func() bool { return errors.Is(check(n.c.Cluster), ErrMembers) })
	if err := check(n.c.Cluster + 1); err != nil {
		t.Errorf("a node with another cluster ID: %v", err)
	}
}

// TestWhichChangesAreChecked checks that the checks for a new member refuse no other change. An operator could not remove
// a failed node during an upgrade, or would get a refusal from a follower instead of the leader's address.
func TestWhichChangesAreChecked(t *testing.T) { synctest.Test(t, testWhichChangesAreChecked) }

func testWhichChangesAreChecked(t *testing.T) {
	three, promote := stoppedNode(t, 3), paxos.Change{Promote: 4}
	for name, c := range map[string]struct {
		ch                             paxos.Change
		follows, upgraded, noHandshake bool
		want                           error // ErrClosed if the change reaches the stopped loop
	}{
		"fourth voter":  {ch: promote, want: ErrMembers},
		"removal":       {ch: paxos.Change{Remove: 2}, want: ErrClosed},
		"on a follower": {ch: promote, follows: true, want: ErrClosed},
		"all upgraded":  {ch: promote, upgraded: true, want: ErrClosed},
		"no handshake":  {ch: paxos.Change{Add: wire.Member{Node: 4, Addr: "127.0.0.1:0"}}, noHandshake: true, want: ErrClosed},
	} {
		n := standIn(t, three)
		n.tcp, n.c.spelledQuorums = new(transport.TCP), paxos.Quorums{Prepare: 2, Accept: 2}
		if !c.noHandshake {
			giveAgreement(t, n, identity.Stored{Required: c.upgraded})
		}
		setLeading(n, !c.follows)
		if err := n.groups[0].ChangeMembers(t.Context(), c.ch); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	n := standIn(t, three)
	giveAgreement(t, n, identity.Stored{})
	if err := n.checkNewMember(wire.Member{Node: n.c.Node}); err != nil { // it has no transport with which to ask
		t.Errorf("the node checks itself: %v", err)
	}
}

// TestWhichAddressIsTaken checks that a node may keep its own address, and that a custom transport's addresses may repeat.
// A repeated move would otherwise be refused.
func TestWhichAddressIsTaken(t *testing.T) { synctest.Test(t, testWhichAddressIsTaken) }

func testWhichAddressIsTaken(t *testing.T) {
	n := standIn(t, stoppedNode(t, 3))
	for _, c := range []struct {
		tcp   *transport.TCP
		moves wire.NodeID
		taken bool
	}{{new(transport.TCP), 3, true}, {new(transport.TCP), 2, false}, {nil, 3, false}} {
		n.tcp = c.tcp
		err := groupHost{n.groups[0]}.CheckChange(paxos.Change{Move: wire.Member{Node: c.moves, Addr: n.c.Members[2]}})
		if (err != nil) != c.taken {
			t.Errorf("node %d at the address of node 2, over TCP: %v: %v", c.moves, c.tcp != nil, err)
		}
	}
}

// duplicating is a transport that admits that it may deliver a frame twice.
type duplicating struct{ transport.Transport }

func (duplicating) Duplicates() bool { return true }

// TestForwardedChange checks that a refusal is not final if a duplicate of the request may start the change again, and
// that no request is sent that the leader could not read.
func TestForwardedChange(t *testing.T) { synctest.Test(t, testForwardedChange) }

func testForwardedChange(t *testing.T) {
	c := newCluster(t, 3, false, func(cfg *Config) { cfg.Transport = duplicating{cfg.Transport} })
	c.propose("a")
	time.Sleep(time.Second)
	leader := c.leader()
	follower := c.followers(leader)[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for n, want := range map[*Node]error{leader: ErrMembers, follower: ErrUnknown} {
		if _, err := n.Group(1).EnsureMembers(ctx, paxos.Change{Promote: 9}); !errors.Is(err, want) {
			t.Errorf("on node %d: got %v, want %v", n.c.Node, err, want)
		}
	}
	long := paxos.Change{Add: wire.Member{Node: 4, Addr: strings.Repeat("a", wire.AddrBytesMax+1)}}
	if _, err := follower.Group(1).EnsureMembers(ctx, long); !errors.Is(err, ErrMembers) {
		t.Errorf("an address that is too long: %v", err)
	}
	n := standIn(t, follower)
	n.descriptor, n.relay = &identity.Agreement{}, follower.relay
	if _, err := n.groups[0].leaderListing(ctx); !errors.Is(err, ErrNotLeader) {
		t.Errorf("at level 0: %v", err)
	}
}

// TestJobNeedsAPublishedEpoch lets a barrier succeed while the node still sees itself as a follower, as just after an
// election. A job that started then would get its predecessor's epoch.
func TestJobNeedsAPublishedEpoch(t *testing.T) { synctest.Test(t, testJobNeedsAPublishedEpoch) }

func testJobNeedsAPublishedEpoch(t *testing.T) {
	c := newCluster(t, 3, false, nil)
	c.propose("a")
	leader := c.leader()
	g := standIn(t, c.followers(leader)[0]).groups[0]
	g.requests = leader.Group(1).requests
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := g.WhileLeading(ctx, func(context.Context, wire.Ballot) error { return errors.New("the job has started") })
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}

// snapshotRefuser is a state machine whose snapshots fail while refuses is set.
type snapshotRefuser struct {
	StateMachine
	refuses *atomic.Bool
}

func (m snapshotRefuser) Snapshot() (Snapshot, error) {
	if m.refuses.Load() {
		return nil, errors.New("told to fail")
	}
	return m.StateMachine.Snapshot()
}

// TestWhenABackupFails checks that a backup fails, without a crash, only if there is no snapshot and its own attempt to
// write one has failed. An earlier failure or a slow applier must not end it.
func TestWhenABackupFails(t *testing.T) { synctest.Test(t, testWhenABackupFails) }

func testWhenABackupFails(t *testing.T) {
	var refuses atomic.Bool
	c := newCluster(t, 1, false, func(cfg *Config) {
		cfg.NewStateMachine = func(g wire.GroupID) StateMachine { return snapshotRefuser{newTally(g), &refuses} }
	})
	c.propose("a")
	g := c.leader().Group(1)
	wait := func() bool { time.Sleep(time.Millisecond); return true }
	if _, err := g.snapshotOf(0, wait); err == nil {
		t.Error("a snapshot is found before one is written")
	}
	for _, fails := range []bool{true, false} {
		refuses.Store(fails)
		if _, err := g.snapshotOf(1, wait); (err != nil) != fails {
			t.Errorf("the state machine fails: %v, the backup: %v", fails, err)
		}
	}
	c.Close() // the applier now ignores requests
	waits := 0
	if _, err := g.snapshotOf(g.snapshots.Newest()+1, func() bool { waits++; return waits < 3 }); !errors.Is(err, ErrClosed) {
		t.Errorf("after %d waits for the applier: %v", waits, err)
	}
}

// TestWhichFailureIsNoted checks that only a damaged store makes the next start read all stores, and that a node writes
// nothing to a directory that it has not locked.
func TestWhichFailureIsNoted(t *testing.T) {
	for _, c := range []struct {
		err           error
		locked, noted bool
	}{
		{ErrStoreFailed, true, true},
		{ErrStoreFailed, false, false},
		{ErrDiverged, true, false},
		{errors.Join(ErrStoreFailed, syscall.ENOSPC), true, false},
	} {
		n := &Node{c: Config{Dir: t.TempDir()}}
		if c.locked {
			n.wal = new(wal.Log)
		}
		err := n.noteStoreFailure(c.err)
		if files, _ := os.ReadDir(n.c.Dir); err != nil || (len(files) > 0) != c.noted {
			t.Errorf("%+v: files %v: %v", c, files, err)
		}
	}
}

// TestDerivedSettings checks that a relaxed fsync policy truncates a torn tail, which is normal for it, and that unknown
// nodes may connect only if the members can change.
func TestDerivedSettings(t *testing.T) {
	for _, mode := range []wal.Mode{wal.Always, wal.Interval, wal.Never} {
		if c := (Config{Fsync: wal.Policy{Mode: mode}}); c.wal().SuspectTorn != (mode == wal.Always) {
			t.Errorf("fsync mode %v: a torn tail needs recovery: %v", mode, mode != wal.Always)
		}
	}
	for i, c := range []Config{{}, {Mode: paxos.ModeBasic}, {Learn: paxos.LearnAll}} {
		if c.tcp().Strangers != (i == 0) {
			t.Errorf("mode %v, learners %v: unknown nodes may connect: %v", c.Mode, c.Learn, i != 0)
		}
	}
}
