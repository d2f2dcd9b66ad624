package requests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// broadcast records the messages that one node delivered.
type broadcast struct {
	mu       sync.Mutex
	messages []string
	slots    []wire.Slot
	err      error
	stop     context.CancelFunc
	ended    chan struct{}
}

// follow subscribes to g, starting after the last slot that b has recorded.
func (b *broadcast) follow(g *engine.Group) {
	ctx, cancel := context.WithCancel(context.Background())
	b.stop, b.ended = cancel, make(chan struct{})
	from := wire.Slot(1)
	if n := len(b.slots); n > 0 {
		from = b.slots[n-1] + 1
	}
	go func() {
		defer close(b.ended)
		for d, err := range g.Subscribe(ctx, from) {
			b.mu.Lock()
			if err != nil {
				b.err = err
			} else {
				b.slots = append(b.slots, d.Slot)
				for m := range d.Messages() {
					b.messages = append(b.messages, fmt.Sprintf("%d/%d:%s", m.Session, m.Seq, m.Command))
				}
			}
			b.mu.Unlock()
		}
	}()
}

func (b *broadcast) len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.messages)
}

// TestSubscribeIsAtomicBroadcast checks that all nodes deliver every message once and in the same order, despite client
// retries, leader changes and resumed subscriptions.
func TestSubscribeIsAtomicBroadcast(t *testing.T) {
	rig.WithBothStores(t, testSubscribeIsAtomicBroadcast)
}

func testSubscribeIsAtomicBroadcast(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, store)
	nodes := map[wire.NodeID]*broadcast{}
	for id, n := range c.Nodes {
		nodes[id] = &broadcast{}
		nodes[id].follow(n.Group(1))
	}
	id := c.OpenSession()
	const blocks = 40
	for i := range blocks {
		first := wire.Seq(1 + 2*i)
		c.Retry(id, first, first, fmt.Sprint("a", i), fmt.Sprint("b", i))
		if i%3 == 0 {
			c.Retry(id, first, first, fmt.Sprint("a", i), fmt.Sprint("b", i)) // puts a duplicate in the log
		}
		if i%10 == 5 {
			leader := rig.ID(c.Leader())
			b := nodes[leader]
			c.Stop(leader)
			<-b.ended
			if !errors.Is(b.err, engine.ErrClosed) {
				t.Fatalf("the subscription of a closed node ended with %v", b.err)
			}
			c.Leader()
			c.Retry(id, first, first, fmt.Sprint("a", i), fmt.Sprint("b", i))
			b.follow(c.Start(leader).Group(1))
		}
	}
	var want []string
	for i := range blocks {
		want = append(want, fmt.Sprintf("%d/%d:a%d", id, 1+2*i, i), fmt.Sprintf("%d/%d:b%d", id, 2+2*i, i))
	}
	for node, b := range nodes {
		testcluster.Eventually(t, "everything is delivered", func() bool { return b.len() >= len(want) })
		b.stop()
		<-b.ended
		if !errors.Is(b.err, context.Canceled) {
			t.Errorf("node %d: %v", node, b.err)
		}
		if !slices.Equal(b.messages, want) {
			t.Errorf("node %d delivered %v, want %v", node, b.messages, want)
		}
		if !slices.IsSorted(b.slots) || len(slices.Compact(b.slots)) != len(b.slots) {
			t.Errorf("node %d: slots %v", node, b.slots)
		}
	}
}

// writeUntilTrimmed writes until the log is trimmed past the given slot.
func writeUntilTrimmed(t *testing.T, g *engine.Group, past wire.Slot) {
	testcluster.Eventually(t, "the log is trimmed", func() bool {
		if _, err := g.Propose(t.Context(), make([]byte, 8<<10)); err != nil {
			t.Fatal(err)
		}
		return g.Status().Trimmed > past
	})
}

// TestSubscribeToTrimmedSlots checks that a subscriber that falls behind the log gets a *TrimmedError instead of
// hanging or skipping slots, and can resume at the oldest slot.
func TestSubscribeToTrimmedSlots(t *testing.T) { rig.WithBothStores(t, testSubscribeToTrimmedSlots) }

func testSubscribeToTrimmedSlots(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		store(c)
		c.SnapshotBytes, c.RetainBytes, c.SegmentBytes = 64<<10, 16<<10, 1<<20
		c.Fsync = wal.Policy{Mode: wal.Never}
	})
	g := c.Leader().Group(1)
	next, stop := context.WithCancel(context.Background())
	defer stop()
	var slow error
	c.Propose("first")
	for d, err := range g.Subscribe(next, 1) {
		if slow = err; err != nil {
			break
		}
		writeUntilTrimmed(t, g, d.Slot+128) // more than a subscriber is given at once
	}
	var trimmed *engine.TrimmedError
	if !errors.As(slow, &trimmed) || trimmed.Oldest <= trimmed.Asked {
		t.Fatalf("a subscriber that fell behind: %v", slow)
	}
	for from := trimmed.Oldest; ; from = trimmed.Oldest { // a snapshot in progress may trim more
		var d *engine.Delivery
		var err error
		for d, err = range g.Subscribe(next, from) {
			break
		}
		if !errors.As(err, &trimmed) {
			if err != nil || d.Slot != from {
				t.Errorf("from %d on: %+v, %v", from, d, err)
			}
			return
		}
	}
}

// TestSubscriberIsBusyWhileTheLogIsTrimmed checks that a duplicate is still filtered out if the log and the skip table
// are trimmed while the subscriber is processing an earlier slot.
func TestSubscriberIsBusyWhileTheLogIsTrimmed(t *testing.T) {
	synctest.Test(t, testSubscriberIsBusyWhileTheLogIsTrimmed)
}

func testSubscriberIsBusyWhileTheLogIsTrimmed(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.SnapshotBytes, c.RetainBytes, c.SegmentBytes = 64<<10, 16<<10, 1<<20
		c.Fsync = wal.Policy{Mode: wal.Never}
	})
	g := c.Leader().Group(1)
	id := c.OpenSession()
	c.Retry(id, 1, 1, "once")
	c.Retry(id, 1, 1, "once") // puts a duplicate in the log
	repeat := g.Status().Applied
	c.Retry(id, 2, 2, "last")
	synctest.Wait() // the reply comes before the slot counts as applied, and the first delivery must hold that slot
	var got []string
	for d, err := range g.Subscribe(context.Background(), 1) {
		if err != nil {
			t.Fatal(err)
		}
		for m := range d.Messages() {
			got = append(got, string(m.Command))
		}
		if d.Slot > repeat {
			break
		}
		writeUntilTrimmed(t, g, repeat+1)
	}
	if want := []string{"once", "last"}; !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
}

// TestSubscribersThatGiveUp checks that cancelled subscriptions leak no buffers. The cluster's cleanup does the leak
// check.
func TestSubscribersThatGiveUp(t *testing.T) { synctest.Test(t, testSubscribersThatGiveUp) }

func testSubscribersThatGiveUp(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.Fsync = wal.Policy{Mode: wal.Never} })
	g := c.Leader().Group(1)
	var wg sync.WaitGroup
	for i := range 50 {
		ctx, cancel := context.WithCancel(context.Background())
		wg.Go(func() {
			n := 0
			for _, err := range g.Subscribe(ctx, 1) {
				if err != nil {
					if !errors.Is(err, context.Canceled) {
						t.Error(err)
					}
					return
				}
				if n++; n > i {
					cancel()
				}
			}
		})
		c.Propose(fmt.Sprint("x", i))
	}
	for range 50 {
		c.Propose("y")
	}
	wg.Wait()
}
