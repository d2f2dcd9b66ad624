package request

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// These constants limit the blocks into which Group.Go packs commands. GatherBytes includes the block header. A command
// larger than GatherBytes gets a block to itself.
const (
	// the margin lets a full block, with its last length prefix, fit in 64 KiB
	GatherBytes    = 64<<10 - 2*wire.BlockHeaderSize
	GatherCommands = 4096
	// CommandCost is the per-command overhead charged to the Tracker on top of the command's length.
	CommandCost = 32
)

// Gathered is a block of Group.Go commands that is being filled or is in flight.
type Gathered struct {
	Frame  *wire.Buffer
	Epoch  wire.Ballot // the only leadership that may propose the block, or 0 for any
	dones  []api.CommandDone
	result api.CommandResult
}

var gatheredPool = sync.Pool{New: func() any { return new(Gathered) }}

// Complete implements Completion.
func (b *Gathered) Complete(r *api.Result) {
	b.result = api.CommandResult{Slot: r.Slot, Epoch: r.Epoch}
	it, err := r.Iter(), r.Err()
	for i, d := range b.dones {
		b.result.Err, b.result.Index = err, i
		if err == nil {
			if b.result.Result, _ = it.Next(); b.result.Result == nil {
				b.result.Err = api.ErrResultLost
			}
		}
		d.CommandDone(&b.result)
	}
	b.recycle()
}

// Gatherer packs Group.Go commands into blocks, so that the loop does no per-command work. A block keeps growing until
// the loop can propose another batch, so blocks get larger as the load rises.
type Gatherer struct {
	mu     sync.Mutex
	blocks []*Gathered // waiting blocks; all but the last are full
	count  int         // number of commands in blocks
	cost   int64       // total that the waiting commands count against Limits.ClientBytes
	closed bool
	last   int // size of the first block in the last Drain
}

// Add appends a command. It returns first = true if the gatherer was empty, in which case the caller must notify the
// loop. It returns ok = false if the gatherer is closed.
func (q *Gatherer) Add(cmd []byte, epoch wire.Ballot, done api.CommandDone, cost int64) (first, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false, false
	}
	n := len(q.blocks)
	first = n == 0
	if first || len(q.blocks[n-1].dones) >= GatherCommands || q.blocks[n-1].Frame.Len()+len(cmd) > GatherBytes ||
		q.blocks[n-1].Epoch != epoch {
		b := gatheredPool.Get().(*Gathered)
		b.Epoch = epoch
		size := GatherBytes
		if first || q.blocks[n-1].Epoch != epoch {
			// start small, because thousands of groups with a few commands each would otherwise thrash the caches
			size = min(q.last, size)
		}
		b.Frame = wire.Get(max(size, len(cmd)) + 2*wire.BlockHeaderSize)
		b.Frame.Extend(wire.BlockHeaderSize)
		q.blocks = append(q.blocks, b)
		n++
	}
	b := q.blocks[n-1]
	if need := b.Frame.Len() + binary.MaxVarintLen32 + len(cmd); need > b.Frame.Cap() {
		larger := wire.Get(max(need, min(4*need, GatherBytes+2*wire.BlockHeaderSize)))
		larger.Append(b.Frame.Bytes())
		b.Frame.Release()
		b.Frame = larger
	}
	b.Frame.SetBytes(wire.AppendCommand(b.Frame.Bytes(), cmd))
	b.dones = append(b.dones, done)
	q.count++
	q.cost += cost
	return first, true
}

// Drain appends all blocks to dst and returns the amount that was charged to the Tracker for them.
func (q *Gatherer) Drain(dst []*Gathered) ([]*Gathered, int64) {
	q.mu.Lock()
	if len(q.blocks) > 0 {
		q.last = q.blocks[0].Frame.Len()
	}
	dst = append(dst, q.blocks...)
	clear(q.blocks)
	q.blocks, q.count = q.blocks[:0], 0
	cost := q.cost
	q.cost = 0
	q.mu.Unlock()
	return dst, cost
}

// Cut moves the first n commands of b to a new block.
func (b *Gathered) Cut(n int) *Gathered {
	all := b.Frame.Bytes()
	end := wire.BlockHeaderSize
	for range n {
		size, w := binary.Uvarint(all[end:])
		end += w + int(size)
	}
	first := gatheredPool.Get().(*Gathered)
	first.Frame, first.Epoch = wire.GetCopy(all[:end]), b.Epoch
	first.dones = append(first.dones, b.dones[:n]...)
	left := copy(all[wire.BlockHeaderSize:], all[end:])
	b.Frame.SetBytes(all[:wire.BlockHeaderSize+left])
	b.dones = slices.Delete(b.dones, 0, n)
	return first
}

func (b *Gathered) recycle() {
	clear(b.dones)
	*b = Gathered{dones: b.dones[:0]}
	gatheredPool.Put(b)
}

// Bytes returns the size of the waiting commands.
func (q *Gatherer) Bytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int(q.cost) - q.count*CommandCost
}

// Len returns the number of waiting commands.
func (q *Gatherer) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// Close makes all later calls to Group.Go fail.
func (q *Gatherer) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
}

// Seal writes the block's header and returns the finished block.
func (b *Gathered) Seal() wire.Block {
	wire.PutBlockHeader(b.Frame.Bytes(), 0, 0, 0, len(b.dones), b.Frame.Len()-wire.BlockHeaderSize)
	blk, _, err := wire.ParseBlock(b.Frame.Bytes())
	if err != nil {
		panic("BUG: engine: gathered block: " + err.Error())
	}
	return blk
}

// Len returns the number of commands in the block.
func (b *Gathered) Len() int { return len(b.dones) }
