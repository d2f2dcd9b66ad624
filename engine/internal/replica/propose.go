package replica

import (
	"math"
	"slices"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// waits reports whether commands are ready to be proposed.
func (l *Loop) waits() bool {
	if !l.leading || l.core.Yielding() {
		return false
	}
	if l.held != nil {
		return true
	}
	gatheredDue := l.gathering && l.pacer.slotDue(l.now)
	return gatheredDue || l.pacer.ready(l.now)
}

// pump builds batches from the queued commands and proposes them, until no commands are ready or the limit on slots in
// flight is reached.
func (l *Loop) pump() {
	l.awaitsStamp = false
	if !l.leading {
		for l.gathering {
			l.gather(math.MaxInt)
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
	l.starved = l.room() <= 0
	if l.overloaded() {
		l.applier.ReportProgress() // ask the applier to wake the loop when it advances; see also awaitDurable
		return
	}
	if l.held != nil {
		f, accept := l.heldInflight, l.held
		l.held, l.heldInflight = nil, nil
		if !l.propose(accept, f) {
			return
		}
		l.gatherSlot()
	}
	for ; l.pacer.ready(l.now); l.gatherSlot() {
		m := l.applier.NextStamp()
		if !l.mayStamp(m) {
			l.awaitsStamp = true
			return
		}
		start := l.host.Now()
		f := request.GetInflight()
		var accept *wire.Buffer
		var oldest int64
		stamp := make([]byte, 0, 2*wire.BlockHeaderSize)
		if l.c.WallTime != nil {
			stamp = wire.Directive{Kind: wire.DirectiveTime, Value: uint64(l.c.WallTime())}.Append(stamp, l.cluster.EntryLevel())
			f.Waiters = append(f.Waiters, noWaiter)
		}
		if m.Level != 0 {
			stamp = m.Append(stamp)
			f.Waiters = append(f.Waiters, noWaiter)
		}
		accept, f.Waiters, oldest = l.batcher.TakeAfter(stamp, f.Waiters)
		f.Arrived, f.Proposed = l.batcher.MeanArrival(), l.host.Now()
		blocks, _ := l.batcher.Len()
		f.Full = blocks > 0
		if f.Full {
			l.Count.FullBatches.Inc()
		}
		l.Count.Batches.Inc()
		l.pacer.sent(l.now, f, accept.Len())
		l.Count.Commands.Add(uint64(f.Commands))
		l.shared.proposedAt.Store(start)
		l.c.Stages.Queue.Record(start - oldest)
		l.c.Stages.Batch.Record(f.Proposed - start)
		if !l.propose(accept, f) {
			return
		}
	}
}

// noWaiter discards the outcome of a block that the loop has added itself.
var noWaiter api.Completion = api.CompletionFunc(func(*api.Result) {})

// gatherSlot moves as many Group.Go commands to the batcher as belong in one slot. It does nothing before that slot is
// due.
func (l *Loop) gatherSlot() {
	l.countUngathered()
	if l.gathering && l.pacer.slotDue(l.now) {
		l.gather(l.applier.Portion())
		l.countUngathered()
	}
}

func (l *Loop) countUngathered() {
	l.pacer.ungathered = 0
	if !l.gathering {
		return
	}
	l.pacer.ungathered = l.gatherer.Bytes()
	for _, b := range l.gathered {
		l.pacer.ungathered += b.Frame.Len()
	}
}

// fenced reports whether a block must not be executed after a later leader's commands. Such a block waits until all
// earlier slots are chosen, so that every later leader starts at its slot or after it. Otherwise the next leader could
// miss this node's vote and put its own commands in the earlier slots, and the leader after that could find the vote.
func fenced(c api.Completion) bool {
	b, ok := c.(*request.Gathered)
	return ok && b.Epoch != 0
}

// propose offers a batch to the core. It returns false if the core cannot accept batches right now.
func (l *Loop) propose(accept *wire.Buffer, f *request.Inflight) bool {
	slot, outcome := wire.Slot(0), paxos.Busy
	if !slices.ContainsFunc(f.Waiters, fenced) || l.core.Status().InFlight == 0 || plant.Is(plant.JobCommandPipelined) {
		slot, outcome = l.core.Propose(accept)
	}
	switch outcome {
	case paxos.Taken:
		f.Slot, f.Ballot = slot, l.ballot
		if plant.Is(plant.ReplyBeforeChosen) {
			for i, c := range f.Waiters {
				c.Complete(&api.Result{Reply: wire.Reply{Slot: slot, Index: uint32(i), Empty: true}})
			}
			f.Waiters = nil
		}
		l.inflights.push(f)
		return true
	case paxos.Busy:
		l.held, l.heldInflight = accept, f
		l.applier.ReportProgress() // if the applier is the bottleneck, retry as soon as it advances
		return false
	case paxos.NotLeader:
		// This node lost leadership during this iteration, and the loop has not yet handled the core's event for that.
		// The batch was never proposed, so its clients can be told that it was not executed.
		accept.Release()
		l.requests.FailInflight(f, l.notLeading())
		return false
	}
	panic("BUG: engine: outcome of Propose: " + outcome.String())
}

// lost fails all pending blocks when this node stops leading. Blocks that were already proposed may still be chosen,
// and get the status in the argument proposed. Blocks that are still queued will never be executed, and get the status
// in the argument waiting.
func (l *Loop) lost(proposed, waiting wire.Status) {
	l.leading = false
	l.pacer.pacerState = pacerState{}
	for l.inflights.len() > 0 {
		l.requests.FailInflight(l.inflights.pop(), proposed)
	}
	if l.held != nil {
		l.held.Release()
		l.requests.FailInflight(l.heldInflight, waiting)
		l.held, l.heldInflight = nil, nil
	}
	l.batcher.Drain(func(c api.Completion) { l.requests.Refuse(c, waiting) })
}

// fullTicks is how long the log may stay full before clients are rejected. If snapshots are failing, clients are
// rejected immediately.
const fullTicks = 500

// checkLogFull rejects queued blocks when the log is full, here or on other nodes, and only a snapshot can free space.
// Clients get an error with the reason instead of waiting indefinitely.
func (l *Loop) checkLogFull() {
	if l.full = ""; !l.core.Choked() {
		l.fullSince = 0
		l.shared.logFull.Store(false)
		return
	}
	l.shared.logFull.Store(true)
	if l.fullSince == 0 {
		l.fullSince = l.clock.ticks
	}
	if why := l.snapshots.Fault(); why != "" {
		l.full = "snapshots fail: " + why
	} else if l.clock.ticks-l.fullSince >= fullTicks {
		l.full = "snapshots are slow, or fail at other nodes: see their status"
	}
	if l.full == "" || !l.leading {
		return
	}
	if l.held != nil {
		l.held.Release()
		for _, c := range l.heldInflight.Waiters {
			l.requests.RefuseLogFull(c, l.full)
		}
		request.PutInflight(l.heldInflight)
		l.held, l.heldInflight = nil, nil
	}
	l.batcher.Drain(func(c api.Completion) { l.requests.RefuseLogFull(c, l.full) })
	for l.gathering {
		l.gather(math.MaxInt)
	}
}

// add gives a client's block to the batcher, or rejects it.
func (l *Loop) add(e *event) {
	status := l.notLeading()
	switch refusal := l.host.Refusal(e.frame.Len()); {
	case refusal != wire.StatusOK && (l.leading || l.core.Status().Leader == 0):
		// The log cannot be written, for example because the disk is full, so reject the new block. A leader keeps the
		// blocks that it has already queued, and steps down if the problem lasts too long.
		status = refusal
	case l.leading && l.full != "":
		e.frame.Release()
		l.requests.RefuseLogFull(e.done, l.full)
		return
	case l.leading:
		if plant.Is(plant.ExpiredProposed) && e.until != 0 && l.now >= e.until {
			l.late(e.done)
			e.done, e.until = api.CompletionFunc(func(*api.Result) {}), 0
		}
		l.chargeBatches()
		item := batching.Item[api.Completion]{Frame: e.frame, Block: e.block, Waiter: e.done, Expires: e.until}
		if !l.memory.batches.Full() && l.batcher.Add(e.at, item) {
			l.arrived += e.block.Count()
			l.pacer.queued(l.now, e.block, e.at)
			return
		}
		l.requests.Count.Busy.Inc()
		status = wire.StatusBusy
	}
	e.frame.Release()
	l.requests.Refuse(e.done, status)
}

// gather moves up to n commands from the gatherer to the batcher. The commands are rejected if this node is not the
// leader or has no space for them.
func (l *Loop) gather(n int) {
	if len(l.gathered) == 0 {
		l.gathering = false // clear the flag before draining, so that a command added afterwards sets it again
		l.gathered, l.gatheredCost = l.gatherer.Drain(l.gathered)
	}
	i := 0
	for ; i < len(l.gathered) && n > 0; i++ {
		b := l.gathered[i]
		if b.Len() > n {
			b = b.Cut(n)
			i--
		}
		n -= b.Len()
		if b.Epoch != 0 && b.Epoch != l.ballot {
			b.Frame.Release()
			l.requests.Refuse(b, l.notLeading())
			continue
		}
		l.add(&event{frame: b.Frame, block: b.Seal(), done: b, at: l.now})
	}
	l.gathered = slices.Delete(l.gathered, 0, i)
	if len(l.gathered) == 0 {
		l.requests.Release(l.gatheredCost)
	}
	l.gathering = l.gathering || len(l.gathered) > 0
}
