package requests

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// counters is a cluster on the in-process transport whose state machine counts its commands.
type counters struct {
	*testcluster.Cluster[*engine.Node]
	counts [4]aligned.Uint64 // by node
}

func newCounters(t *testing.T, configure func(*engine.Config)) *counters {
	c := &counters{}
	c.Cluster = testcluster.New(t, 3, false, func(s testcluster.NodeConfig) (*engine.Node, error) {
		count := &c.counts[s.Node]
		config := engine.Config{
			Node: s.Node, Cluster: 5, Members: s.Members, Dir: s.Dir, Bootstrap: s.Bootstrap, Transport: s.Transport,
			Tick: 2 * time.Millisecond, SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
			NewStateMachine: func(wire.GroupID) engine.StateMachine { return counter{count} },
		}
		if configure != nil {
			configure(&config)
		}
		return engine.Open(config)
	})
	return c
}

type counter struct{ n *aligned.Uint64 }

func (c counter) Apply(_ wire.Slot, b wire.Batch, out *engine.Replies) {
	for range b.Commands() {
		out.Append(binary.BigEndian.AppendUint64(nil, c.n.Add(1)))
	}
}

func (c counter) Query(dst, _ []byte) ([]byte, error) {
	return binary.BigEndian.AppendUint64(dst, c.n.Load()), nil
}

func (counter) Snapshot() (engine.Snapshot, error) { return nil, errors.ErrUnsupported }
func (counter) Restore(io.Reader) error            { return errors.ErrUnsupported }

// roles waits for a leader that a follower knows of, and returns both.
func (c *counters) roles() (leader, follower wire.NodeID) {
	testcluster.Eventually(c.T, "a node leads", func() bool {
		for id, n := range c.Nodes {
			if leader, follower = id, id%3+1; n.Group(1).Barrier(context.Background()) == nil {
				return c.Nodes[follower].Group(1).Status().Leader == leader
			}
		}
		return false
	})
	return leader, follower
}

// TestDoAndReadOnEveryNode increments a counter at all nodes while frames are duplicated and reordered and leaders are
// cut off. A command that ran twice or never would leave a gap or a repeat among the results. A read that began after
// an increment had returned must see it, on whichever node.
func TestDoAndReadOnEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testDoAndReadOnEveryNode)
}

func testDoAndReadOnEveryNode(t *testing.T) {
	c := newCounters(t, nil)
	c.Net.SetFault(transport.Fault{Duplicate: 0.1, Reorder: 0.1, ReorderBy: time.Millisecond})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var (
		all     sync.WaitGroup
		stop    atomic.Bool
		results sync.Map
		done    aligned.Uint64
	)
	for i := range wire.NodeID(9) {
		writer, at := c.Nodes[i%3+1].Group(1), i/3+1
		reader := c.Nodes[at].Group(1)
		all.Go(func() {
			for !stop.Load() {
				p, err := writer.Do(ctx, nil)
				if err != nil {
					t.Errorf("Do: %v", err)
					return
				}
				n := binary.BigEndian.Uint64(p)
				if _, twice := results.LoadOrStore(n, true); twice {
					t.Errorf("two commands returned %d", n)
				}
				done.Add(1)
				if n%2 == 0 {
					p, err = reader.Read(ctx, nil)
				} else if err = reader.ReadBarrier(ctx); err == nil {
					p = binary.BigEndian.AppendUint64(nil, c.counts[at].Load())
				}
				if err != nil || binary.BigEndian.Uint64(p) < n {
					t.Errorf("read on node %d after increment %d: %x, %v", at, n, p, err)
				}
			}
		})
	}
	for range 3 {
		goal := done.Load() + 30
		testcluster.Eventually(t, "commands complete", func() bool { return done.Load() >= goal })
		leader, follower := c.roles()
		c.Net.Isolate(leader, true)
		if err := c.Nodes[follower].Group(1).ReadBarrier(ctx); err != nil {
			t.Errorf("barrier during an election: %v", err)
		}
		c.Net.Isolate(leader, false)
	}
	stop.Store(true)
	all.Wait()
	for id, n := range c.Nodes {
		if err := n.Group(1).ReadBarrier(ctx); err != nil || c.counts[id].Load() != done.Load() {
			t.Errorf("node %d has executed %d commands, want %d: %v", id, c.counts[id].Load(), done.Load(), err)
		}
	}
}

// TestDoResendsAfterALostReply drops the leader's reply. The follower must send the command again and get the result of
// its only execution.
func TestDoResendsAfterALostReply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testDoResendsAfterALostReply)
}

func testDoResendsAfterALostReply(t *testing.T) {
	c := newCounters(t, func(c *engine.Config) { c.Tick = 0 })
	leader, follower := c.roles()
	g := c.Nodes[follower].Group(1)
	if _, err := g.Do(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	var dropped atomic.Bool
	c.Net.Filter(func(from, _ wire.NodeID, f *wire.Buffer) bool {
		h, _ := wire.ParseHeader(f.Bytes())
		return from != leader || h.Kind != wire.KindForward || dropped.Swap(true)
	})
	for want := uint64(2); want <= 3; want++ {
		if p, err := g.Do(t.Context(), nil); err != nil || binary.BigEndian.Uint64(p) != want {
			t.Fatalf("got %x, %v, want %d", p, err, want)
		}
	}
}

// TestDoAfterItsSessionWasEvicted checks that a node that has been idle opens a new session instead of failing.
func TestDoAfterItsSessionWasEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testDoAfterItsSessionWasEvicted)
}

func testDoAfterItsSessionWasEvicted(t *testing.T) {
	c := newCounters(t, nil)
	leader, follower := c.roles()
	if _, err := c.Nodes[follower].Group(1).Do(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	var open sync.WaitGroup
	testcluster.Eventually(t, "other sessions fill the table", func() bool {
		for range 1024 {
			open.Add(1)
			if c.Nodes[leader].Group(1).ProposeBlock(wire.GetCopy(wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0)),
				engine.CompletionFunc(func(*engine.Result) { open.Done() })) != nil {
				open.Done()
			}
		}
		open.Wait()
		leader, _ = c.roles()
		return c.Nodes[leader].Group(1).Status().Sessions == wire.SessionsMax
	})
	if p, err := c.Nodes[follower].Group(1).Do(t.Context(), nil); err != nil || binary.BigEndian.Uint64(p) != 2 {
		t.Fatalf("got %x, %v, want 2", p, err)
	}
}

// TestDoSaysWhatHappened checks that only a command that has left the node ends with ErrUnknown, and that the released
// methods still refuse to work on a follower.
func TestDoSaysWhatHappened(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testDoSaysWhatHappened)
}

func testDoSaysWhatHappened(t *testing.T) {
	c := newCounters(t, func(c *engine.Config) { c.Tick = 0 })
	_, follower := c.roles()
	g := c.Nodes[follower].Group(1)
	_, proposed := g.Propose(t.Context(), nil)
	_, queried := g.Query(t.Context(), nil)
	for _, err := range []error{proposed, queried, g.Barrier(t.Context())} {
		if !errors.Is(err, engine.ErrNotLeader) {
			t.Errorf("a leader's method on a follower: %v", err)
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := g.Do(ended, nil); err != context.Canceled {
		t.Errorf("with an ended context: %v", err)
	}
	if p, err := g.Do(t.Context(), nil); err != nil || binary.BigEndian.Uint64(p) != 1 {
		t.Fatalf("got %x, %v, want 1", p, err)
	}

	sent, cancel := context.WithCancel(t.Context())
	c.Net.Filter(func(_, _ wire.NodeID, f *wire.Buffer) bool {
		h, _ := wire.ParseHeader(f.Bytes())
		if h.Kind == wire.KindForward {
			cancel()
		}
		return h.Kind != wire.KindForward
	})
	if _, err := g.Do(sent, nil); !errors.Is(err, engine.ErrUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("in flight: %v", err)
	}

	c.Net.Isolate(follower, true)
	testcluster.Eventually(t, "the follower has no leader", func() bool { return g.Status().Leader == 0 })
	brief, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := g.Do(brief, nil); errors.Is(err, engine.ErrUnknown) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without a leader: %v", err)
	}
	c.Stop(follower)
	_, err := g.Do(t.Context(), nil)
	for _, err := range []error{err, g.ReadBarrier(t.Context())} {
		if !errors.Is(err, engine.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	}
}
