package kvclient

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine/kv"
)

// A version that is given without its second field must not turn into an unconditional write.
func TestVersionIsNeverIgnored(t *testing.T) {
	_, dial := start(t, 1)
	c, ctx := dial(), t.Context()
	stale := must(c.Put(ctx, "k", nil))
	must(c.Put(ctx, "k", nil))
	if p := appendPut("k", nil, PutOptions{Version: stale}); !bytes.Equal(p,
		appendPut("k", nil, PutOptions{IfVersion: true, Version: stale})) {
		t.Errorf("the put has no condition: %q", p)
	}
	for _, g := range []kv.Guard{{Version: 0}, {Version: stale}, {Value: []byte("v")}, {Kind: kv.GuardEquals, Version: stale}} {
		if _, err := c.Txn(ctx, Txn{If: []kv.Guard{g}}); !errors.Is(err, ErrTxn) {
			t.Errorf("%+v: %v", g, err)
		}
	}
}

// crowded omits the values from a transaction's results, as a receipt does with long ones.
type crowded struct{ group }

func (c crowded) do(ctx context.Context, cmd []byte) ([]byte, error) {
	results := must(kv.DecodeMultiResult(must(c.group.do(ctx, cmd)))).Results
	p := []byte{byte(kv.StatusOK), 0, byte(len(results))}
	for _, one := range results {
		if len(one) > 2 {
			one[0] = byte(kv.StatusTooLarge)
		}
		p = append(p, 2, one[0], one[1])
	}
	return p, nil
}

// A transaction must return the values that it gets although the store has omitted them.
func TestTxnRestoresOmittedValues(t *testing.T) {
	_, dial := start(t, 1)
	c, ctx := dial(), t.Context()
	must(c.Put(ctx, "job", []byte("work")))
	for i, g := range c.groups {
		c.groups[i] = crowded{g}
	}
	if r := must(c.Txn(ctx, Txn{Then: []Op{OpGet("job")}})).Results[0]; r.Err != nil || string(r.Value) != "work" {
		t.Errorf("%+v", r)
	}
}

// A transaction that is larger than a watch's page must still arrive between two positions.
func TestPositionDoesNotSplitTxn(t *testing.T) {
	_, dial := start(t, 1)
	c, ctx := dial(), t.Context()
	put, entries, written := OpPut("k", make([]byte, watchPageBytes), 0), 0, false
	for e, err := range c.WatchFrom(ctx, "", "") {
		switch {
		case err != nil:
			t.Fatal(err)
		case e.Position == "":
			entries++
		case !written:
			written = must(c.Txn(ctx, Txn{Then: []Op{put, put, put}})).Succeeded
		case entries == 3:
			return
		case entries > 0:
			t.Fatalf("a position follows %d of 3 writes", entries)
		}
	}
}
