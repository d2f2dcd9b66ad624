package load

import (
	"context"
	"errors"
	"fmt"
)

// These limits bound the blocks that Fill sends.
const (
	fillBlocks        = 16 // blocks in flight at a time
	fillBlockCommands = 4096
	fillBlockBytes    = 256 << 10
)

// Fill writes each key of a KV load once, as the load phase of YCSB does. Without that, reads find nothing and writes
// create their keys, which is not how a store in use behaves. targets holds one target per group. If exists is not nil,
// Fill skips the keys for which it returns true.
//
// Fill returns a ledger of its writes. Merge it into the ledger of the load before an audit. Fill fails if any write is
// not acknowledged.
func Fill(ctx context.Context, c Config, targets []Target, exists func(key uint32) bool) (*Ledger, error) {
	c = c.withDefaults()
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.SM != KV || len(targets) != max(c.Groups, 1) {
		return nil, errors.New("load: Fill needs a KV load and one target per group")
	}
	f := filler{ledger: c.newLedger(), completed: make(chan *fillBlock, fillBlocks)}
	open := make([]*fillBlock, len(targets))
	var cmd []byte
	for key := range uint32(c.Keys) {
		if exists != nil && exists(key) {
			continue
		}
		group := c.keyspace().groupOf(key, len(targets)) - 1
		cmd = c.keyspace().appendWrite(cmd[:0], key, &c.Values, fillStamp(key))
		if b := open[group]; b != nil {
			if b.add(key, cmd) {
				continue
			}
			if err := f.submit(ctx, b); err != nil {
				return nil, err
			}
		}
		open[group] = &fillBlock{target: targets[group], block: targets[group].NewBlock(), completed: f.completed}
		if !open[group].add(key, cmd) {
			panic("BUG: load: an empty block rejected a command")
		}
	}
	for _, b := range open {
		if b != nil {
			if err := f.submit(ctx, b); err != nil {
				return nil, err
			}
		}
	}
	if err := f.wait(ctx, 0); err != nil {
		return nil, err
	}
	return f.ledger, nil
}

// fillStamp returns the stamp that identifies Fill's write to key. It uses the client number ClientsMax, which no real
// client has, so it cannot equal the stamp of another write.
func fillStamp(key uint32) Stamp { return NewStamp(ClientsMax, uint64(key)) }

// filler tracks the blocks that Fill has in flight.
type filler struct {
	ledger    *Ledger
	inflight  int
	completed chan *fillBlock // has room for all blocks in flight, so that Complete never blocks
}

func (f *filler) submit(ctx context.Context, b *fillBlock) error {
	if err := f.wait(ctx, fillBlocks-1); err != nil {
		return err
	}
	f.inflight++
	if err := b.target.Submit(b.block, b); err != nil {
		b.Complete(&Reply{Outcome: Failed, Err: err})
	}
	return nil
}

// wait records completed blocks until at most limit are in flight.
func (f *filler) wait(ctx context.Context, limit int) error {
	for ; f.inflight > limit; f.inflight-- {
		select {
		case b := <-f.completed:
			if b.err != nil {
				return b.err
			}
			f.ledger.Acked += uint64(len(b.keys))
			for _, key := range b.keys {
				f.ledger.keys[key] = keyAccount{place: b.place, stamp: fillStamp(key), acked: 1}
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// fillBlock is one block of Fill's writes.
type fillBlock struct {
	target    Target
	block     Block
	keys      []uint32
	bytes     int
	completed chan<- *fillBlock

	place uint64 // the block's position in the log, encoded as slot<<16 | index
	err   error
}

// add appends cmd, which writes key, to the block. It returns false if the block is full.
func (b *fillBlock) add(key uint32, cmd []byte) bool {
	if len(b.keys) == fillBlockCommands || b.bytes >= fillBlockBytes || !b.block.Add(cmd) {
		return false
	}
	b.keys, b.bytes = append(b.keys, key), b.bytes+len(cmd)
	return true
}

// Complete implements Completion.
func (b *fillBlock) Complete(r *Reply) {
	b.place = uint64(r.Slot)<<16 | uint64(r.Index)&0xffff
	if r.Outcome != Done {
		b.err = fmt.Errorf("load: %d writes were not acknowledged: %w", len(b.keys), r.Err)
	}
	for result, ok := r.Results.Next(); ok; result, ok = r.Results.Next() {
		if overQuota(result) {
			b.err = errors.New("load: the store has reached its quota; use fewer --keys or a smaller --value-size")
			break
		}
	}
	b.completed <- b
}
