package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// Delivery holds the messages of one slot, in order. A large slot is split over several consecutive deliveries.
type Delivery struct {
	Slot     wire.Slot `json:"slot"`
	Messages []Message `json:"messages"`
}

// Message is one executed command of the log. Session and Seq are 0 if the command was proposed outside a session.
type Message struct {
	Session wire.SessionID `json:"session"`
	Seq     wire.Seq       `json:"seq"`
	Command []byte         `json:"command"`
}

// TrimmedError ends a subscription when the next slot has been removed from the node's log and is covered only by a
// snapshot.
type TrimmedError struct {
	Asked, Oldest wire.Slot
	Text          string // the node's explanation
}

func (e *TrimmedError) Error() string { return "client: " + e.Text }

// Unwrap returns the *engine.TrimmedError with the same slots.
func (e *TrimmedError) Unwrap() error { return &api.TrimmedError{Asked: e.Asked, Oldest: e.Oldest} }

// Subscribe yields the group's messages in log order as this node applies them, starting at the given slot (0 means 1).
// The node need not be the leader, and every node yields the same sequence. Subscribe fetches more messages only when
// the caller's loop is ready for them, so nothing is queued for a slow subscriber. A subscriber that falls behind the
// start of the node's log gets a *TrimmedError. To resume after a restart, subscribe on any node, starting after the
// last slot that was delivered completely.
//
// The sequence ends when the caller breaks out of the loop, or with an error: ctx.Err(), a *TrimmedError, ErrRemoved
// (continue on another node) or a connection error. A Node supports one subscription at a time.
func (n *Node) Subscribe(ctx context.Context, from wire.Slot) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		var page struct {
			Next  wire.Slot   `json:"next"`
			After int         `json:"after"`
			Slots []*Delivery `json:"slots"`
		}
		page.Next = max(from, 1)
		for {
			asked, after := page.Next, page.After
			text, err := n.Admin(ctx, fmt.Sprintf("deliver?from=%d&after=%d", asked, after))
			if err != nil {
				yield(nil, n.notHeld(err, text, asked))
				return
			}
			page.After, page.Slots = 0, nil
			if err := json.Unmarshal(text, &page); err != nil {
				yield(nil, fmt.Errorf("client: %s: delivery from slot %d: %w", n.addr, asked, err))
				return
			}
			if page.Next < asked || page.Next == asked && page.After <= after {
				yield(nil, fmt.Errorf("client: %s: subscription made no progress: "+
					"asked for slot %d, message %d, and was told to continue at slot %d, message %d",
					n.addr, asked, after, page.Next, page.After))
				return
			}
			for _, d := range page.Slots {
				if !yield(d, nil) {
					return
				}
			}
		}
	}
}

// notHeld converts the node's refusal to a *TrimmedError or ErrRemoved where one applies. Otherwise it returns err.
func (n *Node) notHeld(err error, text []byte, asked wire.Slot) error {
	var refusal struct {
		Error   string    `json:"error"`
		Oldest  wire.Slot `json:"oldest"`
		Removed bool      `json:"removed"`
	}
	switch bad := json.Unmarshal(text, &refusal); {
	case bad != nil:
	case errors.Is(err, ErrInvalid) && refusal.Oldest > 0:
		return &TrimmedError{asked, refusal.Oldest, refusal.Error}
	case refusal.Removed:
		return fmt.Errorf("%w: %s has slots up to %d: continue the subscription on another node", ErrRemoved, n.addr,
			asked-1)
	}
	return err
}
