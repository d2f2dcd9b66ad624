package kvclient

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
)

// Scan yields the keys that start with prefix, in key order, beginning at the key from. Both may be empty. An error
// ends the sequence.
//
// Each entry reflects every write that was acknowledged before the call. With one group, the first 4,096 keys, up to 1 MiB,
// are one read, and so show one moment. Further keys come from later reads; see [Client.ScanPage].
func (c *Client) Scan(ctx context.Context, prefix, from string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		open := c.openCursors(prefix, from, max(scanPageRows/len(c.groups), 1))
		for least := open.least(); least != nil; least = open.least() {
			if len(least.page.Rows) == 0 {
				if err := least.read(ctx); err != nil {
					yield(Entry{}, err)
					return
				}
			} else if !yield(entryOf(least.next()), nil) {
				return
			}
		}
	}
}

// ScanPage returns the first entries of a Scan, at most limit, from one read of each group. They show one moment of that
// group, but different groups are read at different moments. Unless next is empty, the scan continues from that key. The
// page may then be short or even empty, because a read ends at 4,096 keys or about 1 MiB.
func (c *Client) ScanPage(ctx context.Context, prefix, from string, limit int) (entries []Entry, next string, err error) {
	if limit < 1 {
		return nil, "", fmt.Errorf("%w: a page needs a limit of at least 1, not %d", engine.ErrInvalid, limit)
	}
	const spare = 32 // hashing spreads the keys unevenly
	rows := min(limit, scanPageRows)
	open := c.openCursors(prefix, from, min(rows, 2*rows/len(c.groups)+spare))
	size := 0
	for least := open.least(); least != nil; least = open.least() {
		usedUp := len(least.page.Rows) == 0 && least.hasRead
		full := len(entries) == limit || size > scanPageBytes
		asked := least.hasRead || least.large != nil // otherwise its key is from, which the page may hold
		if usedUp || full && asked {
			return entries, string(least.key()), nil
		}
		if len(least.page.Rows) == 0 {
			if err := least.read(ctx); err != nil {
				return nil, "", err
			}
		} else {
			r := least.next()
			entries = append(entries, entryOf(r))
			size += len(r.Key) + len(r.Value)
		}
	}
	return entries, "", nil
}

func entryOf(r kv.Row) Entry {
	return Entry{Key: string(r.Key), Value: r.Value, Version: r.Version, Deleted: !r.Present}
}

// The cursors of a scan share one page of this size. A first read tries scanFirstRows, which the store answers without a view.
const (
	scanPageRows  = 4096
	scanPageBytes = 1 << 20
	scanFirstRows = 128
)

// cursors has a cursor for each group that has rows left.
type cursors []*cursor

func (c *Client) openCursors(prefix, from string, rows int) (open cursors) {
	for _, g := range c.groups {
		open = append(open, &cursor{g: g, prefix: []byte(prefix), rows: rows, bytes: scanPageBytes/len(c.groups) + 1,
			page: kv.RangePage{More: true, Next: []byte(from)}})
	}
	return open
}

// least returns the cursor with the least key, or nil if all are done. Only that one may read, so that the others hold at
// most their share of a page.
func (open *cursors) least() *cursor {
	*open = slices.DeleteFunc(*open, (*cursor).done)
	if len(*open) == 0 {
		return nil
	}
	return slices.MinFunc(*open, func(a, b *cursor) int { return bytes.Compare(a.key(), b.key()) })
}

// cursor iterates over the rows of one group in key order.
type cursor struct {
	g           group
	prefix      []byte
	rows, bytes int // the limits of a page
	page        kv.RangePage
	hasRead     bool // page has come from the store

	// large is a key whose row exceeds bytes, or follows only expired keys. It is nil unless page is empty for that reason.
	large []byte
}

// read reads the next page, which may be empty. A page that proves too small is replaced and never extended, because the
// rows of two reads could show a state that never existed.
func (c *cursor) read(ctx context.Context) error {
	if c.large != nil {
		return c.readLarge(ctx)
	}
	rows := c.rows
	if !c.hasRead {
		rows = min(rows, scanFirstRows)
	}
	page, err := c.query(ctx, rows, c.bytes)
	if err == nil && page.More && rows < c.rows {
		page, err = c.query(ctx, c.rows, c.bytes)
	}
	if err != nil {
		return err
	}
	if page.More && len(page.Rows) == 0 {
		c.large = page.Next
		return nil
	}
	c.page = page
	c.hasRead = true
	return nil
}

// readLarge reads one row of any size.
func (c *cursor) readLarge(ctx context.Context) error {
	page, err := c.query(ctx, 1, 0)
	if err != nil {
		return err
	}
	if len(page.Rows) == 0 || bytes.Compare(page.Rows[0].Key, c.large) < 0 {
		// The keys before c.large have expired, or were written since the other cursors passed them. The earlier read stands.
		page = kv.RangePage{More: true, Next: c.large}
	}
	c.page = page
	c.hasRead = true
	c.large = nil
	return nil
}

// query reads the rows from c.page.Next on. It waits while the store sorts its keys.
func (c *cursor) query(ctx context.Context, rows, budget int) (kv.RangePage, error) {
	for {
		p, err := c.g.read(ctx, kv.AppendQueryLive(nil, c.prefix, c.page.Next, rows, budget))
		if err != nil {
			return kv.RangePage{}, queryError(err)
		}
		if page, err := decodePage(p); err != nil || !page.Sorting {
			return page, err
		}
	}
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
	switch {
	case len(c.page.Rows) > 0:
		return c.page.Rows[0].Key
	case c.large != nil:
		return c.large
	}
	return c.page.Next
}

func (c *cursor) next() kv.Row {
	r := c.page.Rows[0]
	c.page.Rows = c.page.Rows[1:]
	return r
}
