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
			// Only the cursor with the least key reads. The others hold at most their share of a page.
			if open = slices.DeleteFunc(open, (*cursor).done); len(open) == 0 {
				return
			}
			least := slices.MinFunc(open, func(a, b *cursor) int { return bytes.Compare(a.key(), b.key()) })
			if len(least.page.Rows) == 0 {
				if err := least.read(ctx); err != nil {
					yield(Entry{}, err)
					return
				}
			} else if r := least.next(); r.Present && !yield(entryOf(r), nil) {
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
	large   bool // the next row exceeds the cursor's share
	page    kv.RangePage
	limit   int // the size of the last page before sharing; pages grow, so that a short scan reads little and a long one is fast
}

// scanPageBytes is the size of the pages that the cursors of a scan hold together.
const scanPageBytes = 1 << 20

// read reads the next page, which may be empty.
func (c *cursor) read(ctx context.Context) error {
	c.limit = min(max(2*c.limit, 128), 4096)
	from, limit, budget := c.page.Next, max(c.limit/(c.others+1), 1), scanPageBytes/(c.others+1)+1
	if c.large {
		limit, budget = 1, 0
	}
	req := kv.AppendQueryLive(nil, c.prefix, from, limit, budget)
	if c.deleted {
		req = kv.AppendQueryRange(nil, c.prefix, from, limit)
	}
	p, err := c.g.read(ctx, req)
	if errors.Is(err, kv.ErrQuery) && !c.deleted { // the node runs f9f75f0a
		c.deleted = true
		return nil
	} else if errors.Is(err, kv.ErrQuery) {
		return fmt.Errorf("kv: the node cannot scan in key order: it runs an older build, or another state machine: %w", err)
	} else if err != nil {
		return err
	}
	c.page, err = decodePage(p)
	c.large = len(c.page.Rows) == 0 && !c.page.Sorting && !c.deleted && !c.large
	return err
}

// decodePage decodes a page and drops the reserved keys.
func decodePage(p []byte) (kv.RangePage, error) {
	page, err := kv.DecodeRangePage(p)
	page.Rows = slices.DeleteFunc(page.Rows, isReserved)
	page.More = page.More && !isReserved(kv.Row{Key: page.Next}) // every later key is reserved too
	return page, err
}

func isReserved(r kv.Row) bool { return bytes.HasPrefix(r.Key, []byte(reserved)) }

func (c *cursor) done() bool { return len(c.page.Rows) == 0 && !c.page.More }

// key returns a key that the cursor's next row is not less than.
func (c *cursor) key() []byte {
	if len(c.page.Rows) == 0 {
		return c.page.Next
	}
	return c.page.Rows[0].Key
}

func (c *cursor) next() kv.Row {
	r := c.page.Rows[0]
	c.page.Rows = c.page.Rows[1:]
	return r
}
