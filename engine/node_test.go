package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TestGroupsAreLedByAllNodes checks that leadership is balanced evenly across the nodes, at startup and after a node
// restarts.
func TestGroupsAreLedByAllNodes(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testGroupsAreLedByAllNodes)
}

func testGroupsAreLedByAllNodes(t *testing.T) {
	const groups = 12
	c := newCluster(t, 3, false, func(c *Config) { c.Groups, c.ElectionTicks = groups, 10 })
	lead := func() map[wire.NodeID]int {
		n := map[wire.NodeID]int{}
		for id, node := range c.Nodes {
			for _, g := range node.groups {
				if g.statusNow(nil, "").Role == "leader" {
					n[id]++
				}
			}
		}
		return n
	}
	even := func() bool { n := lead(); return n[1] == groups/3 && n[2] == groups/3 && n[3] == groups/3 }
	testcluster.Eventually(t, "each leads a third", even)
	c.Stop(2)
	testcluster.Eventually(t, "the others lead all", func() bool { n := lead(); return n[1]+n[3] == groups })
	c.Start(2)
	testcluster.Eventually(t, "each leads a third again", even)
}

// Callers that give up must not delay the others, which would then time out too.
func TestCancelledDoDelaysNoOtherCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip = 20 * time.Millisecond
		c := newCluster(t, 3, false, nil)
		c.Propose("a")
		leader := c.Leader()
		c.Net.SetFault(transport.Fault{DelayMin: trip / 2, DelayMax: trip / 2})
		for i, n := range []*Node{leader, c.Followers(leader)[0]} {
			g, latency := n.Group(1), time.Duration(i+1)*trip
			_, err := g.Do(t.Context(), []byte("a"))
			c.Must(err)
			var calls sync.WaitGroup
			for call := range 30 {
				calls.Go(func() {
					limit, want := latency*3/2, error(nil)
					if call%10 == 5 {
						limit, want = latency/4, context.DeadlineExceeded
					}
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					if _, err := g.Do(ctx, []byte("a")); !errors.Is(err, want) {
						t.Errorf("call %d on node %d: %v", call, n.c.Node, err)
					}
				})
				time.Sleep(latency / 10)
			}
			calls.Wait()
		}
	})
}

// TestCloseWhileClientsAsk checks that shutdown is safe while clients keep requesting operations that start background
// goroutines.
func TestCloseWhileClientsAsk(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testCloseWhileClientsAsk)
}

func testCloseWhileClientsAsk(t *testing.T) {
	for range 20 {
		c := newCluster(t, 1, false, nil)
		c.Propose("a")
		g := c.Leader().Group(1)
		var clients sync.WaitGroup
		for range 2 {
			clients.Go(func() {
				for closed := false; !closed; {
					answered := make(chan struct{})
					if closed = !(serverHost{g.node}).Go(func() { close(answered) }); !closed {
						<-answered
					}
				}
			})
		}
		c.Close()
		clients.Wait()
	}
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

// TestWelcomeShowsAnyRecovery checks that group 1's Welcome says "recovering" until group 2 has recovered too. A damaged peer
// asks only group 1 before it gives up its log.
func TestWelcomeShowsAnyRecovery(t *testing.T) {
	n := closedNode(t)
	for _, state := range []admission.State{admission.TornTail, admission.VotesLost} {
		n.admission.Loaded(state)
		for g := wire.GroupID(1); g <= 2; g++ {
			n.admission.Recovered(g, 0)
			if text := string(serverHost{n}.Welcome(1)); strings.Contains(text, `"recovering":true`) != (g == 1) {
				t.Errorf("state %d, %d groups have recovered: %s", state, g, text)
			}
		}
	}
}

// TestPeerAddrs checks that nodes dial each other at Config.PeerAddrs but redirect clients to Config.Members.
func TestPeerAddrs(t *testing.T) {
	// These addresses are in a range reserved for documentation. The test never dials them.
	public := func(id wire.NodeID) string { return fmt.Sprintf("192.0.2.%d:1", id) }
	c := newCluster(t, 3, true, func(cfg *Config) {
		cfg.PeerAddrs, cfg.Members = cfg.Members, map[wire.NodeID]string{}
		for id := range cfg.PeerAddrs {
			cfg.Members[id] = public(id)
		}
	})
	c.Propose("one")
	leader := c.Leader()
	f := c.Followers(leader)[0].Group(1)
	testcluster.Eventually(t, "the follower knows the leader", func() bool { return f.Status().Leader == leader.c.Node })
	var nl *NotLeaderError
	if _, err := f.Propose(context.Background(), []byte("two")); !errors.As(err, &nl) ||
		nl.Addr != public(leader.c.Node) {
		t.Errorf("%v, want the address for clients", err)
	}
	for _, wrong := range []map[wire.NodeID]string{{9: "192.0.2.9:1"}, {1: "nowhere"}} {
		cfg := leader.c
		cfg.Mode = paxos.ModeBasic // with fixed membership, PeerAddrs may not name unknown nodes
		cfg.PeerAddrs, cfg.Transport, cfg.Listener = wrong, nil, nil
		if err := cfg.validate(); err == nil || !strings.Contains(err.Error(), "peer address") {
			t.Errorf("%v: %v", wrong, err)
		}
	}
}

// TestCloseAnswersAllRequests checks that Close completes every pending request exactly once, and leaks neither buffers
// nor goroutines.
func TestCloseAnswersAllRequests(t *testing.T) { synctest.Test(t, testCloseAnswersAllRequests) }

func testCloseAnswersAllRequests(t *testing.T) {
	running := goleak.IgnoreCurrent()
	gate := make(chan struct{})
	c := newCluster(t, 1, false, func(c *Config) {
		c.NewStateMachine = func(wire.GroupID) StateMachine {
			return &fake.Tally{Counts: map[string]uint64{}, Gate: func() { <-gate }}
		}
	})
	n := c.Nodes[1]
	g := n.Group(1)
	testcluster.Eventually(t, "a leader", func() bool { return g.loop.Leader() == 1 })
	const blocks = 200
	var answers [blocks]atomic.Int32
	for i := range blocks {
		if err := g.ProposeBlock(fake.EncodeBlock(0, 0, 0, "x"),
			CompletionFunc(func(*Result) { answers[i].Add(1) })); err != nil {
			t.Fatal(err)
		}
		if err := g.GoQuery([]byte("x"), wire.QueryLinearizable, new(request.Calls).New()); err != nil {
			t.Fatal(err)
		}
	}
	n.stop(nil)
	close(gate)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	for i := range answers {
		if a := answers[i].Load(); a != 1 {
			t.Errorf("block %d was answered %d times", i, a)
		}
	}
	if err := g.ProposeBlock(fake.EncodeBlock(0, 0, 0, "x"), nil); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	if _, err := g.Query(context.Background(), []byte("x")); !errors.Is(err, ErrClosed) {
		t.Errorf("query after Close: %v", err)
	}
	if s := g.Status(); s.Node != 1 {
		t.Errorf("%+v", s)
	}
	goleak.VerifyNone(t, running)
	if n := wire.Outstanding(); n != 0 {
		t.Errorf("%d buffers not released", n)
	}
}
