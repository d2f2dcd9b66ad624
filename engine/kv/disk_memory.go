package kv

import (
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
)

// The stores of a node share the memory for write buffers, and the largest buffer is committed first (see tables.Buffers).
// A store keeps its last commit's buffer as a cache only if that fits into half of an equal share. All stores wait for the
// running commits if the memory is used up.

// UseMemory implements upkeep.Budgeted.
func (d *disk) UseMemory(m *upkeep.StoreMemory) { d.budget = m }

func (d *disk) share() int { return int(min(d.pool.Limit/max(1, d.pool.Stores.Load()), 1<<30)) }

// UseWakeup implements upkeep.Wakeable.
func (d *disk) UseWakeup(wake func()) { d.shared.Wake = wake }

// WriteBufferFull tells the engine when to commit. If the memory is used up because larger buffers are not being committed,
// the store keeps to an equal share.
func (d *disk) WriteBufferFull() bool {
	d.freeWritten()
	stuck := d.pool.Used.Load() > d.pool.Limit && d.pool.Flushes.Load() == 0
	return d.shared.Full() || stuck && d.dirty.memory() >= d.share()/3
}

// Apply implements engine.StateMachine.
func (d *disk) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	d.account(2 * len(b.Payload())) // before the wait, or small batches of other stores could starve a large one
	for d.pool.Used.Load() > d.pool.Limit && d.pool.Flushes.Load() > 0 || d.aheadOfFlush() {
		time.Sleep(time.Millisecond) // stores in different synctest bubbles cannot share a channel
		d.freeWritten()
	}
	d.db.BeginBatch(d.head.rows)
	defer d.db.EndBatch()
	d.executor.Apply(s, b, out)
	d.remembered = buffer{}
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

// oversized reports whether the last commit's buffer is too large to keep.
func (d *disk) oversized() bool { return d.flushing.memory() > d.share()/2 }

// freeOversized waits for the last commit and frees its buffer, if that is too large to keep.
func (d *disk) freeOversized() {
	if !d.oversized() {
		return
	}
	d.settleCommit()
	if d.flushing.durable {
		d.setUsed(max(d.used-int64(d.flushing.memory()), 0))
		d.flushing = buffer{}
	}
}

// freeWritten is freeOversized without the wait.
func (d *disk) freeWritten() {
	if d.flushed == nil || len(d.flushed) > 0 {
		d.freeOversized()
	}
}

// restoreRoom returns how much a Restore may buffer. It leaves most of the free memory to other stores.
func (d *disk) restoreRoom() int {
	return max(d.share()/3, int(min(d.pool.Limit-d.pool.Used.Load(), 1<<30)/6))
}

// account reports the store's memory, plus the given bytes. It first frees scratch space that a large value has left.
func (d *disk) account(more int) {
	scratch := cap(d.encoded) + cap(d.last) + cap(d.value) + cap(d.result)
	if scratch > d.share()/4 {
		d.freeScratch()
		scratch = 0
	}
	d.setUsed(int64(d.dirty.memory() + d.flushing.memory() + scratch + more))
	if d.restoring == nil {
		d.pool.Resize(&d.shared, int64(d.dirty.memory()))
	}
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
