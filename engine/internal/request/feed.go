package request

import (
	"fmt"
	"iter"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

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

// Deliver yields the feed's slots and releases them. It returns false if the subscriber has stopped iterating.
func (f *Feed) Deliver(yield func(*Delivery, error) bool) bool {
	more := true
	for _, c := range f.Held {
		if more && !c.Value.IsNoop() {
			more = f.DeliverOne(c, yield)
		}
		c.Frame.Release()
	}
	return more
}

// DeliverOne yields the slot c, unless none of its blocks was executed.
func (f *Feed) DeliverOne(c paxos.Chosen, yield func(*Delivery, error) bool) bool {
	skipped, some := f.Skipped[c.Slot]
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

// Feed is a subscriber's request for slots, starting at Next.
type Feed struct {
	Next  wire.Slot
	state atomic.Uint32 // feedWaits, until the loop serves the request or the subscriber cancels it
	Held  []paxos.Chosen
	Err   error
	Done  chan struct{} // closed when Held and Err are set
	Then  func()        // if set, the loop calls it instead of closing Done

	// Skipped lists, for each slot in f.Held, the blocks that were not executed. It is a copy, because the group's
	// table of skipped blocks may be trimmed before a slow subscriber reads the slots.
	Skipped map[wire.Slot][]uint32
}

// End notifies the subscriber that f.Held and f.Err are set.
func (f *Feed) End() {
	if f.Then != nil {
		f.Then()
		return
	}
	close(f.Done)
}

const (
	feedWaits uint32 = iota
	feedServed
	feedAbandoned
)

// Claim reserves the request for the loop, which must then call End. It returns false if the subscriber has left.
func (f *Feed) Claim() bool { return f.state.CompareAndSwap(feedWaits, feedServed) }

// Abandon cancels the request. It returns false if the loop has already claimed it.
func (f *Feed) Abandon() bool { return f.state.CompareAndSwap(feedWaits, feedAbandoned) }

// Abandoned reports whether the request has been cancelled.
func (f *Feed) Abandoned() bool { return f.state.Load() == feedAbandoned }
