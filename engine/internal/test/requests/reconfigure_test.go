package requests

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// eachMachine runs a test in virtual time, with a state machine in memory and with one on disk.
func eachMachine(t *testing.T, test func(*testing.T, func(wire.GroupID) engine.StateMachine)) {
	for name, machine := range map[string]func(wire.GroupID) engine.StateMachine{
		"memory": func(wire.GroupID) engine.StateMachine { return kv.New() },
		"disk":   func(wire.GroupID) engine.StateMachine { return diskkv.New() },
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, machine) }) })
	}
}

// growing is a cluster of the nodes 1 to 3, which others can join.
type growing struct{ *counters }

func newGrowing(t *testing.T, machine func(wire.GroupID) engine.StateMachine) growing {
	return growing{&counters{Cluster: testcluster.New(t, 3, false, func(s testcluster.NodeConfig) (*engine.Node, error) {
		members := maps.Clone(s.Members)
		members[s.Node] = fmt.Sprint("node-", s.Node)
		return engine.Open(engine.Config{
			Node: s.Node, Cluster: 5, Members: members, Dir: s.Dir, Bootstrap: s.Bootstrap, Join: s.Node > 3,
			Transport: s.Transport, SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: machine,
		})
	})}}
}

func nothing(wire.GroupID) engine.StateMachine {
	return engine.Simple{Do: func([]byte) []byte { return nil }, Save: func(io.Writer) error { return nil },
		Load: func(io.Reader) error { return nil }}
}

// join starts a new node.
func (c growing) join(id wire.NodeID) {
	if _, err := c.Open(id, true, nil); err != nil {
		c.T.Fatal(err)
	}
}

// ensure calls EnsureMembers on node at, and returns the voters and the read replicas, such as "[1 2 3] [4]".
func (c growing) ensure(at wire.NodeID, limit time.Duration, ch paxos.Change) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	m, err := c.Nodes[at].Group(1).EnsureMembers(ctx, ch)
	return fmt.Sprint(slices.Sorted(maps.Keys(m.Members)), slices.Sorted(maps.Keys(m.ReadReplicas))), err
}

// starve keeps a joining node from catching up until the returned flag is cleared. It still answers the leader.
func (c growing) starve(id wire.NodeID) *atomic.Bool {
	on := new(atomic.Bool)
	on.Store(true)
	c.Net.Filter(func(from, _ wire.NodeID, f *wire.Buffer) bool {
		h, _ := wire.ParseHeader(f.Bytes())
		return !on.Load() || from != id || h.Kind == wire.KindHeartbeatAck
	})
	return on
}

var addFour = paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}}

// TestEnsureMembersOnEveryNode makes each kind of change at a follower, and repeats it on every node. A repeat that
// failed or a redirect to the leader would leave the caller to work out the state.
func TestEnsureMembersOnEveryNode(t *testing.T) { eachMachine(t, testEnsureMembersOnEveryNode) }

func testEnsureMembersOnEveryNode(t *testing.T, machine func(wire.GroupID) engine.StateMachine) {
	c := newGrowing(t, machine)
	leader, follower := c.roles()
	c.join(4)
	third := 6 - leader - follower
	for _, step := range []struct {
		at   wire.NodeID
		ch   paxos.Change
		want string
	}{
		{follower, paxos.Change{Add: addFour.Add, ReadReplica: true}, "[1 2 3] [4]"},
		{4, paxos.Change{Promote: 4}, "[1 2 3 4] []"},
		{follower, paxos.Change{Move: addFour.Add}, "[1 2 3 4] []"},
		{follower, paxos.Change{Remove: follower}, fmt.Sprintf("[%d %d 4] []", min(leader, third), max(leader, third))},
		{third, paxos.Change{Remove: leader}, fmt.Sprintf("[%d 4] []", third)},
	} {
		for _, at := range slices.Concat([]wire.NodeID{step.at}, slices.Sorted(maps.Keys(c.Nodes))) {
			if got, err := c.ensure(at, time.Minute, step.ch); got != step.want || err != nil {
				t.Fatalf("%+v on node %d: got %s, want %s: %v", step.ch, at, got, step.want, err)
			}
		}
		if id := step.ch.Remove; id != 0 {
			time.Sleep(time.Second) // a removed leader steps down after its reply
			if _, err := c.ensure(id, time.Minute, addFour); !errors.Is(err, engine.ErrRemoved) {
				t.Errorf("on the removed node %d: %v", id, err)
			}
			c.Stop(id)
		}
	}
}

// TestEnsureMembersSurvivesTheLeader takes the leader away while a new node catches up. The call must go on with the
// next leader.
func TestEnsureMembersSurvivesTheLeader(t *testing.T) {
	for name, fault := range map[string]func(c growing, leader wire.NodeID){
		"restart": func(c growing, leader wire.NodeID) { c.Stop(leader); c.Start(leader) },
		"own node deposed": func(c growing, leader wire.NodeID) {
			c.Net.Filter(func(from, to wire.NodeID, _ *wire.Buffer) bool { return from != leader && to != leader })
			time.Sleep(5 * time.Second)
			c.Net.Filter(nil)
		},
		"silence": func(c growing, leader wire.NodeID) {
			c.Net.Filter(func(from, to wire.NodeID, _ *wire.Buffer) bool { return from != leader && to != leader })
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachMachine(t, func(t *testing.T, machine func(wire.GroupID) engine.StateMachine) {
				c := newGrowing(t, machine)
				leader, caller := c.roles()
				if name == "own node deposed" {
					caller = leader
				}
				c.join(4)
				starved, g, done := c.starve(4), c.Nodes[caller].Group(1), make(chan error, 1)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				go func() { _, err := g.EnsureMembers(ctx, addFour); done <- err }()
				if time.Sleep(time.Second); len(done) > 0 {
					t.Fatalf("the call ended before the node had caught up: %v", <-done)
				}
				fault(c, leader)
				starved.Store(false)
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				testcluster.Eventually(t, "node 4 votes", func() bool { return len(g.Members()[0].Members) == 4 })
			})
		})
	}
}

// TestEnsureMembersSurvivesLostFrames drops each of the frames between the follower and the leader in turn.
func TestEnsureMembersSurvivesLostFrames(t *testing.T) {
	t.Parallel()
	for lost := range int32(4) { // the request for the listing, the listing, the request for the change, and its reply
		synctest.Test(t, func(t *testing.T) {
			c := newGrowing(t, nothing)
			_, follower := c.roles()
			var seen atomic.Int32
			c.Net.Filter(func(_, _ wire.NodeID, f *wire.Buffer) bool {
				h, _ := wire.ParseHeader(f.Bytes())
				return h.Kind != wire.KindForward || seen.Add(1) != lost+1
			})
			c.join(4)
			if got, err := c.ensure(follower, time.Minute, addFour); got != "[1 2 3 4] []" || err != nil {
				t.Errorf("without frame %d: %s, %v", lost, got, err)
			}
		})
	}
}

// TestEnsureMembersErrors checks that an error says "nothing has changed" only if that is true, and says it when it is.
func TestEnsureMembersErrors(t *testing.T) { synctest.Test(t, testEnsureMembersErrors) }

func testEnsureMembersErrors(t *testing.T) {
	c := newGrowing(t, nothing)
	leader, follower := c.roles()
	for says, ch := range map[string]paxos.Change{
		"exactly one":            {Remove: 1, Promote: 2},
		"must add":               {},
		"no spaces":              {Add: wire.Member{Node: 4, Addr: "a replica"}},
		"member already":         {Add: wire.Member{Node: 2, Addr: "elsewhere"}},
		"not a read replica":     {Promote: 9},
		"node 4 does not answer": addFour,
	} {
		_, err := c.ensure(follower, time.Minute, ch)
		if !errors.Is(err, engine.ErrMembers) || engine.MayBeDone(err) || !strings.Contains(err.Error(), says) {
			t.Errorf("%+v: got %v, want %q", ch, err, says)
		}
	}
	c.join(4)
	starved := c.starve(4)
	for _, at := range []wire.NodeID{follower, follower, leader} { // the repeats only find the leader busy
		if _, err := c.ensure(at, time.Second, addFour); !errors.Is(err, engine.ErrUnknown) ||
			!errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a slow join, on node %d: %v", at, err)
		}
	}
	_, err := c.ensure(follower, time.Second, paxos.Change{Remove: 3})
	if engine.MayBeDone(err) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "add 4=") {
		t.Errorf("behind another change: %v", err)
	}
	starved.Store(false)
	if got, err := c.ensure(follower, time.Minute, addFour); got != "[1 2 3 4] []" || err != nil {
		t.Errorf("%s, %v", got, err)
	}
	g := c.Nodes[follower].Group(1)
	c.Stop(follower)
	if _, err := g.EnsureMembers(t.Context(), addFour); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// TestChangeMembersKeepsItsError checks the released answer of a leader that steps down before it has proposed a
// change.
func TestChangeMembersKeepsItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newGrowing(t, nothing)
		leader, _ := c.roles()
		time.AfterFunc(time.Second, func() {
			c.Net.Filter(func(_, _ wire.NodeID, _ *wire.Buffer) bool { return false })
		})
		_, err := c.Nodes[leader].Group(1).AddVoter(t.Context(), 4, "node-4")
		if _, ok := err.(*engine.MembersError); !ok {
			t.Errorf("got %T: %v", err, err)
		}
	})
}

// TestJoinShowsSnapshotProgress holds back the end of a snapshot. The new node has applied nothing yet, so only the
// bytes in its status can show that it advances.
func TestJoinShowsSnapshotProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := growing{newCounters(t, func(c *engine.Config) {
			c.SnapshotBytes, c.RetainBytes = 1<<20, 1
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return kv.New() }
		})}
		leader, _ := c.roles()
		for i := range 40 {
			value := make([]byte, 100<<10)
			rand.Read(value)
			put := kv.AppendPut(nil, []byte{byte(i)}, value)
			if _, err := c.Nodes[leader].Group(1).Do(t.Context(), put); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		c.Net.Filter(func(_, _ wire.NodeID, f *wire.Buffer) bool {
			var m wire.Message
			h, _ := wire.ParseHeader(f.Bytes())
			return h.Kind != wire.KindSnapChunk || wire.DecodeMessage(f, &m) != nil || m.Offset == 0
		})
		n, err := engine.Open(engine.Config{Node: 4, Cluster: 5, Dir: t.TempDir(), Bootstrap: true, Join: true,
			Members: map[wire.NodeID]string{leader: c.Members[leader], 4: "node-4"}, Transport: c.Net.Node(4),
			SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return kv.New() }})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		c.ensure(leader, time.Second, addFour)
		if s := n.Group(1).Status(); s.SnapshotReceived == 0 || s.SnapshotReceived >= s.SnapshotExpected {
			t.Errorf("%d of %d bytes during the transfer", s.SnapshotReceived, s.SnapshotExpected)
		}
		c.Net.Filter(nil)
		if _, err := c.ensure(leader, time.Minute, addFour); err != nil || n.Group(1).Status().SnapshotExpected != 0 {
			t.Errorf("afterwards: %+v, %v", n.Group(1).Status(), err)
		}
	})
}
