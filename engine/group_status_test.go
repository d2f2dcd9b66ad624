package engine

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

func gated(tokens chan struct{}) func(*Config) {
	return func(c *Config) { c.NewStateMachine = fake.GatedTallies(tokens) }
}

// behind builds a backlog of count slots that are chosen but not applied, because the state machine is waiting to
// receive from tokens. It returns the leader's group.
func behind(t *testing.T, c *cluster, tokens chan struct{}, count int) *Group {
	tokens <- struct{}{}
	c.Propose("first")
	g := c.Leader().Group(1)
	testcluster.Eventually(t, "the leader proposes nothing of its own any more",
		func() bool { return g.node.admission.Registry() == nil || g.applier.UUIDConfirmed() })
	before := learned(g)
	for i := range count {
		if err := g.ProposeBlock(fake.EncodeBlock(0, 0, 0, fmt.Sprint(i)), CompletionFunc(func(*Result) {})); err != nil {
			t.Fatal(err)
		}
		testcluster.Eventually(t, "it is chosen", func() bool { return learned(g) == before+i+1 })
	}
	return g
}

// learned returns how many batches proposed by this node have been chosen, whether or not they are applied.
func learned(g *Group) int { return int(g.stages.Quorum.Read(false).Count) }

// TestStatusOfASlowStateMachine checks that Status returns while Apply is blocked. That
// is when an operator needs the status most.
func TestStatusOfASlowStateMachine(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testStatusOfASlowStateMachine)
}

func testStatusOfASlowStateMachine(t *testing.T) {
	tokens := make(chan struct{}, 100)
	c := newCluster(t, 1, false, gated(tokens))
	t.Cleanup(func() { close(tokens) })
	g := behind(t, c, tokens, 10)
	s := g.Status()
	if s.Busy != "StateMachine.Apply" || s.Role != "leader" || s.Applied >= s.Chosen {
		t.Errorf("in a call: %+v", s)
	}
}

// TestCloseLeavesAStuckStateMachine checks that a hung state machine does not prevent closing the node and restarting
// it on the same directory and address.
func TestCloseLeavesAStuckStateMachine(t *testing.T) {
	tokens := make(chan struct{}, 1)
	machine := fake.GatedTallies(tokens)
	c := newCluster(t, 1, true, func(c *Config) { c.NewStateMachine = machine })
	g := behind(t, c, tokens, 3)
	testcluster.Eventually(t, "the state machine is stuck", func() bool { return g.Status().Busy == "StateMachine.Apply" })
	before := learned(g)
	proposed, asked := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := g.Propose(context.Background(), []byte("x"))
		proposed <- err
	}()
	go func() {
		_, err := g.QueryStale(context.Background(), []byte("x"))
		asked <- err
	}()
	testcluster.Eventually(t, "the command is chosen", func() bool { return learned(g) == before+1 })
	n := c.Nodes[1]
	n.closeTimeout = 50 * time.Millisecond
	if err := n.Close(); !errors.Is(err, ErrAbandoned) {
		t.Fatalf("close: %v", err)
	}
	if err := <-proposed; !errors.Is(err, ErrUnknown) {
		t.Errorf("a command in flight: %v", err)
	}
	if err := <-asked; !errors.Is(err, ErrClosed) {
		t.Errorf("a query in flight: %v", err)
	}
	if s := g.Status(); s.Role != "closed" || s.Leader != 0 || g.Metrics().Leads {
		t.Errorf("a closed node: %+v", s)
	}
	delete(c.Nodes, 1)
	machine = fake.NewTally
	c.Start(1)
	if got := c.Propose("0"); got != "0:2" {
		t.Errorf("after the next start: %q", got)
	}
	close(tokens)
	<-g.applier.Done()
}

// TestCloseDropsWhatIsFarBehind checks that Close does not wait for a slow state machine to work through its backlog.
func TestCloseDropsWhatIsFarBehind(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testCloseDropsWhatIsFarBehind)
}

func testCloseDropsWhatIsFarBehind(t *testing.T) {
	tokens := make(chan struct{}, 1)
	c := newCluster(t, 1, false, gated(tokens))
	g := behind(t, c, tokens, 100)
	n := c.Nodes[1]
	n.closeTimeout = time.Minute
	closed := make(chan error)
	go func() { closed <- n.Close() }()
	<-n.stopping
	g.applier.DropQueued() // Close would call this itself after a fifth of closeTimeout
	tokens <- struct{}{}
	if err := <-closed; err != nil {
		t.Error(err)
	}
	if at := g.applier.Applied(); at > 10 {
		t.Errorf("%d slots were executed", at)
	}
	close(tokens)
	delete(c.Nodes, 1)
	c.Start(1)
	testcluster.Eventually(t, "the next start executes them", func() bool {
		return c.Nodes[1].Group(1).Status().Commands == 101
	})
}

// blockingDone is a callback that breaks its contract by blocking.
type blockingDone struct {
	entered chan error
	release chan struct{}
}

func (d blockingDone) CommandDone(r *CommandResult) {
	d.entered <- r.Err
	<-d.release
}

// TestCloseLeavesAStuckCallback deposes a leader with a heartbeat, so that a connection's reader runs the loop and
// fails a pending read. If that callback hangs, Close must not wait for the reader for ever.
func TestCloseLeavesAStuckCallback(t *testing.T) {
	c := newCluster(t, 3, true, func(c *Config) { c.ElectionTicks = 250 })
	c.Propose("a")
	n := c.Leader()
	peer, stuck := c.Followers(n)[0], blockingDone{make(chan error), make(chan struct{})}
	ballot := wire.NewBallot(n.Group(1).loop.Epoch().Counter()+1, peer.c.Node)
	barrier := func(n *Node) {
		if err := n.Group(1).GoBarrier(stuck); err != nil {
			t.Fatal(err)
		}
	}
	for _, f := range c.Followers(n) { // its loop refuses the barrier and hangs, so it confirms no more reads
		barrier(f)
		<-stuck.entered
	}
	barrier(n)
	testcluster.Eventually(t, "the read has a round", func() bool { return n.Group(1).loop.Waiting() == 0 })
	m := wire.Message{Kind: wire.KindHeartbeat, Group: 1, From: peer.c.Node, Ballot: ballot}
	peer.net.Send(n.c.Node, m.Encode(n.c.Cluster))
	if err := <-stuck.entered; !errors.Is(err, ErrNotLeader) {
		t.Errorf("the pending read: %v", err)
	}
	n.closeTimeout = 50 * time.Millisecond
	if err := n.Close(); !errors.Is(err, ErrAbandoned) {
		t.Errorf("close: %v", err)
	}
	delete(c.Nodes, n.c.Node)
	close(stuck.release)
	<-n.loopsDone
	<-n.Group(1).applier.Done()
}
