package engine

import (
	"context"
	"fmt"
	"iter"
	"sync/atomic"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Subscriptions provide atomic broadcast (Hadzilacos and Toueg, 1994). Every node, leader or not, delivers the log's
// messages in the same order, starting from any slot that it still has.

// Delivery holds the messages of one slot. It is valid only during the current iteration of the loop over Subscribe.
type Delivery struct {
	Slot   wire.Slot
	Ballot wire.Ballot // the ballot at which this node learned the slot; may differ between nodes

	batch   wire.Batch
	skipped []uint32 // indexes of the blocks that were not executed, ascending
}

// Message is one command in the log. Command points into the Delivery and must be copied to be kept.
type Message struct {
	Session wire.SessionID // 0 if the command was proposed without a session
	Seq     wire.Seq       // sequence number within the session
	Command []byte
}

// Messages returns the slot's executed commands in order. A command that a client retried within a session is delivered
// only once, even if it is in the log twice.
func (d *Delivery) Messages() iter.Seq[Message] {
	return func(yield func(Message) bool) {
		skipped := d.skipped
		for blocks, i := d.batch.Blocks(), uint32(0); ; i++ {
			blk, ok := blocks.Next()
			if !ok {
				return
			}
			if len(skipped) > 0 && skipped[0] == i {
				skipped = skipped[1:]
				continue
			}
			seq := blk.First()
			for cmds := blk.Commands(); ; seq++ {
				cmd, ok := cmds.Next()
				if !ok {
					break
				}
				if !yield(Message{blk.Session(), seq, cmd}) {
					return
				}
			}
		}
	}
}

// TrimmedError ends a subscription when the next slot has been trimmed from this node's log after a snapshot.
type TrimmedError struct {
	Asked  wire.Slot
	Oldest wire.Slot // the oldest slot that the node still has
}

func (e *TrimmedError) Error() string {
	return fmt.Sprintf("engine: slot %d has been trimmed, the oldest is %d: "+
		"read the current state and subscribe from there, or raise Config.RetainBytes", e.Asked, e.Oldest)
}

// Limits on how much is passed to a subscriber at a time. The first slot is passed regardless of its size.
const (
	feedSlots = 64
	feedBytes = 1 << 20
)

// Subscribe delivers the group's messages in slot order, starting at slot from. Both 0 and 1 mean the start of the log.
// It works on any node, and all nodes deliver the same sequence. A slot is delivered once it has been applied locally.
// Slots with no executed commands are skipped.
//
// Nothing is queued for a subscriber, so it can consume at its own pace. If it falls behind the retained log (see
// Config.RetainBytes), it gets a *TrimmedError. To resume after a restart, subscribe from the last delivered slot + 1.
//
// The sequence ends when the caller breaks out of the loop, or with one of these errors: ctx.Err(), *TrimmedError,
// ErrClosed, ErrAuxiliary or ErrRemoved. After ErrRemoved, resume on another node. Any number of subscriptions may run
// concurrently.
func (g *Group) Subscribe(ctx context.Context, from wire.Slot) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		if g.node.c.auxiliary() {
			yield(nil, ErrAuxiliary)
			return
		}
		next := max(from, 1)
		for {
			f, err := g.heldFrom(ctx, next)
			if err != nil {
				yield(nil, err)
				return
			}
			next += wire.Slot(len(f.held))
			if !f.deliver(yield) {
				return
			}
		}
	}
}

// deliver yields the feed's slots and releases them. It returns false if the subscriber has stopped iterating.
func (f *feed) deliver(yield func(*Delivery, error) bool) bool {
	more := true
	for _, c := range f.held {
		if more && !c.Value.IsNoop() {
			more = f.deliverOne(c, yield)
		}
		c.Frame.Release()
	}
	return more
}

func (f *feed) deliverOne(c paxos.Chosen, yield func(*Delivery, error) bool) bool {
	skipped, some := f.skipped[c.Slot]
	if some && skipped == nil {
		return true
	}
	d := Delivery{Slot: c.Slot, Ballot: c.Ballot, batch: c.Value, skipped: skipped}
	if c.Value.Compressed() {
		buf := wire.Get(c.Value.RawLen())
		defer buf.Release()
		var err error
		if d.batch, err = c.Value.Plain(buf); err != nil {
			panic("BUG: engine: a batch that was applied does not decompress: " + err.Error())
		}
	}
	if len(d.skipped) == d.batch.BlockCount() {
		return true
	}
	return yield(&d, nil)
}

// feed is a subscriber's request for slots, starting at feed.next.
type feed struct {
	next  wire.Slot
	state atomic.Uint32 // feedWaits, until the loop serves the request or the subscriber cancels it
	held  []paxos.Chosen
	err   error
	done  chan struct{} // closed when held and err are set
	then  func()        // if set, the loop calls it instead of closing done

	// skipped lists, for each slot in f.held, the blocks that were not executed. It is a copy, because the group's
	// skipTable may be trimmed before a slow subscriber reads the slots.
	skipped map[wire.Slot][]uint32
}

// end notifies the subscriber that f.held and f.err are set.
func (f *feed) end() {
	if f.then != nil {
		f.then()
		return
	}
	close(f.done)
}

const (
	feedWaits uint32 = iota
	feedServed
	feedAbandoned
)

// heldFrom waits until slot next is applied. It returns a feed whose held field contains that slot and possibly later
// ones. The caller must release the frames of those slots.
func (g *Group) heldFrom(ctx context.Context, next wire.Slot) (*feed, error) {
	f := &feed{next: next, done: make(chan struct{})}
	if !g.mailbox.PutUrgent(event{kind: eventFeed, feed: f}) {
		return nil, ErrClosed
	}
	select {
	case <-f.done:
	case <-ctx.Done():
		if f.state.CompareAndSwap(feedWaits, feedAbandoned) {
			return nil, ctx.Err()
		}
		<-f.done
		for _, c := range f.held {
			c.Frame.Release()
		}
		return nil, ctx.Err()
	}
	return f, f.err
}
