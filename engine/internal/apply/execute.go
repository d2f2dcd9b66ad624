package apply

import (
	"cmp"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// applyRun collects the blocks of commands that will be passed to the state machine in one Apply call. Such a "run"
// consists of consecutive blocks of one batch, none of which is a duplicate.
type applyRun struct {
	slot       wire.Slot
	waiters    []api.Completion // one per block of the batch, or nil if no local client is waiting
	payload    []byte           // the entire batch's payload
	start, end int              // the run's byte range in payload
	index      int              // index of the run's first block in the batch
	commands   int
	level      uint8 // from the batch's level block, or 0
	blocks     []runBlock
}

type runBlock struct {
	session wire.SessionID
	first   wire.Seq
}

// slot executes a chosen slot.
func (a *Applier) slot(it *item) {
	c, size := &it.chosen, int64(it.chosen.Frame.Len())
	a.shared.backlog.Release(size)
	if c.Slot <= a.applied || a.jump != nil || a.startJump(c) {
		// A snapshot that includes this slot was restored while the slot was waiting in the queue, or the log jumps over it.
		c.Frame.Release()
		if it.inflight != nil {
			a.requests.FailInflight(it.inflight, wire.StatusUnknown)
		}
		return
	}
	if c.Slot != a.applied+1 {
		panic(fmt.Sprintf("BUG: engine: slot %d handed to the applier after slot %d", c.Slot, a.applied))
	}
	var waiters []api.Completion
	if it.inflight != nil {
		waiters, a.epoch = it.inflight.Waiters, it.inflight.Ballot
	}
	before := a.sessions.Commands
	a.execute(c.Slot, c.Value, waiters)
	if a.dead { // execute has answered the waiting clients
		c.Frame.Release()
		if it.inflight != nil {
			request.PutInflight(it.inflight)
		}
		return
	}
	if a.store != nil {
		a.store.rawBytes += int64(c.Value.RawLen())
		if a.sessions.Commands != a.store.commands {
			a.snapshots.Uncommitted()
		}
	}
	if c.Value.IsMembers() || len(a.members) > 1 {
		a.members = a.members.After(c.Slot, c.Value, a.c.Alpha)
	}
	commands := int64(a.sessions.Commands - before)
	c.Frame.Release()
	a.applied, a.ballot, a.checksum = c.Slot, c.Ballot, c.Checksum
	if err := a.Replay.check(); err != nil {
		a.stopOn(err)
		if it.inflight != nil {
			request.PutInflight(it.inflight)
		}
		return
	}
	a.published()
	a.Hashes.sampleHash()
	a.Count.Slots.Inc()
	if f := it.inflight; f != nil {
		took := a.host.Now() - f.Learned
		a.c.Latency.Record(took)
		a.Count.Timed.Add(uint64(commands))
		a.Count.BatchNanos.Add(uint64(commands * (f.Proposed - f.Arrived)))
		a.Count.QuorumNanos.Add(uint64(commands * (f.Learned - f.Proposed)))
		a.Count.ApplyNanos.Add(uint64(commands * took))
		if a.c.Timed != nil {
			a.c.Timed(commands, f.Proposed-f.Arrived, f.Learned-f.Proposed, took)
		}
		request.PutInflight(it.inflight)
	}
	if len(a.Reader.waiting) > 0 {
		a.Reader.answerWaiting()
	}
	due := a.snapshots.Applied(c.Slot, size)
	if len(a.Digests.waiting) > 0 {
		a.Digests.serve()
	}
	if due {
		a.snapshot()
	} else if a.store != nil {
		a.store.commitIfDue(false)
	}
}

// published makes the applied slot and the command and session counts visible to other goroutines.
func (a *Applier) published() {
	a.Sizes.publish()
	if a.Typed.sm != nil {
		a.Typed.publish()
		a.Typed.noteDrop(false)
	}
	a.shared.commands.Store(a.sessions.Commands)
	a.shared.sessions.Store(int64(a.sessions.Len()))
	a.shared.time.Store(a.sessions.Time)
	a.shared.hashing.Store(a.sessions.Results != 0)
	a.shared.applied.Store(uint64(a.applied))
	if a.kept != nil {
		if job := a.kept.Upkeep(); (job != nil) != a.upkeeping {
			a.upkeeping = job != nil
			a.c.SetUpkeep(job)
		}
	}
}

// execute passes the new blocks of a batch to the state machine, skips duplicates, and replies to every block.
func (a *Applier) execute(slot wire.Slot, batch wire.Batch, waiters []api.Completion) {
	if batch.IsNoop() || batch.IsMembers() {
		a.Count.Noops.Inc()
		if waiters != nil {
			panic(fmt.Sprintf("BUG: engine: waiters for the no-op in slot %d", slot))
		}
		return
	}
	if batch.Compressed() {
		buf := wire.Get(batch.RawLen())
		defer buf.Release()
		plain, err := batch.Plain(buf)
		if err != nil {
			// Every replica sees the same malformed bytes, so every replica skips this slot.
			a.Count.Malformed.Inc()
			a.Skips.addSlot(slot)
			for _, w := range waiters {
				a.requests.Refuse(w, wire.StatusInvalid)
			}
			return
		}
		batch = plain
	}
	if waiters != nil && len(waiters) != batch.BlockCount() {
		panic(fmt.Sprintf("BUG: engine: %d waiters for the %d blocks of slot %d", len(waiters),
			batch.BlockCount(), slot))
	}
	r := &a.run
	r.slot, r.waiters, r.payload, r.level = slot, waiters, batch.Payload(), 0
	at, i := 0, 0
	for blk := range batch.Blocks().All() {
		a.block(i, blk, at)
		at, i = at+len(blk.Bytes()), i+1
	}
	a.flush()
	r.waiters, r.payload = nil, nil
	a.Count.Blocks.Add(uint64(i))
}

// block handles block i of the batch, which starts at byte offset at in the payload. A new block is queued in a.run for
// the next Apply call. A duplicate or rejected block is answered without being executed.
func (a *Applier) block(i int, blk wire.Block, at int) {
	id := blk.Session()
	if blk.Count() == 0 {
		a.flush()
	} else if a.Version() < a.c.VersionMin && !a.dead {
		a.stopOn(fmt.Errorf("engine: slot %d: %w", a.run.slot, CheckRetired(a.Version(), uint64(blk.Count()), a.c.VersionMin)))
	}
	switch {
	case a.dead:
		a.abandon(i)
		return
	case blk.Count() == 0:
		a.openOrClose(i, blk)
		return
	case id == 0:
		a.join(i, blk, at)
		return
	}
	v, kept, refused := a.sessions.Admit(blk, a.run.slot, i)
	if v == session.Fresh {
		a.join(i, blk, at)
		return
	}
	// One Apply call takes only adjacent blocks. This block is skipped, so execute the blocks queued before it now.
	if len(a.run.blocks) > 0 {
		if a.flush(); a.dead {
			a.abandon(i)
			return
		}
		// Check the block again, because it may be a retry of one of the blocks that were just executed.
		v, kept, refused = a.sessions.Admit(blk, a.run.slot, i)
	}
	a.Skips.add(a.run.slot, uint32(i))
	r := a.reply(blk)
	switch v {
	case session.Repeat:
		a.Count.Repeats.Inc()
		kept.Fill(r)
	case session.Refused:
		a.Count.Refused.Inc()
		r.Status, r.Slot, r.Index = refused, a.run.slot, uint32(i)
	default:
		panic(fmt.Sprintf("BUG: engine: block %d of session %d judged %d after its run was executed",
			blk.First(), id, v))
	}
	a.complete(i)
}

// openOrClose handles a block without commands. Such a block opens a session, closes one, or sets the cluster UUID,
// the level or the time.
func (a *Applier) openOrClose(i int, blk wire.Block) {
	r := a.reply(blk)
	r.Slot, r.Index, r.Empty = a.run.slot, uint32(i), true
	switch d := blk.Directive(); d.Kind {
	case wire.DirectiveUUID:
		step := wire.FoundingStep(d.Arg)
		a.applyUUID(UUID{d.Value, step != wire.FoundingOpen}, step == wire.FoundingAnew)
	case wire.DirectiveLevels, wire.DirectiveResultsReset, wire.DirectiveSchema:
		a.applyLevels(blk)
	case wire.DirectiveJump: // it counts only if it is alone in its slot; see startJump
	case wire.DirectiveTime:
		a.sessions.Time = max(a.sessions.Time, int64(d.Value))
	case wire.DirectiveTimeReset:
		a.sessions.Time = int64(d.Value)
		if a.Typed.sm != nil {
			a.Typed.hashes.next = 0
		}
	default: // a client's block, or a DirectiveSaltedOpen, which has no session either
		if blk.Session() == 0 {
			a.openSession(r, blk)
		} else if !a.sessions.Close(blk.Session()) {
			r.Status = wire.StatusSessionGone
		}
	}
	a.complete(i)
}

// join adds a block to a.run, the blocks queued for the next Apply call.
func (a *Applier) join(i int, blk wire.Block, at int) {
	r := &a.run
	if len(r.blocks) == 0 {
		r.start, r.index = at, i
	}
	r.end = at + len(blk.Bytes())
	r.commands += blk.Count()
	r.blocks = append(r.blocks, runBlock{blk.Session(), blk.First()})
}

// flush passes the blocks queued in a.run to the state machine and replies to their clients.
func (a *Applier) flush() {
	r := &a.run
	if len(r.blocks) == 0 {
		return
	}
	b := wire.Run(r.payload[r.start:r.end:r.end], len(r.blocks), r.commands).WithLevel(r.level).WithVersion(a.Version())
	a.replies.Reset(b)
	a.enter(callApply)
	if !a.setTime() && a.clocked != nil && !a.untimed {
		a.untimed = true
		a.log.Warn("the state machine has a method SetTime, but earlier commands ran without it; the engine will " +
			"call it before new commands (see engine.Clocked), so rename it if it has another purpose")
	}
	a.sm.Apply(r.slot, b, &a.sink)
	a.enter(callNone)
	if plant.Is(plant.SlowApply) {
		busyWait()
	}
	if plant.Is(plant.ThrottledApply) {
		time.Sleep(time.Duration(r.commands) * 25 * time.Microsecond)
	}
	if err := cmp.Or(a.replies.Err(), a.Typed.executed(r.slot)); err != nil {
		a.stopOn(fmt.Errorf("engine: the state machine failed to apply slot %d: %w", r.slot, err))
		for j := range r.blocks {
			a.abandon(r.index + j)
		}
		r.blocks, r.commands = r.blocks[:0], 0
		return
	}
	a.replies.Finish(r.slot)
	a.hashResults()
	if o := a.c.Observer; o != nil {
		o.Applied(r.slot, b, a.replies.Checksum())
	}
	if uint32(r.level) > a.shared.level.Load() {
		a.shared.level.Store(uint32(r.level))
	}
	bytes := 0
	a.Count.Commands.Add(uint64(r.commands)) // before the replies, so that a caller finds its command counted
	for j, rb := range r.blocks {
		bytes += a.replies.Blocks[j].Filled
		if rb.session != 0 && j >= a.replies.Evicted {
			a.remember(j)
		}
		if r.waiters != nil {
			a.answerBlock(j)
		}
	}
	a.portion.Learn(r.commands, bytes)
	if n := int64(a.portion.Commands()); n != a.shared.portion.Load() {
		a.shared.portion.Store(n)
	}
	a.sessions.Commands += uint64(r.commands)
	r.blocks, r.commands = r.blocks[:0], 0
}

// abandon answers block i after the state machine has failed. The other replicas still execute the block.
func (a *Applier) abandon(i int) {
	if a.run.waiters != nil {
		a.requests.Refuse(a.run.waiters[i], wire.StatusUnknown)
	}
}

// reply resets a.result to an empty reply for blk and returns the reply.
func (a *Applier) reply(blk wire.Block) *wire.Reply {
	a.result = api.Result{Reply: wire.Reply{Count: uint32(blk.Count()), Session: blk.Session(), First: blk.First()}}
	return &a.result.Reply
}

// complete delivers a.result to the client waiting for block i, if there is one.
func (a *Applier) complete(i int) {
	if a.run.waiters != nil {
		a.result.Epoch = a.epoch
		if plant.Is(plant.RepliesSwapped) {
			i = (i + 1) % len(a.run.waiters)
		}
		a.run.waiters[i].Complete(&a.result)
	}
}
