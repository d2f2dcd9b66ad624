package kvclient

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"sync"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// Watch yields the keys that start with prefix, and then the new state of each such key whenever it changes, until ctx
// ends or an error occurs. It continues through leader changes. With Local, it fails if the node reaches no quorum for
// 10 seconds.
//
// The versions of a key only increase, and its last state is always delivered. A key that changes faster than the
// caller reads skips versions. The order between different keys is unspecified.
func (c *Client) Watch(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx)
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel(nil)
		entries := make(chan Entry)
		for _, g := range c.groups {
			w := &watcher{g: g, prefix: []byte(prefix), entries: entries, sent: map[string]wire.Slot{}}
			running.Go(func() { cancel(w.run(ctx)) })
			if l, ok := g.(local); ok {
				running.Go(func() { cancel(l.monitor(ctx, followTime, quorumTime)) })
			}
		}
		for {
			select {
			case e := <-entries:
				if !yield(e, nil) {
					return
				}
			case <-ctx.Done():
				yield(Entry{}, context.Cause(ctx))
				return
			}
		}
	}
}

// A watcher watches one group. The log tells it which keys may have changed, but not the outcome of conditional
// writes, so it reads each of those keys.
type watcher struct {
	g       group
	prefix  []byte
	entries chan<- Entry

	slot wire.Slot            // every change before this slot has been delivered; 0 before the first scan
	sent map[string]wire.Slot // slot of the last delivered change, at least for keys where that is w.slot or later
	kept int                  // size of sent when it was last pruned
}

func (w *watcher) run(ctx context.Context) error {
	err := w.scan(ctx, 0)
	for err == nil {
		oldest, ended := w.g.follow(ctx, w.slot, func(s wire.Slot, cmd []byte) bool {
			err = w.command(ctx, s, cmd)
			return err == nil
		})
		if ended != nil {
			return ended
		}
		if oldest > 0 {
			err = w.scan(ctx, oldest)
		}
	}
	return err
}

// scan delivers the changes since w.slot from the state instead of the log, and moves w.slot to at least oldest.
func (w *watcher) scan(ctx context.Context, oldest wire.Slot) error {
	last, err := lastSlot(ctx, w.g)
	if err != nil {
		return err
	}
	next := max(last+1, oldest)
	for c := (cursor{g: w.g, prefix: w.prefix, deleted: w.slot > 0, page: kv.RangePage{More: true}}); ; {
		if err := c.fill(ctx); err != nil || c.done() {
			w.slot = next
			return err
		}
		if r := c.next(); r.Present || w.slot > 0 {
			if err := w.deliver(ctx, r, next); err != nil {
				return err
			}
		}
	}
}

// command delivers the changes that cmd, a command in slot s, may have made.
func (w *watcher) command(ctx context.Context, s wire.Slot, cmd []byte) error {
	if w.slot = s; len(w.sent) > 2*w.kept+1024 {
		maps.DeleteFunc(w.sent, func(_ string, at wire.Slot) bool { return at < s })
		w.kept = len(w.sent)
	}
	for key := range kv.WrittenKeys(cmd) {
		if !bytes.HasPrefix(key, w.prefix) || bytes.HasPrefix(key, []byte(reserved)) || w.sent[string(key)] >= s {
			continue
		}
		a, err := get(ctx, w.g, key)
		if err != nil {
			return err
		}
		r := kv.Row{Key: key, Present: a.Status == kv.StatusOK, Version: a.Version, Slot: a.Slot, Value: a.Value}
		if err := w.deliver(ctx, r, s); err != nil {
			return err
		}
	}
	return nil
}

// deliver passes r to the caller of Watch, unless that was done before. The log will be read from slot next on.
func (w *watcher) deliver(ctx context.Context, r kv.Row, next wire.Slot) error {
	if r.Slot < w.slot || r.Slot <= w.sent[string(r.Key)] {
		return nil
	}
	if r.Slot >= next {
		w.sent[string(r.Key)] = r.Slot
	}
	select {
	case w.entries <- entryOf(r):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
