package kvclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine/kv"
)

// Scan yields the keys that start with prefix, in key order, beginning at the key from. Both may be empty. An error
// ends the sequence.
//
// Scan reads a page at a time. Each entry reflects every write that was acknowledged before the call, but the entries
// together are not a snapshot of one moment.
func (c *Client) Scan(ctx context.Context, prefix, from string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var open []*cursor
		for _, g := range c.groups {
			open = append(open, &cursor{g: g, others: len(c.groups) - 1, prefix: []byte(prefix),
				page: kv.RangePage{More: true, Next: []byte(from)}})
		}
		for {
			for _, cur := range open {
				if err := cur.fill(ctx); err != nil {
					yield(Entry{}, err)
					return
				}
			}
			if open = slices.DeleteFunc(open, (*cursor).done); len(open) == 0 {
				return
			}
			least := slices.MinFunc(open, func(a, b *cursor) int {
				return bytes.Compare(a.page.Rows[0].Key, b.page.Rows[0].Key)
			})
			if r := least.next(); r.Present && !yield(entryOf(r), nil) {
				return
			}
		}
	}
}

func entryOf(r kv.Row) Entry {
	return Entry{Key: string(r.Key), Value: r.Value, Version: r.Version, Deleted: !r.Present}
}

// cursor iterates over the rows of one group in key order.
type cursor struct {
	g       group
	others  int // number of other cursors, with which this one shares the page size
	prefix  []byte
	deleted bool // include the deleted keys
	page    kv.RangePage
	limit   int // the size of the last page before sharing; pages grow, so that a short scan reads little and a long one is fast
}

// fill reads pages until the cursor has a row or is done.
func (c *cursor) fill(ctx context.Context) error {
	for len(c.page.Rows) == 0 && c.page.More {
		c.limit = min(max(2*c.limit, 128), 4096)
		limit := max(c.limit/(c.others+1), 1)
		req := kv.AppendQueryLive(nil, c.prefix, c.page.Next, limit, 0)
		if c.deleted {
			req = kv.AppendQueryRange(nil, c.prefix, c.page.Next, limit)
		}
		p, err := c.g.read(ctx, req)
		if errors.Is(err, kv.ErrQuery) && !c.deleted { // the node runs f9f75f0a
			c.deleted = true
			continue
		} else if errors.Is(err, kv.ErrQuery) {
			return fmt.Errorf("kv: the node cannot scan in key order: it runs an older build, or another state machine: %w", err)
		} else if err != nil {
			return err
		}
		if c.page, err = kv.DecodeRangePage(p); err != nil {
			return err
		}
		c.page.Rows = slices.DeleteFunc(c.page.Rows, func(r kv.Row) bool { return bytes.HasPrefix(r.Key, []byte(reserved)) })
		if bytes.HasPrefix(c.page.Next, []byte(reserved)) { // every later key is reserved too
			c.page.More = false
		}
	}
	return nil
}

func (c *cursor) done() bool { return len(c.page.Rows) == 0 }

func (c *cursor) next() kv.Row {
	r := c.page.Rows[0]
	c.page.Rows = c.page.Rows[1:]
	return r
}
