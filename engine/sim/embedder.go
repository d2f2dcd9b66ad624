package sim

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates an application that embeds the nodes. It calls Group.Do on any node (Knobs.Callers), and runs a
// job on each leader (Knobs.Jobs).

// call is one call of Group.Do.
type call struct {
	o       *oracle
	epoch   wire.Ballot // epoch of the job that made the call, or 0
	slot    wire.Slot   // slot in which the reference model executed the command, or 0
	result  []byte
	refused error // an error from Do that says that the command was not executed

	order  *callOrder // nil for a job's call
	number int
	later  int // the number of the first call that began after this one returned, or 0 if it has not returned
}

// callOrder numbers the calls of Do on one Group, from 1.
type callOrder struct {
	group    *engine.Group
	begun    int
	executed int // the highest number of a call that was executed
}

// callAnywhere runs periodically. It calls Do on a random node, and sometimes gives up waiting.
func (w *world) callAnywhere() {
	w.after(w.between(0, 4*w.k.Think), w.callAnywhere)
	p := w.anyProc()
	if p.d == nil || !w.clientsActive {
		return
	}
	if r := pick(w.rng, p.reps...); len(r.calls) < w.k.Callers {
		ctx, cancel := context.WithCancel(context.Background())
		if w.chance(3) {
			w.after(w.between(0, w.timeout()), cancel)
		}
		r.calls[ctx] = cancel
		p.spawn(func() { r.do(ctx, 0); delete(r.calls, ctx) })
		p.schedule()
	}
}

// do calls Group.Do with a command that no other call has, and checks the outcome (S9).
func (r *replica) do(ctx context.Context, epoch wire.Ballot) {
	p, o, w := r.p, r.o, r.p.w
	w.note(p.id, o.g, "do", uint64(epoch), 0, 0)
	c, cmd := &call{o: o, epoch: epoch}, kv.AppendIncr(nil, []byte("calls"), int64(w.events))
	o.model.calls[string(cmd)] = c
	if r.order == nil || r.order.group != groupOf(r.d) {
		r.order = &callOrder{group: groupOf(r.d)}
	}
	order := r.order
	order.begun++
	c.number = order.begun
	if epoch == 0 {
		c.order = order
	}
	result, err := groupOf(r.d).Do(ctx, cmd)
	c.later = order.begun + 1
	switch {
	case errors.Is(err, engine.ErrUnknown):
		w.counts["calls with an unknown end"]++
	case err != nil:
		w.counts["calls refused"]++
		if c.refused = err; c.slot != 0 {
			w.fail("S9", p.id, c.slot, "Do returns %q for a command that was executed", err)
		}
	case c.slot == 0 || !bytes.Equal(result, c.result):
		w.fail("S9", p.id, c.slot, "Do returns result %x, expected %x", result, c.result)
	default:
		o.acked = max(o.acked, c.slot)
		if p.d != nil && !p.leads() {
			w.counts["calls served through a follower"]++
		}
	}
}

// executed is called when the reference model executes the call's command in slot s (S9). A job's command must
// precede the commands of all later leaders.
func (c *call) executed(w *world, s wire.Slot, blk wire.Block, result []byte) {
	switch {
	case c.slot != 0:
		w.fail("S9", 0, s, "a command of Do is executed again, after slot %d", c.slot)
	case c.refused != nil:
		w.fail("S9", 0, s, "a command is executed after Do has returned %q", c.refused)
	}
	if c.order != nil {
		if c.later != 0 && c.order.executed >= c.later {
			w.fail("S9", 0, s, "a command is executed after one that began when its call of Do had returned")
		}
		c.order.executed = max(c.order.executed, c.number)
	}
	if c.slot, c.result = s, result; blk.First() != blk.Acked() {
		w.counts["calls sent while others were in flight"]++
	}
	for _, b := range slices.Sorted(maps.Keys(c.o.barriers)) {
		if start := c.o.barriers[b]; c.epoch != 0 && b > c.epoch && start < s {
			w.fail("job", 0, s, "a job's command of epoch %v follows slot %d, where leader %v began", c.epoch, start, b)
		}
	}
}

// lead runs the group's job whenever this node leads.
func (r *replica) lead() {
	if err := groupOf(r.d).WhileLeading(context.Background(), r.job); !errors.Is(err, engine.ErrClosed) {
		r.p.w.fail("job", r.p.id, 0, "WhileLeading returns %v", err)
	}
}

// job checks the promises of Group.WhileLeading, and then executes commands until the leadership ends.
func (r *replica) job(ctx context.Context, epoch wire.Ballot) error {
	p, w := r.p, r.p.w
	w.note(p.id, r.o.g, "job", uint64(epoch), 0, 0)
	if p.d == nil { // the node is being closed
		return nil
	}
	w.counts["leader jobs"]++
	switch applied := r.d.Digest().Applied; {
	case r.working || epoch <= r.epoch || epoch.Node() != p.id:
		w.fail("job", p.id, 0, "a job starts at epoch %v; the last had %v, still running: %v", epoch, r.epoch, r.working)
	case applied < r.o.barriers[epoch]:
		w.fail("job", p.id, applied, "a job starts before slot %d is applied", r.o.barriers[epoch])
	}
	r.epoch, r.working = epoch, true
	for ctx.Err() == nil {
		if w.clientsActive {
			r.calls[ctx] = func() {}
			r.do(ctx, epoch)
			delete(r.calls, ctx)
		}
		p.wait(w.between(w.k.Think, 8*w.k.Think), ctx.Done())
	}
	r.working = false
	return ctx.Err()
}

// checkCallsEnd checks that Do returns on every member, and that exactly the leaders run their jobs (L6). It then
// cancels the calls on the other nodes.
func (w *world) checkCallsEnd() {
	var stuck *replica
	ended := func() bool {
		for _, p := range w.procs {
			for i := 0; w.working(p) && i < len(p.reps); i++ {
				stuck = p.reps[i]
				if stuck.member() && len(stuck.calls) > 0 ||
					w.k.Jobs && stuck.working != (stuck.d.Status().Role == paxos.Leader) {
					return false
				}
			}
		}
		return true
	}
	if !w.runUntil(w.now+int64(time.Minute), ended) {
		w.fail("L6", stuck.p.id, 0, "group %d: %d calls of Do have not returned; a job runs: %v: %s", stuck.o.g,
			len(stuck.calls), stuck.working, w.roles())
	}
	for _, p := range w.procs {
		for _, r := range p.reps {
			for _, cancel := range r.calls {
				cancel()
			}
		}
	}
}
