package request

import (
	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Deliver yields the feed's slots and releases them. It returns false if the subscriber has stopped iterating.
func (f *Feed) Deliver(yield func(*api.Delivery, error) bool) bool {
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
func (f *Feed) DeliverOne(c paxos.Chosen, yield func(*api.Delivery, error) bool) bool {
	skipped, some := f.Skipped[c.Slot]
	if some && skipped == nil {
		return true
	}
	d := api.Delivery{Slot: c.Slot, Ballot: c.Ballot}
	executed := hidden.In(&d)
	executed.Batch, executed.Skipped = c.Value, skipped
	if c.Value.Compressed() {
		buf := wire.Get(c.Value.RawLen())
		defer buf.Release()
		var err error
		if executed.Batch, err = c.Value.Plain(buf); err != nil {
			panic("BUG: engine: a batch that was applied does not decompress: " + err.Error())
		}
	}
	if len(skipped) == executed.Batch.BlockCount() {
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
