package kv

import (
	"bytes"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// executor executes commands and answers queries. Both stores embed it, so they cannot disagree about a result.
type executor struct {
	head
	store    store
	inMemory *memory // the store, or nil if it is on disk
	err      error   // the store's first error, after which the state is unusable

	feeds     feeds
	lockWaits lockWaits
	lockQueue lockQueue
	propose   func(cmd []byte) // see upkeep.Growth.UseProposer; it is nil if the engine has given none

	quorumTime func() (unixNano int64, ok bool) // see UseQuorumTime; it is nil without an engine

	header  upkeep.Header // of the current command; zero if it has none
	handled int           // the keys that its step has handled

	left   int    // bytes still available for the current block's results
	work   int    // units still available for the steps of the current batch; see workMax
	next   item   // the state that change is writing
	result []byte // buffer for the current command's result
	part   []byte // buffer for the result of one command within a multi
	list   []byte // buffer for a list of receipts
	sum    [8]byte
}

// These constants limit the bytes of values returned for one block and for one batch. A value beyond the limit is
// omitted (StatusTooLarge). Without the limits, many gets of one long value could make a replica build a reply of
// gigabytes. blockResultsMax keeps a block's reply, including the result headers, small enough for the engine to keep
// for retries. The limits affect results, so they must be the same on all replicas.
const (
	blockResultsMax = wire.SessionReplyBytesMax - wire.BlockCommandsMax*16
	runResultsMax   = 4 * wire.SessionReplyBytesMax
)

// StateHash returns the chained hash over every applied slot.
func (x *executor) StateHash() uint64 { return uint64(x.hash) }

// fail records err, which may be nil, and reports whether the store has failed.
func (x *executor) fail(err error) bool {
	if x.err == nil {
		x.err = err
	}
	return x.err != nil
}

// Apply implements engine.StateMachine.
func (x *executor) Apply(s wire.Slot, b wire.Batch, out *engine.Replies) {
	x.applyBatch(s, b, out, func(blk wire.Block, out *engine.Replies) {
		for cmds := blk.Commands(); x.err == nil; {
			cmd, ok := cmds.Next()
			if !ok {
				break
			}
			x.result = x.execute(x.result[:0], cmd)
			out.Append(x.result)
		}
	})
}

// applyBatch is Apply, with a function that executes the commands of one block.
func (x *executor) applyBatch(s wire.Slot, b wire.Batch, out *engine.Replies, block func(wire.Block, *engine.Replies)) {
	x.slot, x.work, x.level = s, workMax, max(x.level, uint64(min(b.Level(), feature.Highest)))
	runLeft := runResultsMax
	for blk := range b.Blocks().All() {
		x.left = min(blockResultsMax, runLeft)
		runLeft -= x.left
		if block(blk, out); x.err != nil {
			out.Fail(x.err)
			return
		}
		runLeft += x.left
	}
	x.commands += uint64(b.Commands())
	x.hash.addRun(s, b, out)
	x.next = item{} // it points into the batch
	if len(x.feeds.all) > 0 {
		x.feeds.sweep(s)
	}
}

// Renumber is for the engine, which calls it when the slots of a recovered cluster jump to s. It lifts all later versions above
// those that the old cluster may have handed out, and ends the watches from before.
func (x *executor) Renumber(s wire.Slot) {
	x.level = max(x.level, feature.Renumbering)
	x.base = max(x.base, numbering.Version(s))
	x.slot = s
	x.floorSlot = uint64(s)
	x.feeds.reset()
}

// execute executes one command and appends its result to dst.
func (x *executor) execute(dst, cmd []byte) []byte {
	var c Command
	if !c.decode(cmd) || !x.knows(&c) {
		return appendResult(dst, StatusMalformed, 0)
	}
	if c.step.Keys != 0 {
		return x.runSized(dst, &c)
	}
	return x.run(dst, &c)
}

// run executes a valid command.
func (x *executor) run(dst []byte, c *Command) []byte {
	switch c.Op {
	case OpMulti:
		return x.multi(dst, c.Multi)
	case OpOnce:
		return x.once(dst, c)
	case OpDeletePrefix:
		return x.deletePrefix(dst, c.Key, c.Value)
	case OpCompact:
		return x.compact(dst)
	case opTick:
		if len(c.Key) > 0 {
			return x.expireKey(dst, c.Key)
		}
		return x.tick(dst, c)
	case protocol.OpAcquire, protocol.OpRelease, protocol.OpWithdraw:
		return x.beyondCeiling(x.queueRoom(), func() []byte { return x.lock(dst, c) })
	case upkeep.OpPurgeReceipts:
		return x.purgeReceipts(dst, c.number, int64(c.version))
	case upkeep.OpCeiling:
		x.setCeiling(c.number)
		return appendResult(dst, StatusOK, 0)
	case OpQuota:
		x.quota = c.number
		return appendResult(dst, StatusOK, 0)
	}
	deletes := c.Op == OpDelete || c.Op == OpDeleteIf
	var r record
	if deletes || c.Op == OpPut || c.Op == OpPutIf {
		r = x.peekCurrent(c.Key)
	} else {
		r = x.current(c.Key)
	}
	now := x.visible(r)
	switch {
	case c.conditions&ifVersion != 0 && now.version != c.version, c.conditions&ifAbsent != 0 && now.present:
		return appendResult(dst, StatusMismatch, now.version)
	case (c.Op == OpGet || deletes) && !now.present:
		return appendResult(dst, StatusNotFound, now.version)
	case c.Op == OpGet:
		return x.returning(dst, StatusOK, &now)
	case deletes:
		return appendResult(dst, StatusOK, x.change(r, c.Key, nil, false, 0))
	case c.conditions&ifAbsent != 0 && x.mayBeLock(c):
		return x.beyondCeiling(lockRoom, func() []byte { return x.put(dst, r, c.Key, c.Value, x.deadlineIn(c.number)) })
	case c.number != 0:
		return x.put(dst, r, c.Key, c.Value, x.deadlineIn(c.number))
	case c.Op == OpCAS && (now.present != c.Expect || !bytes.Equal(now.value, c.Old)):
		return x.returning(dst, StatusMismatch, &now)
	case c.Op != OpIncr:
		return x.put(dst, r, c.Key, c.Value, 0)
	case now.present && len(now.value) != 8:
		return appendResult(dst, StatusBadValue, now.version)
	}
	clear(x.sum[copy(x.sum[:], now.value):])
	le.PutUint64(x.sum[:], le.Uint64(x.sum[:])+uint64(c.Delta))
	start := len(dst)
	if dst = x.put(dst, r, c.Key, x.sum[:], now.deadline); Status(dst[start]) != StatusOK {
		return dst
	}
	return append(dst, x.sum[:]...)
}

// current returns the record of key, or nil. It first deletes the key if it has expired.
func (x *executor) current(key []byte) record {
	r := x.store.lookup(key)
	if x.expired(r) {
		x.change(r, key, nil, false, 0)
		return x.store.lookup(key)
	}
	return r
}

// peekCurrent is current for a caller that does not read the value; see store.peek.
func (x *executor) peekCurrent(key []byte) record {
	r := x.store.peek(key)
	if x.expired(r) {
		x.change(r, key, nil, false, 0)
		return x.store.peek(key)
	}
	return r
}

// put gives key a value, and appends the result. old is the key's record.
func (x *executor) put(dst []byte, old record, key, value []byte, deadline uint64) []byte {
	if old == nil && x.rows >= rowsMax {
		return appendResult(dst, StatusTooLarge, 0)
	}
	if x.limited() && x.exceeds(x.growth(old, key, len(value))) {
		return appendResult(dst, StatusQuota, x.visible(old).version)
	}
	if plant.Is(plant.WriteLost) && old != nil && x.slot%64 == 0 {
		return appendResult(dst, StatusOK, old.version()+1)
	}
	return appendResult(dst, StatusOK, x.change(old, key, value, true, deadline))
}

// change is the only function that changes a key. old is the record that the store has just returned for the key.
// change returns the new version.
func (x *executor) change(old record, key, value []byte, present bool, deadline uint64) uint64 {
	version := x.versionOf(old) + 1
	if len(x.feeds.all) > 0 {
		x.feeds.add(&item{key: key, value: value, present: present, slot: x.slot, version: version})
	}
	if m := x.inMemory; m != nil && old != nil && old.flags() == flagPresent && present && deadline == 0 &&
		!holdsReceipts(key) && m.successor == nil && m.records.fits(old, recordHeadBytes+len(key)+len(value)) {
		// A plain overwrite, for which the general path would take a fifth longer.
		x.bytes += uint64(len(value) - old.valueLen())
		old.overwrite(version, x.slot, value)
		return version
	}
	if len(x.lockWaits) > 0 {
		x.lockWaits.written(key, present)
	}
	it := &x.next
	it.key, it.value, it.present, it.deadline, it.slot, it.version = key, value, present, deadline, x.slot, version
	x.count(old, it)
	x.store.write(old, it)
	return version
}

// returning appends a result that includes the key's value. If the block's reply has no space for the value, it
// appends StatusTooLarge instead.
func (x *executor) returning(dst []byte, status Status, it *item) []byte {
	if len(it.value) > x.left {
		return appendResult(dst, StatusTooLarge, it.version)
	}
	x.left -= len(it.value)
	return append(appendResult(dst, status, it.version), it.value...)
}
