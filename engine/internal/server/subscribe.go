package server

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Remote clients subscribe by long polling. A client sends the "deliver" admin operation with its position in the log,
// gets a response as soon as newer messages exist, and then asks again. The client thus sets the pace, and the node
// stores only one pending request for it and no messages.

const (
	// deliverBytes limits the total size of the commands in one response. The first command is always included,
	// whatever its size. Even the largest possible command fits in wire.ControlBytesMax after base64 encoding.
	deliverBytes = 1 << 20

	// deliverItems bounds the number of messages in one response, because each adds JSON overhead.
	deliverItems = 8 << 10
)

// deliver handles the "deliver" admin operation. A connection may have only one such request pending.
func (p *Port) deliver(g Group, args string, answer func(wire.Status, any)) {
	var from wire.Slot
	var after int
	if _, err := fmt.Sscanf(args, "from=%d&after=%d", &from, &after); err != nil || after < 0 ||
		fmt.Sprintf("from=%d&after=%d", from, after) != args {
		answer(wire.StatusInvalid, api.NotHeld{Error: fmt.Sprintf("deliver?%.60s: need from=SLOT&after=N", args)})
		return
	}
	if p.s.c.Auxiliary {
		answer(wire.StatusInvalid, api.NotHeld{Error: api.ErrAuxiliary.Error()})
		return
	}
	p.submitFeed(g, nil, max(from, 1), after, answer)
}

// submitFeed asks the group for slots, in a request that replaces the pending request old, which may be nil.
func (p *Port) submitFeed(g Group, old *request.Feed, from wire.Slot, after int, answer func(wire.Status, any)) {
	f := &request.Feed{Next: from}
	f.Then = func() { // the event loop calls this, so shutdown cannot yet have made Host.Go fail
		p.s.host.Go(func() { p.serveFeed(g, f, after, answer) })
	}
	if !p.feed.CompareAndSwap(old, f) {
		answer(wire.StatusBusy, api.NotHeld{Error: "this connection already has a pending deliver request"})
		return
	}
	if !g.Feed(f) {
		p.feed.Store(nil)
		answer(wire.StatusClosed, api.NotHeld{Error: api.ErrClosed.Error()})
	}
}

// serveFeed answers with the slots of f. If it must wait for memory, it gives them up, and asks for them again afterwards.
func (p *Port) serveFeed(g Group, f *request.Feed, after int, answer func(wire.Status, any)) {
	size := 0
	for _, c := range f.Held {
		size += c.Value.RawLen()
	}
	if p.tryRespond(p.s.deliveries, size, func() {
		p.feed.CompareAndSwap(f, nil)
		answerFeed(f, after, answer)
	}) {
		return
	}
	for _, c := range f.Held {
		c.Frame.Release()
	}
	f.Held = nil
	if p.awaitReplyRoom(size) {
		p.submitFeed(g, f, f.Next, after, answer)
	} else {
		answer(wire.StatusClosed, api.NotHeld{Error: api.ErrClosed.Error()})
	}
}

// undeliver cancels the pending "deliver" request of a closed connection.
func (p *Port) undeliver() {
	if f := p.feed.Swap(nil); f != nil {
		f.Abandon()
	}
}

// answerFeed sends the feed's slots to the client and releases them.
func answerFeed(f *request.Feed, after int, answer func(wire.Status, any)) {
	var trimmed *api.TrimmedError
	switch {
	case errors.As(f.Err, &trimmed):
		answer(wire.StatusInvalid, api.NotHeld{Error: trimmed.Error(), Oldest: trimmed.Oldest})
		return
	case f.Err != nil:
		answer(wire.StatusClosed, api.NotHeld{Error: f.Err.Error(), Removed: errors.Is(f.Err, api.ErrRemoved)})
		return
	}
	d := api.Delivered{Next: f.Next, After: after, Slots: []api.DeliveredSlot{}}
	bytes, items := 0, 0
	for _, c := range f.Held {
		if items < deliverItems && bytes < deliverBytes {
			pack(f, &d, c, &bytes, &items)
		}
		c.Frame.Release()
	}
	answer(wire.StatusOK, d)
}

// pack appends as many of slot c's messages to d as the response limits allow.
func pack(f *request.Feed, d *api.Delivered, c paxos.Chosen, bytes, items *int) {
	out := api.DeliveredSlot{Slot: c.Slot}
	skip, whole := d.After, true
	if !c.Value.IsNoop() {
		f.DeliverOne(c, func(in *api.Delivery, _ error) bool {
			i := 0
			for m := range in.Messages() {
				if i++; i <= skip {
					continue
				}
				if *items > 0 && (*bytes+len(m.Command) > deliverBytes || *items >= deliverItems) {
					whole = false
					break
				}
				*bytes += len(m.Command)
				*items++
				d.After = i
				m.Command = append([]byte{}, m.Command...)
				out.Messages = append(out.Messages, api.DeliveredMessage(m))
			}
			return true
		})
	}
	if len(out.Messages) > 0 {
		d.Slots = append(d.Slots, out)
	}
	if whole {
		d.Next, d.After = c.Slot+1, 0
	} else {
		*items = deliverItems // stop the caller from adding later slots
	}
}
