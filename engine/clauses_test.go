package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// The tests in this file change one fact at a time. They fail if a clause of a condition is lost ('make clauses').

// stoppedNode returns node 1 of a cluster of the given size, after that cluster has stopped.
func stoppedNode(t *testing.T, size int) *Node {
	c := newCluster(t, size, false, nil)
	defer c.Close()
	c.Propose("a")
	return c.Nodes[1]
}

// standIn returns a node that runs nothing, so that a test can change its fields. It sees the members of like.
func standIn(t *testing.T, like *Node) *Node {
	n := &Node{log: slog.New(slog.DiscardHandler), started: time.Now(), stopping: make(chan struct{})}
	n.c = Config{Node: like.c.Node, Cluster: like.c.Cluster, Members: like.c.Members, Dir: t.TempDir()}
	n.groups = []*Group{{id: 1, node: n, loop: like.Group(1).loop, view: like.Group(1).view}}
	n.addrs = like.addrs
	giveAdmission(t, n, identity.Stored{})
	return n
}

func giveAdmission(t *testing.T, n *Node, stored identity.Stored) {
	if err := n.openAdmission(&identity.Agreement{Dir: n.c.Dir, Stored: stored}, false); err != nil {
		t.Fatal(err)
	}
	n.admission.AddGroup(admissionGroup{n.groups[0].loop, n.groups[0]})
}

// TestNoClientWhileListening checks that a node that may be a second cluster answers no client before the members of the
// first have had time to stop it. The client's writes would be lost.
func TestNoClientWhileListening(t *testing.T) {
	ln, began, opened := testcluster.Listen(t), time.Now(), make(chan *Node)
	go func() {
		n, err := Open(Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: ln.Addr().String()}, Listener: ln,
			Dir: t.TempDir(), Unattended: true, Bootstrap: true, SegmentBytes: 1 << 20, NewStateMachine: fake.NewTally,
			Logger: testcluster.Logger(t)})
		if err != nil {
			t.Error(err)
		}
		opened <- n
	}()
	testcluster.Eventually(t, "the node answers", func() bool {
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

// TestEitherRecoveryKeepsTheMarker checks that the log's marker stays during either kind of recovery. After a restart
// without it, the node would vote although it lacks votes.
func TestEitherRecoveryKeepsTheMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := stoppedNode(t, 1)
		for s, stays := range map[admission.State]bool{admission.Intact: false, admission.TornTail: true,
			admission.VotesLost: true} {
			n.admission.Loaded(s)
			if (committer{n}).Recovering() != stays {
				t.Errorf("state %v: the marker stays: %v", s, !stays)
			}
		}
	})
}

// TestOnlyOpeningBlocksAreSalted checks that only a block that opens a session is replaced by a salted one. Any other would
// lose its commands or its effect.
func TestOnlyOpeningBlocksAreSalted(t *testing.T) {
	for _, f := range []*wire.Buffer{fake.EncodeBlock(0, 0, 0, "a"), fake.EncodeBlock(9, 1, 0)} {
		if blk, _, err := wire.ParseBlock(f.Bytes()); err != nil || opensSession(blk) {
			t.Errorf("block %x opens a session: %v", f.Bytes(), err)
		}
		f.Release()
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
	giveAgreement(t, n, identity.Stored{})
	if err := n.admission.Registry().Learned(wire.FoundingMin, true); err != nil {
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
	oldTime := wire.AppendBlockHeader(nil, 1<<64-1, 0x454d495442585000, 1<<62, 0, 0) // as old logs have it
	for _, blk := range [][]byte{oldTime, wire.Directive{Kind: wire.DirectiveTime, Value: 1 << 62}.Append(nil),
		wire.Directive{Kind: wire.DirectiveLevels, Arg: 1}.Append(nil),
		wire.Directive{Kind: wire.DirectiveUUID, Value: wire.FoundingMin, Arg: 3}.Append(nil),
		wire.Directive{Kind: wire.DirectiveSaltedOpen}.Append(nil)} {
		err := c.Leader().Group(1).ProposeBlock(wire.GetCopy(blk), CompletionFunc(func(*Result) {}))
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
		c.Node, c.Cluster, c.Dir, c.NewStateMachine = 1, 77, "dir", fake.NewTally
		c.Members = map[wire.NodeID]string{1: "a:1", 2: "b:1", 3: "c:1"}
		full := c.withDefaults()
		if err := full.validate(); (err == nil) != c.valid || full.startsByItself() && full.Rejoin {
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
func giveAgreement(t *testing.T, n *Node, stored identity.Stored) {
	n.net = handshaking{}
	giveAdmission(t, n, stored)
}

// handshaking is a transport that only claims to have a handshake.
type handshaking struct{ transport.Transport }

func (handshaking) Life() uint64 { return 1 }
func (handshaking) Discard()     {}

// TestViewFollowsChanges checks what a membership change does to the handshake. Before one, no node may be told that it
// was removed. After one, a copy must not start a recovery, which could never finish.
func TestViewFollowsChanges(t *testing.T) { synctest.Test(t, testViewFollowsChanges) }

func testViewFollowsChanges(t *testing.T) {
	n := stoppedNode(t, 1)
	for slot, changed := range map[wire.Slot]bool{0: false, 7: true} {
		*n.Group(1).loop.Members() = replica.Members{Changed: changed,
			Configs: []wire.Membership{{Slot: slot, Last: 5, Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 5}}}}}
		if v := n.admission; v.Removed(3) != changed || v.View().Unchanged == changed {
			t.Errorf("members of slot %d: node 3 is removed: %v, %+v", slot, v.Removed(3), v.View())
		}
	}
}

// TestOlderBuildIsNotAdded checks that a node without the handshake is refused before it is added, because it could never
// connect. Any other denial says nothing about the node's build.
func TestOlderBuildIsNotAdded(t *testing.T) {
	c := newCluster(t, 1, true, nil)
	c.AwaitUUID()
	n := c.Nodes[1]
	check := func(cluster wire.ClusterID) error {
		ln := testcluster.Listen(t)
		m := wire.Member{Node: 2, Addr: ln.Addr().String()}
		cfg := n.c.tcp()
		cfg.Self, cfg.Cluster, cfg.Listener, cfg.Peers = 2, cluster, ln, map[wire.NodeID]string{2: m.Addr}
		older, err := transport.Listen(cfg)
		c.Must(err)
		defer older.Close()
		c.Must(older.Serve(func(_ wire.NodeID, f *wire.Buffer) { f.Release() }))
		return n.checkNewMember(m)
	}
	testcluster.Eventually(t, "the older build is refused", func() bool { return errors.Is(check(n.c.Cluster), ErrMembers) })
	if err := check(n.c.Cluster + 1); err != nil {
		t.Errorf("a node with another cluster ID: %v", err)
	}
}

// TestWhichChangesAreChecked checks that a node asks for a new member's identity only if it can.
func TestWhichChangesAreChecked(t *testing.T) { synctest.Test(t, testWhichChangesAreChecked) }

func testWhichChangesAreChecked(t *testing.T) {
	n := standIn(t, stoppedNode(t, 3))
	setLeading(n, true)
	add := paxos.Change{Add: wire.Member{Node: 4, Addr: "127.0.0.1:0"}}
	if err := n.groups[0].ChangeMembers(t.Context(), add); !errors.Is(err, ErrClosed) { // it has reached the stopped loop
		t.Errorf("without a handshake: %v", err)
	}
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

// TestForwardedChange checks that a refusal is not final if a duplicate of the request may start the change again.
func TestForwardedChange(t *testing.T) { synctest.Test(t, testForwardedChange) }

func testForwardedChange(t *testing.T) {
	c := newCluster(t, 3, false, func(cfg *Config) { cfg.Transport = duplicating{cfg.Transport} })
	c.Propose("a")
	time.Sleep(time.Second)
	leader := c.Leader()
	follower := c.Followers(leader)[0]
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
}

// TestJobNeedsAPublishedEpoch lets a barrier succeed while the node still sees itself as a follower, as just after an
// election. A job that started then would get its predecessor's epoch.
func TestJobNeedsAPublishedEpoch(t *testing.T) { synctest.Test(t, testJobNeedsAPublishedEpoch) }

func testJobNeedsAPublishedEpoch(t *testing.T) {
	c := newCluster(t, 3, false, nil)
	c.Propose("a")
	leader := c.Leader()
	g := standIn(t, c.Followers(leader)[0]).groups[0]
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
		cfg.NewStateMachine = func(g wire.GroupID) StateMachine { return snapshotRefuser{fake.NewTally(g), &refuses} }
	})
	c.Propose("a")
	g := c.Leader().Group(1)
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
