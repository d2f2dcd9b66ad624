package client

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/wire"
)

// numbered is the callback of the request with that number.
type numbered int

func (numbered) Done(*Result) {}

// TestSplitBlockKeepsRequests checks that each part of a split block equals a block that was built from its commands alone.
// A part without the deadline would time out at the wrong time, and one without the refusals would report a wrong error.
func TestSplitBlockKeepsRequests(t *testing.T) {
	c := &Client{c: Config{BlockCommands: 1 << 20, BlockBytes: 1 << 24}, portion: batching.NewPortion(blockResultBytes)}
	build := func(from, to int) *block {
		b := &block{frame: wire.GetCopy(make([]byte, headBytes)), deadline: 42, refused: true, short: ErrDiskFull}
		for i := from; i < to; i++ {
			b.add(&c.c, fmt.Appendf(nil, "%*d", i%3*100, i)) // the length takes one or two bytes
			b.dones = append(b.dones, numbered(i))
		}
		return b
	}
	n := c.commandsPerBlock()
	total := 2*n + 1
	rest := build(0, total)
	for from := 0; from < total; from += n {
		got, want := c.splitOff(rest), build(from, min(from+n, total))
		if !bytes.Equal(got.frame.Bytes()[headBytes:], want.frame.Bytes()[headBytes:]) {
			t.Errorf("the part from command %d on has other commands", from)
		}
		for _, b := range []*block{got, want} {
			b.frame.Release()
			b.frame = nil
			b.user.c = nil
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	}
}

// TestSplitQueriesKeepRequests is like TestSplitBlockKeepsRequests, for queries that a node answers in part, or skips as
// slow. A part without the mode could return a stale answer to a linearizable read.
func TestSplitQueriesKeepRequests(t *testing.T) {
	for _, mode := range []wire.QueryMode{wire.QueryLinearizable, wire.QueryStale, wire.QueryLease} {
		c := &Client{c: Config{BlockCommands: 10, BlockBytes: 1000}, queries: map[uint64]*query{}}
		build := func(from, to int) *query {
			q := &query{mode: mode, deadline: 42}
			for i := from; i < to; i++ {
				q.add(&c.c, fmt.Appendf(nil, "%*d", i*100, i))
				q.dones = append(q.dones, numbered(i))
			}
			return q
		}
		check := func(want ...*query) {
			t.Helper()
			if len(c.asks) != len(want) || len(c.queries) != len(want) {
				t.Fatalf("%d queued and %d registered blocks, want %d", len(c.asks), len(c.queries), len(want))
			}
			for i, got := range c.asks {
				want[i].id = got.id
				if !reflect.DeepEqual(got, want[i]) {
					t.Errorf("got  %+v\nwant %+v", got, want[i])
				}
			}
			c.asks = nil
		}
		q := build(0, 4)
		if done := c.partialAnswer(q, &wire.Answers{Count: 2}); !reflect.DeepEqual(done.dones, build(0, 2).dones) {
			t.Errorf("the answers go to %v", done.dones)
		}
		check(build(2, 4))
		second := wire.Questions(build(3, 4).body, 1)
		req, _ := second.Next()
		delete(c.queries, q.id)
		c.asks = append(c.asks, c.singleQuery(q, 1, req))
		check(build(3, 4))
	}
}
