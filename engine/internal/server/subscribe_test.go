package server

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestDeliverCutsSlots checks that a large slot is split across responses without losing or repeating a message, and
// that every response fits in a frame.
func TestDeliverCutsSlots(t *testing.T) {
	const commands, size = 60, 100 << 10 // needs six responses
	slots := []paxos.Chosen{chosenSlot(1, 3, 10), chosenSlot(2, commands, size), chosenSlot(3, 2, 10),
		chosenSlot(4, 20000, 1), chosenSlot(5, 1, wire.CommandBytesMax)}
	var got []string
	from, after, answers := wire.Slot(1), 0, 0
	for from <= 5 {
		f := &request.Feed{Next: from}
		for _, c := range slots[from-1:] {
			c.Frame.Retain()
			f.Held = append(f.Held, c)
		}
		answerFeed(f, after, func(s wire.Status, v any) {
			d := v.(api.Delivered)
			text, err := json.Marshal(d)
			if s != wire.StatusOK || err != nil || len(text) > wire.ControlBytesMax {
				t.Fatalf("%v, %d bytes, %v", s, len(text), err)
			}
			for _, slot := range d.Slots {
				for i, m := range slot.Messages {
					got = append(got, fmt.Sprintf("%d/%d", slot.Slot, m.Command[0]))
					_ = i
				}
			}
			if d.Next < from || d.Next == from && d.After <= after {
				t.Fatalf("from %d, %d on to %d, %d", from, after, d.Next, d.After)
			}
			from, after = d.Next, d.After
			answers++
		})
	}
	var want []string
	for _, c := range slots {
		for b := range c.Value.Commands() {
			want = append(want, fmt.Sprintf("%d/%d", c.Slot, byte(b)))
		}
		c.Frame.Release()
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || answers < 9 {
		t.Errorf("%d messages in %d answers, want %d", len(got), answers, len(want))
	}
}

// chosenSlot returns a slot with one block of commands. The first byte of each command is its index.
func chosenSlot(s wire.Slot, commands, size int) paxos.Chosen {
	var cmds []byte
	for i := range commands {
		cmd := make([]byte, size)
		cmd[0] = byte(i)
		cmds = wire.AppendCommand(cmds, cmd)
	}
	f := wire.NewAccept(0)
	f.SetBytes(append(f.Bytes(), make([]byte, wire.BatchHeaderSize)...))
	n := wire.BlockHeaderSize + len(cmds)
	wire.PutBatchHeader(f.Bytes()[wire.AcceptHeadroom:], wire.BatchBlocks, wire.CompressNone, 1, commands, n, n)
	f.SetBytes(append(wire.AppendBlockHeader(f.Bytes(), 0, 0, 0, commands, len(cmds)), cmds...))
	return paxos.Chosen{Slot: s, Value: wire.TrustedValue(f), Frame: f}
}

// TestDeliverRefuses checks that "deliver" rejects a malformed request, a second concurrent request and a request for
// trimmed slots, and that a pending request ends with its connection or node.
func TestDeliverRefuses(t *testing.T) {
	n := &testNode{}
	g, l := n.Group(1), n.open()
	type reply struct {
		s wire.Status
		v any
	}
	replies := make(chan reply, 4)
	ask := func(args string) { l.deliver(g, args, func(s wire.Status, v any) { replies <- reply{s, v} }) }
	for _, bad := range []string{"", "from=1", "from=1&after=-1", "from=x&after=0", "from=1&after=0&more=1",
		"from=01&after=0"} {
		ask(bad)
		if r := <-replies; r.s != wire.StatusInvalid || r.v.(api.NotHeld).Oldest != 0 {
			t.Errorf("%q: %v %+v", bad, r.s, r.v)
		}
	}
	ask("from=1000000&after=0") // stays pending
	ask("from=1&after=0")
	if r := <-replies; r.s != wire.StatusBusy {
		t.Errorf("a second question: %v %+v", r.s, r.v)
	}
	waits := l.feed.Load()
	l.undeliver()
	if l.feed.Load() != nil || !waits.Abandoned() {
		t.Error("the request of a closed connection is still pending")
	}
	f := &request.Feed{Next: 3, Err: &api.TrimmedError{Asked: 3, Oldest: 9}}
	answerFeed(f, 0, func(s wire.Status, v any) {
		if s != wire.StatusInvalid || v.(api.NotHeld).Oldest != 9 {
			t.Errorf("what is gone: %v %+v", s, v)
		}
	})
	ask("from=2000000&after=0")
	last := l.feed.Load()
	last.Err = api.ErrClosed // as the loop does when it stops
	last.End()
	if r := <-replies; r.s != wire.StatusClosed {
		t.Errorf("a node that ends: %v %+v", r.s, r.v)
	}
}
