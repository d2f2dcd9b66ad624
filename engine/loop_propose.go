package engine

import (
	"slices"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// window returns how many slots may be in flight.
func (l *loop) window() int {
	if n := int(l.g.window.Load()); n > 0 {
		return n
	}
	return l.autoWindow.Size()
}

// waits reports whether commands are ready to be proposed and the window has space for them.
func (l *loop) waits() bool {
	if !l.leading || l.inflights.len() >= l.window() || l.core.Yielding() {
		return false
	}
	return l.gathering || l.held != nil || l.batcher.Ready(l.now, l.inflights.len(), l.window())
}

// pump builds batches from the queued commands and proposes them, until no commands are ready or the limit on slots in
// flight is reached.
func (l *loop) pump() {
	if !l.leading {
		for l.gathering {
			l.gather(unlimited)
		}
		return
	}
	if l.held == nil {
		l.gatherSlot()
	}
	// Reject expired blocks before building a batch, so that they are certain never to execute. The batch in l.held is
	// not checked, because its blocks had not expired when it was built.
	l.batcher.Expire(l.now, l.late)
	if l.core.Yielding() {
		return // a leadership transfer is in progress
	}
	if l.g.overloaded() {
		l.g.wantApplied.Store(true) // ask the applier to wake the loop when it advances; the syncer always does
		return
	}
	if l.held != nil {
		f, accept := l.heldInflight, l.held
		l.held, l.heldInflight = nil, nil
		if !l.propose(accept, f) {
			return
		}
	}
	for ; l.batcher.Ready(l.now, l.inflights.len(), l.window()); l.gatherSlot() {
		start := l.node.nanotime()
		f := getInflight()
		var accept *wire.Buffer
		var oldest int64
		accept, f.waiters, oldest = l.batcher.Take(f.waiters)
		f.proposed = l.node.nanotime()
		blocks, _ := l.batcher.Len()
		f.full = blocks > 0
		l.g.stages.queue.record(start - oldest)
		l.g.stages.batch.record(f.proposed - start)
		if !l.propose(accept, f) {
			return
		}
	}
}

// gatherSlot moves as many Group.Go commands to the batcher as belong in one slot. It does nothing if the limit on
// slots in flight is reached.
func (l *loop) gatherSlot() {
	if l.gathering && l.inflights.len() < l.window() {
		l.gather(int(l.g.portion.Load()))
	}
}

// propose offers a batch to the core. It returns false if the core cannot accept batches right now.
func (l *loop) propose(accept *wire.Buffer, f *inflight) bool {
	slot, outcome := l.core.Propose(accept)
	switch outcome {
	case paxos.Taken:
		f.slot, f.ballot = slot, l.ballot
		if plant.Is(plant.ReplyBeforeChosen) {
			for i, c := range f.waiters {
				c.Complete(&Result{Reply: wire.Reply{Slot: slot, Index: uint32(i), Empty: true}})
			}
			f.waiters = nil
		}
		l.inflights.push(f)
		return true
	case paxos.Busy:
		l.held, l.heldInflight = accept, f
		l.g.wantApplied.Store(true) // if the applier is the bottleneck, retry as soon as it advances
		return false
	case paxos.NotLeader:
		// This node lost leadership during this iteration, and the loop has not yet handled the core's event for that.
		// The batch was never proposed, so its clients can be told that it was not executed.
		accept.Release()
		l.g.failInflight(f, wire.StatusNotLeader)
		return false
	}
	panic("BUG: engine: outcome of Propose: " + outcome.String())
}

// lost fails all pending blocks when this node stops leading. Blocks that were already proposed may still be chosen,
// and get the status in the argument proposed. Blocks that are still queued will never be executed, and get the status
// in the argument waiting.
func (l *loop) lost(proposed, waiting wire.Status) {
	l.leading = false
	for l.inflights.len() > 0 {
		l.g.failInflight(l.inflights.pop(), proposed)
	}
	if l.held != nil {
		l.held.Release()
		l.g.failInflight(l.heldInflight, waiting)
		l.held, l.heldInflight = nil, nil
	}
	l.batcher.Drain(func(c Completion) { l.g.refuse(c, waiting) })
}

// fullTicks is how long the log may stay full before clients are rejected. If snapshots are failing, clients are
// rejected immediately.
const fullTicks = 500

// checkLogFull rejects queued blocks when the log is full, here or on other nodes, and only a snapshot can free space.
// Clients get an error with the reason instead of waiting indefinitely.
func (l *loop) checkLogFull() {
	if l.full = ""; !l.core.Choked() {
		l.fullSince = 0
		l.g.logFull.Store(false)
		return
	}
	l.g.logFull.Store(true)
	if l.fullSince == 0 {
		l.fullSince = l.ticks
	}
	if why := l.g.snapshots.Fault(); why != "" {
		l.full = "snapshots fail: " + why
	} else if l.ticks-l.fullSince >= fullTicks {
		l.full = "snapshots are slow, or fail at other nodes: see their status"
	}
	if l.full == "" || !l.leading {
		return
	}
	if l.held != nil {
		l.held.Release()
		for _, c := range l.heldInflight.waiters {
			l.g.refuseLogFull(c, l.full)
		}
		putInflight(l.heldInflight)
		l.held, l.heldInflight = nil, nil
	}
	l.batcher.Drain(func(c Completion) { l.g.refuseLogFull(c, l.full) })
	for l.gathering {
		l.gather(unlimited)
	}
}

// add gives a client's block to the batcher, or rejects it.
func (l *loop) add(e *event) {
	status := wire.StatusNotLeader
	switch refusal := l.node.waiting.refusal(); {
	case refusal != wire.StatusOK && (l.leading || l.core.Status().Leader == 0):
		// The log cannot be written, for example because the disk is full, so reject the new block. A leader keeps the
		// blocks that it has already queued, and steps down if the problem lasts too long.
		status = refusal
	case l.leading && l.full != "":
		e.frame.Release()
		l.g.refuseLogFull(e.done, l.full)
		return
	case l.leading:
		if plant.Is(plant.ExpiredProposed) && e.until != 0 && l.now >= e.until {
			l.late(e.done)
			e.done, e.until = CompletionFunc(func(*Result) {}), 0
		}
		if l.batcher.Add(e.at, batching.Item[Completion]{Frame: e.frame, Block: e.block, Waiter: e.done,
			Expires: e.until}) {
			return
		}
		l.g.count.busyLoop.Inc()
		status = wire.StatusBusy
	}
	e.frame.Release()
	l.g.refuse(e.done, status)
}

// gather moves up to n commands from the gatherer to the batcher. The commands are rejected if this node is not the
// leader or has no space for them.
func (l *loop) gather(n int) {
	if len(l.gathered) == 0 {
		l.gathering = false // clear the flag before draining, so that a command added afterwards sets it again
		var cost int64
		l.gathered, cost = l.g.gatherer.drain(l.gathered)
		l.g.clientBytes.Sub(cost)
	}
	i := 0
	for ; i < len(l.gathered) && n > 0; i++ {
		b := l.gathered[i]
		if len(b.dones) > n {
			b = b.cut(n)
			i--
		}
		n -= len(b.dones)
		l.add(&event{frame: b.frame, block: b.seal(), done: b, at: l.now})
	}
	l.gathered = slices.Delete(l.gathered, 0, i)
	l.gathering = l.gathering || len(l.gathered) > 0
}
