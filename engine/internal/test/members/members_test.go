package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// memberIDs returns the member IDs in the newest configuration known to n.
func memberIDs(n *engine.Node) (ids []wire.NodeID) {
	list := n.Group(1).Members()
	for id := range wire.NodeID(20) {
		if _, ok := list[len(list)-1].Members[id]; ok {
			ids = append(ids, id)
		}
	}
	return ids
}

// TestEveryNodeReplaced replaces all initial members one by one under load, and checks that no acknowledged command is
// lost and that the new nodes agree on the membership. It uses real logs and TCP, and new nodes catch up from
// snapshots.
func TestEveryNodeReplaced(t *testing.T) {
	testutil.Long(t)
	c := rig.NewCluster(t, 3, true, func(cfg *engine.Config) {
		cfg.SnapshotBytes, cfg.RetainBytes, cfg.SegmentBytes = 16<<10, 1, 64<<10
	})
	stop := make(chan struct{})
	var load sync.WaitGroup
	var mu sync.Mutex // guards c.Nodes
	done := 0
	load.Add(1)
	end := sync.OnceFunc(func() {
		close(stop)
		load.Wait()
	})
	t.Cleanup(end) // on failure, stop the load before the nodes are closed
	go func() {
		defer load.Done()
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			mu.Lock()
			var leader *engine.Node
			for _, n := range c.Nodes {
				if n.Group(1).Status().Role == "leader" {
					leader = n
				}
			}
			mu.Unlock()
			if leader == nil {
				time.Sleep(time.Millisecond)
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			if _, err := leader.Group(1).Propose(ctx, fmt.Appendf(nil, "load %d %s", i, strings.Repeat("x", 200))); err == nil {
				done++
			}
			cancel()
		}
	}()
	lock := func(fn func()) {
		mu.Lock()
		defer mu.Unlock()
		fn()
	}
	for i := range wire.NodeID(3) {
		lock(func() {
			if err := c.Add(4 + i); err != nil {
				t.Fatal(err)
			}
		})
		if i == 1 { // stop this node before removing it, as if it had crashed
			lock(func() { c.Stop(1 + i) })
		}
		lock(func() {
			if err := c.Change(paxos.Change{Remove: 1 + i}); err != nil {
				t.Fatal(err)
			}
		})
		if i != 1 {
			lock(func() { c.Stop(1 + i) })
		}
	}
	end()
	c.Propose("the last")
	st := c.Equal(1)
	for id := range wire.NodeID(3) {
		if got := fmt.Sprint(memberIDs(c.Nodes[4+id])); got != "[4 5 6]" {
			t.Errorf("node %d knows the members %s", 4+id, got)
		}
	}
	if int(st.Commands) < done {
		t.Errorf("%d commands executed, %d were acknowledged", st.Commands, done)
	}
	t.Logf("%d acknowledged", done)
}

// TestMembersRecovered checks that a membership change, including the new node's address, survives a restart from the
// log and from a snapshot.
func TestMembersRecovered(t *testing.T) {
	testutil.Long(t)
	rig.ForBothStores(t, testMembersRecovered)
}

func testMembersRecovered(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, true, store)
	c.Propose("a")
	if err := c.Add(4); err != nil {
		t.Fatal(err)
	}
	joined := *rig.ConfigOf(c.Nodes[4])
	for _, fill := range []bool{false, true} {
		if fill { // force snapshots, so that the change is trimmed from the log
			c.Config = func(cfg *engine.Config) { store(cfg); cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1 }
			joined.SnapshotBytes, joined.RetainBytes = 4<<10, 1
		}
		for id := range wire.NodeID(4) {
			c.Stop(id + 1)
		}
		for id := range wire.NodeID(3) {
			c.Start(id + 1)
		}
		joined.Bootstrap, joined.Listener = false, nil
		n, err := engine.Open(joined)
		if err != nil {
			t.Fatal(err)
		}
		c.Nodes[4] = n
		for i := range 40 {
			c.Propose(fmt.Sprint(fill, i, strings.Repeat("y", 400)))
		}
		if fill {
			c.Trimmed(30)
		}
		c.Equal(1)
		for id := range wire.NodeID(4) {
			if got := fmt.Sprint(memberIDs(c.Nodes[1+id])); got != "[1 2 3 4]" {
				t.Errorf("node %d knows the members %s", 1+id, got)
			}
		}
	}
	// Three of four are a quorum, two are not.
	c.Stop(1)
	c.Propose("three are left")
	c.Stop(2)
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	for _, n := range c.Nodes {
		if _, err := n.Group(1).Propose(ctx, []byte("two")); err == nil {
			t.Errorf("two of four nodes have chosen something")
		}
	}
	// A joined node's directory must be rejected without Config.Join.
	c.Stop(4)
	joined.Join = false
	var other *wal.IdentityError
	if n, err := engine.Open(joined); !errors.As(err, &other) {
		if err == nil {
			n.Close()
		}
		t.Errorf("started without Join: %v", err)
	}
}

// TestChangeRefused checks that impossible membership changes fail with the right kind of error.
func TestChangeRefused(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, nil)
	c.Propose("a")
	leader := c.Leader()
	ctx := context.Background()
	for _, x := range []struct {
		ch   paxos.Change
		says string
	}{
		{paxos.Change{}, "one node"},
		{paxos.Change{Remove: 9}, "not a member"},
		{paxos.Change{Add: wire.Member{Node: 2, Addr: "127.0.0.1:1"}}, "already"},
		{paxos.Change{Add: wire.Member{Node: 4, Addr: "nowhere"}}, "address"},
		{paxos.Change{Add: wire.Member{Node: 4, Addr: strings.Repeat("a", 300) + ":1"}}, "302"},
	} {
		if err := leader.Group(1).ChangeMembers(ctx, x.ch); !errors.Is(err, engine.ErrMembers) ||
			!strings.Contains(err.Error(), x.says[:3]) {
			t.Errorf("%+v: %v", x.ch, err)
		}
	}
	var no *engine.NotLeaderError
	if err := c.Followers(leader)[0].Group(1).ChangeMembers(ctx, paxos.Change{Remove: 2}); !errors.As(err, &no) {
		t.Errorf("asked of a follower: %v", err)
	}
	// No node listens at this address. The leader must give up and return ErrMembers, not ErrUnknown.
	short, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if err := c.Change(paxos.Change{Add: wire.Member{Node: 4, Addr: "127.0.0.1:1"}}); !errors.Is(err,
		engine.ErrMembers) || short.Err() != nil {
		t.Errorf("a node that does not answer: %v", err)
	}
	// With only one of three nodes up, no change can be chosen.
	for _, f := range c.Followers(c.Leader()) {
		c.Stop(rig.ID(f))
	}
	for _, n := range c.Nodes {
		done, cancel := context.WithTimeout(ctx, 5*time.Second)
		if err := n.Group(1).ChangeMembers(done, paxos.Change{Remove: rig.ID(n)}); err == nil {
			t.Error("changed without a quorum")
		}
		cancel()
	}
}

// TestEnsureMembersOverTCP has a follower remove itself over real connections, which the removal affects. The others
// then repeat the call.
func TestEnsureMembersOverTCP(t *testing.T) {
	// The leader refuses a removal if the third node has not answered for an election timeout, as while it connects.
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.ElectionTicks = 500 })
	c.Propose("a")
	follower := c.Followers(c.Leader())[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range append([]*engine.Node{follower}, c.Followers(follower)...) {
		m, err := n.Group(1).EnsureMembers(ctx, paxos.Change{Remove: rig.ID(follower)})
		if err != nil || len(m.Members) != 2 || m.Members[rig.ID(follower)] != "" {
			t.Errorf("on node %d: %+v, %v", rig.ID(n), m, err)
		}
	}
}

// TestNoVoteWhileAnotherGroupRecovers promotes a read replica that has recovered in this group, but not in another. A
// restart would put this group into recovery again, which below level 3 a voter cannot finish after a membership change.
func TestNoVoteWhileAnotherGroupRecovers(t *testing.T) {
	synctest.Test(t, testNoVoteWhileAnotherGroupRecovers) // a real pause could depose the leader, which aborts a change
}

func testNoVoteWhileAnotherGroupRecovers(t *testing.T) {
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) {
		cfg.Members, cfg.Join = maps.Clone(cfg.Members), cfg.Node == 4
		cfg.Members[cfg.Node] = fmt.Sprint("node-", cfg.Node)
	})
	c.Propose("a")
	_, err := c.Open(4, true, nil)
	c.Must(err)
	c.Must(c.Change(paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}, ReadReplica: true}))
	n := c.Nodes[4]
	rig.Stages(n.Group(1)).Loop.VotesLost("the test says so")
	testcluster.Eventually(t, "the read replica recovers", func() bool {
		s := n.Group(1).Status()
		return s.Incarnation != 0 && s.Suspect == ""
	})
	rig.Parts(n).Admission.Loaded(admission.VotesLost) // as if another group were recovering
	promises := func() bool {                          // to a node that has sent no heartbeat, as is the case after a restart
		m := wire.Message{Kind: wire.KindPrepare, Group: 1, From: 1, Ballot: wire.NewBallot(999, 1), Slot: 1}
		rig.Parts(n).Receive(1, m.Encode(rig.ConfigOf(n).Cluster))
		time.Sleep(2 * rig.ConfigOf(n).Tick)
		return n.Group(1).Status().Promised == m.Ballot
	}
	if promises() {
		t.Fatal("the first Prepare was answered, although it may have come from a leader")
	}
	if err := c.Change(paxos.Change{Promote: 4}); !errors.Is(err, engine.ErrMembers) {
		t.Fatalf("promotion during the recovery: %v, want a refusal", err)
	}
	if !promises() {
		t.Fatal("a candidate's repeated Prepare was not answered")
	}
	time.Sleep(10 * time.Second) // for the election that the promise causes
	rig.Parts(n).Admission.Loaded(admission.Intact)
	c.Must(c.Change(paxos.Change{Promote: 4}))
}
