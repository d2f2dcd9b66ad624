package server

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Remote clients subscribe by long polling. A client sends the "deliver" admin operation with its position in the log,
// gets a response as soon as newer messages exist, and then asks again. The client thus sets the pace, and the node
// stores only one pending request for it and no messages.

// Delivered is the JSON response to "deliver?from=SLOT&after=N". It holds the log's messages in order, starting in slot
// SLOT and skipping that slot's first N messages. To continue, send a request with from=Next and after=After.
type Delivered struct {
	Next  wire.Slot       `json:"next"`
	After int             `json:"after,omitempty"`
	Slots []DeliveredSlot `json:"slots"`
}

// DeliveredSlot holds the messages of one slot, or a part of them if the slot is large.
type DeliveredSlot struct {
	Slot     wire.Slot          `json:"slot"`
	Messages []DeliveredMessage `json:"messages"`
}

// DeliveredMessage is the JSON form of a Message.
type DeliveredMessage struct {
	Session wire.SessionID `json:"session,omitempty"`
	Seq     wire.Seq       `json:"seq,omitempty"`
	Command []byte         `json:"command"` // in base64
}

// NotHeld is the JSON error response to "deliver", sent for example when the node has trimmed the requested slots or
// will never receive them.
type NotHeld struct {
	Error   string    `json:"error"`
	Oldest  wire.Slot `json:"oldest"`
	Removed bool      `json:"removed,omitempty"` // the node has been removed from the group
}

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
		answer(wire.StatusInvalid, NotHeld{Error: fmt.Sprintf("deliver?%.60s: need from=SLOT&after=N", args)})
		return
	}
	if p.s.c.Auxiliary {
		answer(wire.StatusInvalid, NotHeld{Error: request.ErrAuxiliary.Error()})
		return
	}
	f := &request.Feed{Next: max(from, 1)}
	f.Then = func() { // the event loop calls this, so shutdown cannot yet have made Host.Go fail
		p.feed.CompareAndSwap(f, nil)
		p.s.host.Go(func() { answerFeed(f, after, answer) })
	}
	if !p.feed.CompareAndSwap(nil, f) {
		answer(wire.StatusBusy, NotHeld{Error: "this connection already has a pending deliver request"})
		return
	}
	if !g.Feed(f) {
		p.feed.Store(nil)
		answer(wire.StatusClosed, NotHeld{Error: request.ErrClosed.Error()})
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
	var trimmed *request.TrimmedError
	switch {
	case errors.As(f.Err, &trimmed):
		answer(wire.StatusInvalid, NotHeld{Error: trimmed.Error(), Oldest: trimmed.Oldest})
		return
	case f.Err != nil:
		answer(wire.StatusClosed, NotHeld{Error: f.Err.Error(), Removed: errors.Is(f.Err, request.ErrRemoved)})
		return
	}
	d := Delivered{Next: f.Next, After: after, Slots: []DeliveredSlot{}}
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
func pack(f *request.Feed, d *Delivered, c paxos.Chosen, bytes, items *int) {
	out := DeliveredSlot{Slot: c.Slot}
	skip, whole := d.After, true
	if !c.Value.IsNoop() {
		f.DeliverOne(c, func(in *request.Delivery, _ error) bool {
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
				out.Messages = append(out.Messages, DeliveredMessage{m.Session, m.Seq, append([]byte{}, m.Command...)})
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
