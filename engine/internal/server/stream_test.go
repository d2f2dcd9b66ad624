package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// crowdedNode is a node whose memory for replies is full until room is set.
type crowdedNode struct {
	testNode
	room atomic.Bool
}

func (n *crowdedNode) HasRoom(int) bool          { return n.room.Load() }
func (n *crowdedNode) Go(fn func()) bool         { go fn(); return true }
func (n *crowdedNode) Stopping() <-chan struct{} { return nil }

// A subscriber that waits for memory must hold no slots, must not be able to add requests, and must get its slots afterwards.
func TestWaitingSubscriberHoldsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &crowdedNode{}
		p := New(Config{Cluster: 7, Node: 1, Groups: 1}, n).Open(n)
		answers := make(chan any, 2)
		ask := func() { p.deliver(n.Group(1), "from=5&after=1", func(_ wire.Status, v any) { answers <- v }) }
		feed := func() {
			f := p.feed.Load()
			f.Held = []paxos.Chosen{chosenSlot(f.Next, 3, 100<<10)}
			f.End()
			synctest.Wait()
		}
		before := wire.Outstanding()
		ask()
		feed()
		if held := wire.Outstanding() - before; held != 0 || len(answers) != 0 {
			t.Errorf("%d buffers are held, and %d answers were sent", held, len(answers))
		}
		ask()
		if _, refused := (<-answers).(api.NotHeld); !refused {
			t.Error("a second request was served")
		}
		n.room.Store(true)
		time.Sleep(time.Second)
		feed()
		if d := (<-answers).(api.Delivered); d.Next != 6 || len(d.Slots[0].Messages) != 2 {
			t.Errorf("%d messages, up to slot %d", len(d.Slots[0].Messages), d.Next)
		}
	})
}
