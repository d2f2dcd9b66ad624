package api

import (
	"fmt"
	"iter"

	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Delivery holds the messages of one slot. It is valid only during the current iteration of the loop over Subscribe.
type Delivery struct {
	Slot   wire.Slot
	Ballot wire.Ballot // the ballot at which this node learned the slot; may differ between nodes

	blocks
}

type blocks = hidden.Field[results.Executed]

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
		executed := hidden.Get(&d.blocks)
		skipped, next := executed.Skipped, uint32(0)
		for blk := range executed.Batch.Blocks().All() {
			if next++; len(skipped) > 0 && skipped[0] == next-1 {
				skipped = skipped[1:]
				continue
			}
			seq := blk.First()
			for cmd := range blk.Commands().All() {
				if !yield(Message{blk.Session(), seq, cmd}) {
					return
				}
				seq++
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
