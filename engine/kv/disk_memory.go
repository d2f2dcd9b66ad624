package kv

import (
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
)

// The stores of a node get equal shares of the memory for write buffers. A store has two buffers, so each may take half
// of the share. It counts as full at a third, which leaves space for the batch that fills it.
//
// With many stores, one batch can exceed a share. Such a buffer is written and freed before its store continues, and the
// other stores wait for that if the memory of all is used up.

// UseMemory implements upkeep.Budgeted.
func (d *disk) UseMemory(m *upkeep.StoreMemory) { d.budget = m }

func (d *disk) share() int { return int(min(d.pool.Limit/max(1, d.pool.Stores.Load()), 1<<30)) }

// WriteBufferFull tells the engine when to commit.
func (d *disk) WriteBufferFull() bool { return d.dirty.memory() >= d.share()/3 }

// Apply implements engine.StateMachine.
func (d *disk) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	d.account(2 * len(b.Payload())) // before the wait, or small batches of other stores could starve a large one
	for d.pool.Used.Load() > d.pool.Limit && d.pool.Flushes.Load() > 0 || d.aheadOfFlush() {
		time.Sleep(time.Millisecond) // stores in different synctest bubbles cannot share a channel
	}
	d.executor.Apply(s, b, out)
	d.account(0)
}

// aheadOfFlush reports whether large values arrive faster than the running commit writes them. Each batch then waits a
// little. Otherwise the batch that fills the buffer would wait for most of that commit.
func (d *disk) aheadOfFlush() bool {
	if d.flushed == nil || len(d.flushed) > 0 {
		return false
	}
	const headStart = 2 << 20
	progress := d.db.Progress()
	return progress < 1 && float64(d.dirty.bodies) > headStart+progress*float64(d.flushing.bodies)
}

// freeOversized waits for the last commit and frees its buffer, if that is too large to keep.
func (d *disk) freeOversized() {
	if d.flushing.memory() <= d.share()/2 {
		return
	}
	d.settleCommit()
	if d.flushing.durable {
		d.flushing = buffer{}
	}
}

// account reports the store's memory, plus the given bytes. It first frees scratch space that a large value has left.
func (d *disk) account(more int) {
	scratch := cap(d.encoded) + cap(d.last) + cap(d.value) + cap(d.result)
	if scratch > d.share()/4 {
		d.freeScratch()
		scratch = 0
	}
	d.setUsed(int64(d.dirty.memory() + d.flushing.memory() + scratch + more))
}

func (d *disk) freeScratch() {
	d.encoded = nil
	d.stored = nil
	d.last = nil
	d.value = nil
	d.result = nil
}

func (d *disk) setUsed(n int64) {
	d.pool.Used.Add(n - d.used)
	d.budget.Used.Add(n - d.used)
	d.used = n
}
