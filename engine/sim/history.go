package sim

import (
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/linearizability"
	"github.com/paxbench/paxbench/wire"
)

// This file records the clients' requests and replies as a history and checks it for linearizability. That is a second,
// independent check of S10, which uses neither the reference model nor the disks. The checker is package linearizability, which
// also checks the histories of real clusters, so every schedule tests that package too.

// recorder records the history of one group.
type recorder struct {
	h *linearizability.History

	// tamper, if not nil, modifies each call before it is recorded. Only tests set it.
	tamper func(*history.Call)
}

// porcupineEvery sets how often the porcupine linearizability checker runs: on one schedule in this many. A cheaper
// check, which orders operations by log slot, runs on every schedule.
const porcupineEvery = 8

func newRecorder() recorder {
	h := linearizability.New(true)
	h.Key = func(key uint64) string { return "key-" + strconv.FormatUint(key, 10) }
	return recorder{h: h}
}

func (v *recorder) add(c *history.Call) {
	if v.tamper != nil {
		v.tamper(c)
	}
	v.h.Add(c)
}

// record adds a call to the history. A recovered cluster's clients use new keys, whose versions the judge counts from 0.
func (o *oracle) record(c *history.Call) {
	base := latest(o.model.bases, wire.Slot(c.Slot)).version
	for i := range c.Ops {
		c.Ops[i].Version -= base
	}
	o.recorder.add(c)
}

// call converts the operation to a history.Call whose return time is now.
func (op *operation) call() history.Call {
	return history.Call{Client: uint32(op.c.id), Invoke: op.since, Return: op.c.w.now, Session: uint64(op.session),
		First: uint64(op.first), Count: uint32(op.count)}
}

// commands decodes the block's commands into history operations.
func (op *operation) commands() (ops []history.Op) {
	if op.c.w.usesLevel1() {
		return nil
	}
	blk, _, err := wire.ParseBlock(op.block)
	must(err)
	for cmd := range blk.Commands().All() {
		c, _ := kv.DecodeCommand(cmd)
		o := history.Op{At: uint32(len(ops)), Kind: c.Op, Key: keyNumber(string(c.Key)), Delta: c.Delta}
		switch c.Op {
		case kv.OpPut:
			o.Arg = history.ValueOf(c.Value)
		case kv.OpCAS:
			o.Arg = history.ValueOf(c.Value)
			if c.Expect {
				o.Old = history.ValueOf(c.Old)
			}
		}
		ops = append(ops, o)
	}
	return ops
}

func keyNumber(name string) uint64 {
	n, err := strconv.ParseUint(strings.TrimPrefix(name, "key-"), 10, 64)
	must(err)
	return n
}

// recordReply records the first reply to a block.
func (op *operation) recordReply(r *wire.Reply) {
	c := op.call()
	c.Slot, c.Index = uint64(r.Slot), r.Index
	if op.kind == opBlock {
		c.Ops = op.commands()
		results := r.Iter()
		for i := range c.Ops {
			if result, _ := results.Next(); !c.Ops[i].Take(result) {
				op.c.w.fail("S10", 0, r.Slot, "the result of command %d of block %d of session %d is malformed: %x", i,
					op.first, op.session, result)
			}
		}
	}
	op.c.o.record(&c)
}

// recordAnswer returns a function that adds a read to the history. The caller runs that function when the answer
// reaches the client. The answer is copied, because *a is valid only until recordAnswer returns.
func (op *operation) recordAnswer(a *wire.Answers) (arrived func()) {
	var ops []history.Op
	it := a.Iter()
	for i, key := range op.keys[:a.Count] {
		o := history.Op{At: uint32(i), Kind: kv.OpGet, Key: keyNumber(key)}
		if _, body, _ := it.Next(); !o.TakeAnswer(body) {
			op.c.w.fail("S10", 0, a.Slot, "the answer to a read is malformed: %x", body)
		}
		ops = append(ops, o)
	}
	slot := uint64(a.Slot)
	return func() {
		c := op.call()
		if c.Kind = history.Query; op.mode == wire.QueryStale {
			c.Kind = history.Stale
		}
		c.Slot, c.Ops = slot, ops
		op.c.o.record(&c)
	}
}

// recordUnknown records a block that got no reply and may or may not have executed.
func (op *operation) recordUnknown() {
	if op.kind != opBlock {
		return
	}
	c := op.call()
	c.Unknown, c.Ops = true, op.commands()
	op.c.o.record(&c)
}

// linearizable checks that the history of every group is linearizable (S10).
func (w *world) linearizable() {
	if w.usesLevel1() {
		return
	}
	for _, c := range w.clients {
		for _, op := range c.ops {
			op.recordUnknown()
		}
	}
	for _, o := range w.oracles {
		reports := []*linearizability.Report{o.recorder.h.BySlot()}
		w.counts["operations judged by slot"] += reports[0].Ops
		if w.o.Seed%porcupineEvery == 0 {
			r := o.recorder.h.ByKey(10 * time.Second)
			reports = append(reports, r)
			w.counts["keys judged by porcupine"] += r.Keys
		}
		for _, r := range reports {
			if r.Violations > 0 {
				w.fail("S10", 0, 0, "group %d, the clients' history: %d violations, first: %s", o.g, r.Violations,
					r.Findings[0])
			}
		}
	}
}
