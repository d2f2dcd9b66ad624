package engine

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// CommandResult is the outcome of a call to Group.Go, GoQuery or GoBarrier. The struct and its Result bytes are valid
// only until CommandDone returns.
type CommandResult struct {
	// Err is nil if the command was executed. ErrUnknown means that it may have been executed, and any other error that
	// it was not.
	Err    error
	Result []byte      // the state machine's result
	Slot   wire.Slot   // the slot in which the command was chosen
	Epoch  wire.Ballot // the ballot of the leader that replied; see wire.Reply
	// Index is this result's position, starting at 0, within a series of results that the engine delivers without a
	// pause. A caller that measures latency can read the clock once, when Index is 0, and reuse that time for the
	// series.
	Index int
}

// CommandDone receives the outcome of a call to Group.Go, GoQuery or GoBarrier. Its method is called exactly once, on
// one of the engine's goroutines, and must not block. It may call Go.
type CommandDone interface {
	CommandDone(r *CommandResult)
}

// These constants limit the blocks into which Group.Go packs commands. gatherBytes includes the block header. A command
// larger than gatherBytes gets a block to itself.
const (
	// the margin lets a full block, with its last length prefix, fit in 64 KiB
	gatherBytes    = 64<<10 - 2*wire.BlockHeaderSize
	gatherCommands = 4096
	// gatherCost is the per-command overhead charged to clientBytes on top of the command's length.
	gatherCost = 32
)

// gathered is a block of Group.Go commands that is being filled or is in flight.
type gathered struct {
	frame  *wire.Buffer
	dones  []CommandDone
	result CommandResult
}

var gatheredPool = sync.Pool{New: func() any { return new(gathered) }}

// Complete implements Completion.
func (b *gathered) Complete(r *Result) {
	b.result = CommandResult{Err: r.Err(), Slot: r.Slot, Epoch: r.Epoch}
	it := r.Iter()
	for i, d := range b.dones {
		b.result.Result, b.result.Index = nil, i
		if b.result.Err == nil {
			if b.result.Result, _ = it.Next(); b.result.Result == nil { // this result and all later ones were dropped
				b.result.Err = ErrResultLost
			}
		}
		d.CommandDone(&b.result)
	}
	b.recycle()
}

// gatherer packs Group.Go commands into blocks, so that the loop does no per-command work. A block keeps growing until
// the loop can propose another batch, so blocks get larger as the load rises.
type gatherer struct {
	mu     sync.Mutex
	blocks []*gathered // waiting blocks; all but the last are full
	count  int         // number of commands in blocks
	cost   int64       // total that the waiting commands count against Limits.ClientBytes
	closed bool
}

// Go is the asynchronous form of Propose. It returns immediately, and calls done exactly once unless it returns an
// error. The caller may reuse cmd after Go returns. A command is executed at most once, and commands submitted by one
// goroutine are executed in order. Go does not allocate in steady state.
//
// It returns ErrTooLarge, ErrBusy or ErrClosed. In all three cases the command is not executed.
func (g *Group) Go(cmd []byte, done CommandDone) error {
	if len(cmd) > wire.CommandBytesMax {
		return fmt.Errorf("%w: command of %d bytes, limit %d", ErrTooLarge, len(cmd), wire.CommandBytesMax)
	}
	cost := int64(len(cmd)) + gatherCost
	if g.clientBytes.Add(cost) > g.node.limits.ClientBytes {
		g.clientBytes.Sub(cost)
		g.count.busy.Inc()
		return ErrBusy
	}
	first, ok := g.gatherer.add(cmd, done, cost)
	if !ok {
		g.clientBytes.Sub(cost)
		return ErrClosed
	}
	if first {
		// this fails only during shutdown, and loop.shutdown then calls done
		g.mailbox.PutUrgent(event{kind: eventGathered})
	}
	return nil
}

// add appends a command. It returns first = true if the gatherer was empty, in which case the caller must notify the
// loop. It returns ok = false if the gatherer is closed.
func (q *gatherer) add(cmd []byte, done CommandDone, cost int64) (first, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false, false
	}
	n := len(q.blocks)
	first = n == 0
	if first || len(q.blocks[n-1].dones) >= gatherCommands || q.blocks[n-1].frame.Len()+len(cmd) > gatherBytes {
		b := gatheredPool.Get().(*gathered)
		b.frame = wire.Get(max(gatherBytes, len(cmd)) + 2*wire.BlockHeaderSize)
		b.frame.Extend(wire.BlockHeaderSize)
		q.blocks = append(q.blocks, b)
		n++
	}
	b := q.blocks[n-1]
	b.frame.SetBytes(wire.AppendCommand(b.frame.Bytes(), cmd))
	b.dones = append(b.dones, done)
	q.count++
	q.cost += cost
	return first, true
}

// drain appends all blocks to dst and returns the amount that was charged to clientBytes for them.
func (q *gatherer) drain(dst []*gathered) ([]*gathered, int64) {
	q.mu.Lock()
	dst = append(dst, q.blocks...)
	clear(q.blocks)
	q.blocks, q.count = q.blocks[:0], 0
	cost := q.cost
	q.cost = 0
	q.mu.Unlock()
	return dst, cost
}

// cut moves the first n commands of b to a new block.
func (b *gathered) cut(n int) *gathered {
	all := b.frame.Bytes()
	end := wire.BlockHeaderSize
	for range n {
		size, w := binary.Uvarint(all[end:])
		end += w + int(size)
	}
	first := gatheredPool.Get().(*gathered)
	first.frame = wire.GetCopy(all[:end])
	first.dones = append(first.dones, b.dones[:n]...)
	left := copy(all[wire.BlockHeaderSize:], all[end:])
	b.frame.SetBytes(all[:wire.BlockHeaderSize+left])
	b.dones = slices.Delete(b.dones, 0, n)
	return first
}

func (b *gathered) recycle() {
	clear(b.dones)
	*b = gathered{dones: b.dones[:0]}
	gatheredPool.Put(b)
}

// len returns the number of waiting commands.
func (q *gatherer) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// close makes all later calls to Group.Go fail.
func (q *gatherer) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
}

// seal writes the block's header and returns the finished block.
func (b *gathered) seal() wire.Block {
	wire.PutBlockHeader(b.frame.Bytes(), 0, 0, 0, len(b.dones), b.frame.Len()-wire.BlockHeaderSize)
	blk, _, err := wire.ParseBlock(b.frame.Bytes())
	if err != nil {
		panic("BUG: engine: gathered block: " + err.Error())
	}
	return blk
}
