package engine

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

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// add starts node id with Config.Join and asks the leader to add it.
func (c *cluster) add(id wire.NodeID) error { return c.join(id, paxos.Change{}) }

// join is like add, but takes the other fields of the change from ch.
func (c *cluster) join(id wire.NodeID, ch paxos.Change) error {
	c.T.Helper()
	initialMembers := c.Members
	defer func() { c.Members = initialMembers }()
	ln := testcluster.Listen(c.T)
	c.Members = map[wire.NodeID]string{id: ln.Addr().String()}
	for n, a := range initialMembers {
		if n < 4 { // list only the initial members, as an operator might
			c.Members[n] = a
		}
	}
	was := c.config
	defer func() { c.config = was }()
	c.config = func(cfg *Config) {
		if was != nil {
			was(cfg)
		}
		cfg.Join = true
	}
	if _, err := c.Open(id, true, ln); err != nil {
		c.T.Fatal(err)
	}
	ch.Add = wire.Member{Node: id, Addr: ln.Addr().String()}
	return c.change(ch)
}

// change retries a membership change on the current leader until it succeeds or is rejected. If a leader steps down
// during the change, the next leader may reject the retry because the first attempt took effect. The function returns
// nil in that case.
func (c *cluster) change(ch paxos.Change) (err error) {
	c.T.Helper()
	maybe := false
	eventually(c.T, fmt.Sprintf("change %+v", ch), func() bool {
		leader := c.leader()
		err = changeOnce(leader.Group(1), ch)
		switch {
		case errors.Is(err, ErrUnknown):
			maybe = true
			return false
		case maybe && errors.Is(err, ErrMembers):
			list := leader.Group(1).Members()
			now := list[len(list)-1].Members
			if ch.ReadReplica {
				now = list[len(list)-1].ReadReplicas
			}
			if _, is := now[max(ch.Add.Node, ch.Promote, ch.Remove)]; is == (ch.Remove == 0) {
				err = nil
			}
		}
		return !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrBusy)
	})
	return err
}

// changeOnce is like Group.ChangeMembers, but the error also matches ErrNotLeader if the leader stepped down before it
// proposed the change. ChangeMembers reports that like a rejection.
func changeOnce(g *Group, ch paxos.Change) error {
	done := make(chan error, 1)
	if err := g.changeMembers(ch, func(err error) { done <- err }); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-time.After(20 * time.Second):
		return ErrUnknown
	}
}

// memberIDs returns the member IDs in the newest configuration known to n.
func memberIDs(n *Node) (ids []wire.NodeID) {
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
	testlong.Only(t)
	c := newCluster(t, 3, true, func(cfg *Config) { cfg.SnapshotBytes, cfg.RetainBytes, cfg.SegmentBytes = 16<<10, 1, 64<<10 })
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
			var leader *Node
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
			if err := c.add(4 + i); err != nil {
				t.Fatal(err)
			}
		})
		if i == 1 { // stop this node before removing it, as if it had crashed
			lock(func() { c.Stop(1 + i) })
		}
		lock(func() {
			if err := c.change(paxos.Change{Remove: 1 + i}); err != nil {
				t.Fatal(err)
			}
		})
		if i != 1 {
			lock(func() { c.Stop(1 + i) })
		}
	}
	end()
	c.propose("the last")
	st := c.equal(1)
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
	testlong.Slow(t)
	forBothStores(t, testMembersRecovered)
}

func testMembersRecovered(t *testing.T, store func(*Config)) {
	c := newCluster(t, 3, true, store)
	c.propose("a")
	if err := c.add(4); err != nil {
		t.Fatal(err)
	}
	joined := c.Nodes[4].c
	for _, fill := range []bool{false, true} {
		if fill { // force snapshots, so that the change is trimmed from the log
			c.config = func(cfg *Config) { store(cfg); cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1 }
			joined.SnapshotBytes, joined.RetainBytes = 4<<10, 1
		}
		for id := range wire.NodeID(4) {
			c.Stop(id + 1)
		}
		for id := range wire.NodeID(3) {
			c.Start(id + 1)
		}
		joined.Bootstrap, joined.Listener = false, nil
		n, err := Open(joined)
		if err != nil {
			t.Fatal(err)
		}
		c.Nodes[4] = n
		for i := range 40 {
			c.propose(fmt.Sprint(fill, i, strings.Repeat("y", 400)))
		}
		if fill {
			c.trimmed(30)
		}
		c.equal(1)
		for id := range wire.NodeID(4) {
			if got := fmt.Sprint(memberIDs(c.Nodes[1+id])); got != "[1 2 3 4]" {
				t.Errorf("node %d knows the members %s", 1+id, got)
			}
		}
	}
	// Three of four are a quorum, two are not.
	c.Stop(1)
	c.propose("three are left")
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
	if n, err := Open(joined); !errors.As(err, &other) {
		if err == nil {
			n.Close()
		}
		t.Errorf("started without Join: %v", err)
	}
}

// TestChangeRefused checks that impossible membership changes fail with the right kind of error.
func TestChangeRefused(t *testing.T) {
	testlong.Slow(t)
	c := newCluster(t, 3, true, nil)
	c.propose("a")
	leader := c.leader()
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
		if err := leader.Group(1).ChangeMembers(ctx, x.ch); !errors.Is(err, ErrMembers) || !strings.Contains(err.Error(), x.says[:3]) {
			t.Errorf("%+v: %v", x.ch, err)
		}
	}
	var no *NotLeaderError
	if err := c.followers(leader)[0].Group(1).ChangeMembers(ctx, paxos.Change{Remove: 2}); !errors.As(err, &no) {
		t.Errorf("asked of a follower: %v", err)
	}
	// No node listens at this address. The leader must give up and return ErrMembers, not ErrUnknown.
	short, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if err := c.change(paxos.Change{Add: wire.Member{Node: 4, Addr: "127.0.0.1:1"}}); !errors.Is(err, ErrMembers) || short.Err() != nil {
		t.Errorf("a node that does not answer: %v", err)
	}
	// With only one of three nodes up, no change can be chosen.
	for _, f := range c.followers(c.leader()) {
		c.Stop(f.c.Node)
	}
	for _, n := range c.Nodes {
		done, cancel := context.WithTimeout(ctx, 5*time.Second)
		if err := n.Group(1).ChangeMembers(done, paxos.Change{Remove: n.c.Node}); err == nil {
			t.Error("changed without a quorum")
		}
		cancel()
	}
}

// TestEnsureMembersOverTCP has a follower remove itself over real connections, which the removal affects. The others
// then repeat the call.
func TestEnsureMembersOverTCP(t *testing.T) {
	// The leader refuses a removal if the third node has not answered for an election timeout, as while it connects.
	c := newCluster(t, 3, true, func(c *Config) { c.ElectionTicks = 500 })
	c.propose("a")
	follower := c.followers(c.leader())[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range append([]*Node{follower}, c.followers(follower)...) {
		m, err := n.Group(1).EnsureMembers(ctx, paxos.Change{Remove: follower.c.Node})
		if err != nil || len(m.Members) != 2 || m.Members[follower.c.Node] != "" {
			t.Errorf("on node %d: %+v, %v", n.c.Node, m, err)
		}
	}
}

// TestNoVoteWhileAnotherGroupRecovers promotes a read replica that has recovered in this group, but not in another. A
// restart would put this group into recovery again, which below level 3 a voter cannot finish after a membership change.
func TestNoVoteWhileAnotherGroupRecovers(t *testing.T) {
	synctest.Test(t, testNoVoteWhileAnotherGroupRecovers) // a real pause could depose the leader, which aborts a change
}

func testNoVoteWhileAnotherGroupRecovers(t *testing.T) {
	c := newCluster(t, 3, false, func(cfg *Config) {
		cfg.Members, cfg.Join = maps.Clone(cfg.Members), cfg.Node == 4
		cfg.Members[cfg.Node] = fmt.Sprint("node-", cfg.Node)
	})
	c.propose("a")
	_, err := c.Open(4, true, nil)
	c.must(err)
	c.must(c.change(paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}, ReadReplica: true}))
	n := c.Nodes[4]
	n.Group(1).loop.VotesLost("the test says so")
	eventually(t, "the read replica recovers", func() bool {
		s := n.Group(1).Status()
		return s.Incarnation != 0 && s.Suspect == ""
	})
	n.admission.Loaded(admission.VotesLost) // as if another group were recovering
	promises := func() bool {               // to a node that has sent no heartbeat, as is the case after a restart
		m := wire.Message{Kind: wire.KindPrepare, Group: 1, From: 1, Ballot: wire.NewBallot(999, 1), Slot: 1}
		n.receive(1, m.Encode(n.c.Cluster))
		time.Sleep(2 * n.c.Tick)
		return n.Group(1).Status().Promised == m.Ballot
	}
	if promises() {
		t.Fatal("the first Prepare was answered, although it may have come from a leader")
	}
	if err := c.change(paxos.Change{Promote: 4}); !errors.Is(err, ErrMembers) {
		t.Fatalf("promotion during the recovery: %v, want a refusal", err)
	}
	if !promises() {
		t.Fatal("a candidate's repeated Prepare was not answered")
	}
	time.Sleep(10 * time.Second) // for the election that the promise causes
	n.admission.Loaded(admission.Intact)
	c.must(c.change(paxos.Change{Promote: 4}))
}
