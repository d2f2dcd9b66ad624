package kv

import (
	"io"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/feature"
)

// This file holds all that a store does differently at the levels 0 to 5. No cluster runs at these levels any more, but
// a node replays the log entries that they have left, or fetches them if it lags, and saves and loads the states in
// between. Every result and every byte must stay as the release of that level produced it.

// knows reports whether the store's level has the valid command c. If not, c counts as malformed.
func (h *head) knows(c *Command) bool { return h.level >= feature.SizedSteps || h.level >= levelOf(c) }

// levelOf returns the level that has added the valid command c.
func levelOf(c *Command) uint64 {
	if c.step.Keys != 0 {
		return feature.SizedSteps
	}
	switch c.Op {
	case OpGet, OpPut, OpDelete, OpCAS, OpIncr:
		return 0
	case OpMulti:
		then, otherwise, _ := listsOf(c.Multi)
		return max(levelOfList(then), levelOfList(otherwise))
	case opTick:
		if len(c.Key) > 0 {
			return feature.SizedSteps
		}
		if c.hasSlack {
			return feature.ClockSlack
		}
	case protocol.OpAcquire, protocol.OpRelease, protocol.OpWithdraw:
		return feature.LockQueues
	case upkeep.OpCeiling:
		return feature.Shortage
	case upkeep.OpPurgeReceipts:
		return feature.ReceiptExpiry
	}
	return feature.Coordination
}

func levelOfList(list multiList) uint64 {
	for cmd := range list.all {
		if op := Op(cmd[0]); op == OpPutIf || op == OpDeleteIf {
			return feature.Coordination
		}
	}
	return 0
}

// hasSlack reports whether the result of a tick includes stepMax.
func (h *head) hasSlack() bool { return h.level >= feature.ClockSlack }

// reservesValues reports whether a multi needs space in the reply for the values that it gets.
func (h *head) reservesValues() bool { return h.level >= feature.TxnValues }

// hasLockQueues reports whether a key that looks like the entry of a lock's queue is one.
func (h *head) hasLockQueues() bool { return h.level >= feature.LockQueues }

// trustsClocks reports whether the time of every receipt counts as correct, even one far in the future.
func (h *head) trustsClocks() bool { return h.level < feature.ReceiptSkew }

// receiptsKept returns the length up to which a list keeps even old receipts.
func (h *head) receiptsKept() int {
	if h.level < feature.ReceiptExpiry {
		return protocol.ReceiptsMax
	}
	return protocol.ReceiptKept
}

// favorsPlainLocks reports whether a lock that is a conditional write may exceed the ceiling.
func (h *head) favorsPlainLocks() bool { return h.level >= feature.PlainLocks }

// hasValueFiles reports whether a store on disk keeps long values outside its tables, and their sum in its head.
func (h *head) hasValueFiles() bool { return h.level >= feature.ValueFiles }

// laterFields returns the fields that the levels above 1 have added to the stored head, up to the head's own level.
func (h *head) laterFields() (fields []*uint64) {
	if h.level >= feature.ClockSlack {
		fields = append(fields, &h.slack)
	}
	if h.level >= feature.Shortage {
		fields = append(fields, &h.ceiling)
	}
	if h.level >= feature.Renumbering {
		fields = append(fields, &h.base)
	}
	return fields
}

// numbersRows reports whether a snapshot has the format kvMagic2. At level 0 it has kvMagic, whose head lacks the sums,
// and whose rows come in order, without numbers or deadlines.
func (h *head) numbersRows() bool { return h.level > 0 }

// appendSnapshotHead appends the head in the format of its level.
func (h *head) appendSnapshotHead(dst []byte) []byte {
	if !h.numbersRows() {
		return h.append(dst, kvMagic)
	}
	return h.marshal(dst)
}

// readLevel0Head reads the head of a snapshot in the format kvMagic.
func readLevel0Head(in io.Reader) (h head, err error) {
	h.snapHead, err = readHead(in, kvMagic)
	h.nextRow = h.rows
	h.unsorted = h.rows
	return h, err
}
