package client

import (
	"context"
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/engine/internal/job"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Result is the outcome of one command or query. It and the memory it points to are valid only until the callback
// returns.
type Result struct {
	Err     error          // nil on success
	Reply   []byte         // the state machine's result or answer
	Slot    wire.Slot      // the command's slot; for a query, the last slot applied
	Index   uint32         // index of the command's block in that slot's batch
	Epoch   wire.Ballot    // ballot of the leader that answered; see wire.Reply
	Session wire.SessionID // Session and Seq are set even after an error, if the command was sent
	Seq     wire.Seq
}

// Done receives the outcome of a command or query. It is called exactly once, on one of the client's goroutines. It
// must not block and must not call Close.
type Done interface {
	Done(r *Result)
}

// DoneFunc adapts a function to the Done interface.
type DoneFunc func(r *Result)

// Done calls f.
func (f DoneFunc) Done(r *Result) { f(r) }

// BlockResult is the outcome of a block. It and the memory it points to are valid only until the callback returns.
type BlockResult struct {
	Err       error            // nil on success
	Slot      wire.Slot        // the slot in which the block was chosen
	Index     uint32           // position in the slot's batch; blocks execute in (Slot, Index) order
	Epoch     wire.Ballot      // ballot of the leader that answered; see wire.Reply
	Session   wire.SessionID   // Session and First are set even after an error, if the block was sent
	First     wire.Seq         // sequence number of the first command
	Count     int              // number of commands
	Results   wire.CommandIter // the state machine's results, in order; empty if Err is set
	SentNanos int64            // when the block was first sent (see Now), or 0 if it never was
	DoneNanos int64            // when the client learned the outcome
}

// BlockDone receives the outcome of a block. The rules for Done apply to it too.
type BlockDone interface {
	BlockDone(r *BlockResult)
}

// BlockDoneFunc adapts a function to the BlockDone interface.
type BlockDoneFunc func(r *BlockResult)

// BlockDone calls f.
func (f BlockDoneFunc) BlockDone(r *BlockResult) { f(r) }

// Go proposes cmd and returns immediately. Unless it returns an error, done is called later. The caller may reuse cmd
// as soon as Go returns. The possible errors are ErrBusy, ErrClosed and ErrTooLarge. Go does not allocate once the
// client has reached its peak concurrency.
func (c *Client) Go(cmd []byte, done Done) error {
	if len(cmd) > wire.CommandBytesMax {
		return errBlockTooLarge
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.enqueue(cmd, done)
}

// enqueue appends a command to the block that is being filled, c.open. mu must be held.
func (c *Client) enqueue(cmd []byte, done Done) error {
	if err := c.writeErr(); err != nil {
		return err
	}
	b := c.open
	if b == nil || !b.add(&c.c, cmd) {
		if b != nil {
			if c.queue.count >= c.c.QueueBlocks {
				return ErrBusy
			}
			c.queue.push(b)
		}
		b = c.getBlock()
		b.user.b = nil
		if !b.add(&c.c, cmd) {
			panic(fmt.Sprintf("BUG: client: an empty block does not take %d bytes", len(cmd)))
		}
		b.deadline = Now() + int64(c.c.Timeout)
		c.open = b
		c.arm(c.c.closesAt(b.deadline))
	}
	b.dones = append(b.dones, done)
	c.flush()
	return nil
}

// Submit proposes a block and returns immediately. done is called later. If Submit returns an error, done is not called
// and the caller still owns the block. The possible errors are ErrBusy, ErrClosed and, for an empty block, ErrInvalid.
func (c *Client) Submit(u *Block, done BlockDone) error {
	b := u.block()
	if b.count == 0 {
		return errBlockEmpty
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.writeErr(); err != nil {
		return err
	}
	if c.queue.count >= c.c.QueueBlocks {
		return ErrBusy
	}
	u.b = nil
	b.doneAll = done
	b.deadline = Now() + int64(c.c.Timeout)
	c.arm(b.deadline)
	c.queue.push(b)
	c.flush()
	return nil
}

// Do proposes cmd and waits for its result, which the caller then owns. If ctx ends first, the error wraps both
// ErrUnknown and ctx.Err(), because the command may still be executed. If ctx has already ended, or ends while Do is
// waiting for space in the queue, the command is not sent and the error is just ctx.Err().
//
// If ctx comes from engine.Group.WhileLeading for this client's group, Do passes the command to that Group instead, so
// that it is executed in the job's leadership or never.
func (c *Client) Do(ctx context.Context, cmd []byte) ([]byte, error) {
	if len(cmd) > wire.CommandBytesMax {
		return nil, errBlockTooLarge
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if j := job.Find(ctx, func(j job.Job) bool {
		c.mu.Lock()
		uuid, members, err := c.clusterUUID, c.members, c.writeErr()
		c.mu.Unlock()
		return err == nil && j.Leads(c.c.Cluster, uuid, members, c.c.Group)
	}); j != nil {
		ctx, cancel := context.WithTimeout(ctx, c.c.Timeout)
		defer cancel()
		return j.Do(ctx, cmd)
	}
	w := c.newWaiter()
	for {
		c.mu.Lock()
		err := c.enqueue(cmd, w)
		if err == nil {
			c.mu.Unlock()
			return w.wait(ctx, true)
		}
		if err != ErrBusy {
			c.mu.Unlock()
			w.recycle()
			return nil, err
		}
		if c.space == nil {
			c.space = make(chan struct{})
		}
		space := c.space
		c.mu.Unlock()
		select {
		case <-space:
		case <-ctx.Done():
			w.recycle()
			return nil, ctx.Err()
		}
	}
}

// waiter passes a result to a goroutine that is blocked in Client.Do or Client.Query.
type waiter struct {
	pool  *sync.Pool
	state atomic.Uint32
	done  chan struct{} // capacity 1
	reply []byte
	slot  wire.Slot
	err   error
}

const (
	waiting uint32 = iota
	answered
	abandoned // the caller's context has ended
)

func (c *Client) newWaiter() *waiter {
	if w, ok := c.waiters.Get().(*waiter); ok {
		return w
	}
	return &waiter{pool: &c.waiters, done: make(chan struct{}, 1)}
}

// Done passes the result to the waiting caller, or recycles w if the caller has given up.
func (w *waiter) Done(r *Result) {
	if w.state.Load() == waiting {
		w.reply, w.slot, w.err = append([]byte(nil), r.Reply...), r.Slot, r.Err
	}
	if w.state.CompareAndSwap(waiting, answered) {
		w.done <- struct{}{}
		return
	}
	w.recycle() // the caller has stopped waiting
}

func (w *waiter) recycle() {
	w.state.Store(waiting)
	w.reply, w.slot, w.err = nil, 0, nil
	w.pool.Put(w)
}

// wait waits for the outcome or for the end of ctx. The last argument is true for a command and false for a query. If
// ctx ends first, a command's error also wraps ErrUnknown.
func (w *waiter) wait(ctx context.Context, command bool) ([]byte, error) {
	select {
	case <-w.done:
	case <-ctx.Done():
		if w.state.CompareAndSwap(waiting, abandoned) {
			if command {
				return nil, fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
			}
			return nil, ctx.Err()
		}
		<-w.done
	}
	reply, err := w.reply, w.err
	w.recycle()
	return reply, err
}
