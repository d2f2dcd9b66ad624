package workload

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// Next may return a request that it has stored. Passed back as the next buffer, that request would be overwritten.
func TestStoredRequestIsNotOverwritten(t *testing.T) {
	stored := []byte("stored")
	w := Workload{Next: func(c *Client, op *Op) {
		op.Request = append(op.Request, "other"...)
		if c.Seq == 0 {
			op.Request = stored
		}
	}}
	c, op := &Client{Groups: 1}, &Op{}
	allocs := testing.AllocsPerRun(10, func() { _ = w.Begin(c, op) })
	if string(stored) != "stored" || string(op.Request) != "other" || allocs != 0 {
		t.Errorf("%q and %q, with %v allocations", stored, op.Request, allocs)
	}
}

// A workload's mistake must be an error, and must not reach the cluster.
func TestMistakes(t *testing.T) {
	for name, next := range map[string]func(*Client, *Op){
		"no such group": func(_ *Client, op *Op) { op.Group = 3 },
		"too large":     func(_ *Client, op *Op) { op.Request = make([]byte, wire.CommandBytesMax+1) },
	} {
		if (&Workload{Next: next}).Begin(&Client{Groups: 2}, &Op{}) == nil {
			t.Errorf("%s: no error", name)
		}
	}
	w := Workload{Check: func(op *Op, _ []byte) error { op.Again = true; return nil }}
	if again, err := w.End(&Op{Group: 1, groups: 1}, nil); again || err == nil {
		t.Error("a command was continued")
	}
}
