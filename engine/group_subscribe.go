package engine

import (
	"context"
	"iter"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// Subscriptions provide atomic broadcast (Hadzilacos and Toueg, 1994). Every node, leader or not, delivers the log's
// messages in the same order, starting from any slot that it still has.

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
			next += wire.Slot(len(f.Held))
			if !f.Deliver(yield) {
				return
			}
		}
	}
}

// heldFrom waits until slot next is applied. It returns a feed whose held field contains that slot and possibly later
// ones. The caller must release the frames of those slots.
func (g *Group) heldFrom(ctx context.Context, next wire.Slot) (*request.Feed, error) {
	f := &request.Feed{Next: next, Done: make(chan struct{})}
	if !g.loop.Feed(f) {
		return nil, ErrClosed
	}
	select {
	case <-f.Done:
	case <-ctx.Done():
		if f.Abandon() {
			return nil, ctx.Err()
		}
		<-f.Done
		for _, c := range f.Held {
			c.Frame.Release()
		}
		return nil, ctx.Err()
	}
	return f, f.Err
}
