package batching

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/paxbench/paxbench/wire"
)

// Config sets the limits of a Batcher. A field that is zero takes its default.
type Config struct {
	// BytesMax limits the total size of the blocks in a batch, headers included. The default is 1 MiB and the maximum
	// is wire.BatchBytesMax. A single block that exceeds the limit gets a batch of its own.
	BytesMax int
	// CommandsMax limits the number of commands in a batch. The default is 1 << 20.
	CommandsMax int
	// BlocksMax limits the number of blocks in a batch. wire.BatchBlocksMax is both the default and the maximum.
	BlocksMax int
	// Delay is how long a block may wait for more blocks to arrive while other slots are in flight. The default is not
	// to wait.
	Delay time.Duration
	// Compress enables s2 compression for batches of at least wire.CompressMin bytes, provided that it makes them
	// smaller.
	Compress bool
	// QueueBytesMax limits the memory, in bytes, of the frames that hold the queued blocks. Add rejects a block that
	// would exceed the limit. The default is 64 MiB.
	QueueBytesMax int
}

const (
	bytesMaxDefault      = 1 << 20
	commandsMaxDefault   = 1 << 20
	queueBytesMaxDefault = 64 << 20
)

// Validate returns one error that joins every problem with c, or nil if c is valid.
func (c Config) Validate() error {
	var errs []error
	bad := func(name string, v, limit int) {
		if v < 0 || v > limit {
			errs = append(errs, fmt.Errorf("batching: %s %d is outside 0..%d", name, v, limit))
		}
	}
	bad("BytesMax", c.BytesMax, wire.BatchBytesMax)
	bad("CommandsMax", c.CommandsMax, 1<<31-1)
	bad("BlocksMax", c.BlocksMax, wire.BatchBlocksMax)
	bad("QueueBytesMax", c.QueueBytesMax, min(1<<40, math.MaxInt))
	if c.Delay < 0 {
		errs = append(errs, fmt.Errorf("batching: negative Delay %v", c.Delay))
	}
	return errors.Join(errs...)
}

func (c Config) withDefaults() Config {
	c.BytesMax = cmp.Or(c.BytesMax, bytesMaxDefault)
	c.CommandsMax = cmp.Or(c.CommandsMax, commandsMaxDefault)
	c.BlocksMax = cmp.Or(c.BlocksMax, wire.BatchBlocksMax)
	c.QueueBytesMax = cmp.Or(c.QueueBytesMax, queueBytesMaxDefault)
	return c
}

// Item is a block that is waiting to be batched. Block points into Frame, and the item owns one reference to Frame.
// Waiter is whatever the batcher's owner needs in order to reply to the client.
type Item[W any] struct {
	Frame   *wire.Buffer
	Block   wire.Block
	Waiter  W
	Expires int64 // deadline in nanoseconds (see Expire), or 0 for no deadline
}

// queued is an item with its arrival time.
type queued[W any] struct {
	Item[W]
	arrived int64 // the time passed to Add, in nanoseconds
}

// Batcher queues blocks and groups them into batches in arrival order. It is not safe for concurrent use. All times are
// in nanoseconds and must come from the same monotonic clock.
type Batcher[W any] struct {
	c       Config
	queue   []queued[W]
	head    int   // index in queue of the oldest queued block
	bytes   int   // total size of the queued blocks
	cmds    int   // number of commands in the queued blocks
	held    int   // memory held by the queued frames; see Held
	soonest int64 // lower bound on the deadlines of the queued blocks
	arrival int64 // see MeanArrival
}

// New returns an empty batcher. It panics if c fails Config.Validate.
func New[W any](c Config) *Batcher[W] {
	if err := c.Validate(); err != nil {
		panic("BUG: " + err.Error())
	}
	return &Batcher[W]{c: c.withDefaults(), soonest: math.MaxInt64}
}

// Add queues a block and takes over the item's frame reference. If the block would exceed QueueBytesMax, Add returns
// false; the caller then keeps the reference and should reply "busy".
func (b *Batcher[W]) Add(now int64, it Item[W]) bool {
	size := it.Frame.Cap()
	if b.held > 0 && b.held+size > b.c.QueueBytesMax {
		return false
	}
	if len(b.queue) == cap(b.queue) && b.head > len(b.queue)/2 {
		// More than half of the array is unused, so move the items to the front instead of growing it. The cost is
		// amortised.
		n := copy(b.queue, b.queue[b.head:])
		clear(b.queue[n:])
		b.queue, b.head = b.queue[:n], 0
	}
	b.queue = append(b.queue, queued[W]{it, now})
	b.held += size
	b.bytes += len(it.Block.Bytes())
	b.cmds += it.Block.Count()
	if it.Expires != 0 {
		b.soonest = min(b.soonest, it.Expires)
	}
	return true
}

// Expire removes the expired blocks, releases their buffers and calls fn with each waiter, oldest first. Under overload
// this avoids proposing blocks whose clients have given up, which would make the blocks behind them miss their
// deadlines too. Expire scans the queue only when a deadline may have passed.
func (b *Batcher[W]) Expire(now int64, fn func(W)) {
	if now < b.soonest {
		return
	}
	b.soonest = math.MaxInt64
	kept := b.queue[:b.head]
	for i := b.head; i < len(b.queue); i++ {
		q := b.queue[i]
		switch {
		case q.Expires == 0:
		case q.Expires > now:
			b.soonest = min(b.soonest, q.Expires)
		default:
			b.held -= q.Frame.Cap()
			b.bytes -= len(q.Block.Bytes())
			b.cmds -= q.Block.Count()
			q.Frame.Release()
			fn(q.Waiter)
			continue
		}
		kept = append(kept, q)
	}
	clear(b.queue[len(kept):])
	b.queue = kept
	if b.head == len(b.queue) {
		b.queue, b.head = b.queue[:0], 0
	}
}

// Len returns the number of queued blocks and their total size.
func (b *Batcher[W]) Len() (blocks, bytes int) { return len(b.queue) - b.head, b.bytes }

// Held returns the memory, in bytes, of the queued frames. It exceeds QueueBytesMax only if the queue holds a single
// oversized frame.
func (b *Batcher[W]) Held() int { return b.held }

// Ready reports whether the caller should take a batch now, given that inFlight slots are in flight and at most window
// may be.
func (b *Batcher[W]) Ready(now int64, inFlight, window int) bool {
	waiting := len(b.queue) - b.head
	switch {
	case waiting == 0 || inFlight >= window:
		return false
	case inFlight == 0 || b.c.Delay == 0:
		return true
	case b.bytes >= b.c.BytesMax || b.cmds >= b.c.CommandsMax || waiting >= b.c.BlocksMax:
		return true
	}
	return now-b.queue[b.head].arrived >= int64(b.c.Delay)
}

// Deadline returns the time at which the oldest block will have waited for Config.Delay, which may make Ready true. ok
// is false if the queue is empty or no delay is configured.
func (b *Batcher[W]) Deadline() (nanos int64, ok bool) {
	if b.head == len(b.queue) || b.c.Delay == 0 {
		return 0, false
	}
	return b.queue[b.head].arrived + int64(b.c.Delay), true
}

// Take removes one batch from the head of the queue, which must not be empty. The batch has as many blocks as the
// limits allow, and at least one. Take returns an unsealed Accept frame with one reference (see wire.SealAccept), the
// waiters slice with the blocks' waiters appended in order, and the arrival time of the first block.
//
// Each block is copied once, into a buffer sized for the batch. A compressed batch is copied again into a smaller
// buffer, because the frame stays in the in-memory log for a long time and should not pin the larger one.
func (b *Batcher[W]) Take(waiters []W) (accept *wire.Buffer, w []W, oldest int64) {
	return b.TakeAfter(nil, waiters)
}

// TakeAfter is like Take, but starts the batch with first, which holds any number of encoded blocks without commands.
// They do not count toward the configured limits, and the caller supplies their waiters.
func (b *Batcher[W]) TakeAfter(first []byte, waiters []W) (accept *wire.Buffer, w []W, oldest int64) {
	if b.head == len(b.queue) {
		panic("BUG: batching: Take from an empty queue")
	}
	extra := countBlocks(first)
	n, queuedBytes, cmds := b.cut(min(b.c.BlocksMax, wire.BatchBlocksMax-extra),
		min(b.c.BytesMax, wire.BatchBytesMax-len(first)))
	raw := len(first) + queuedBytes
	accept = wire.NewAccept(wire.BatchHeaderSize + raw)
	p := accept.Extend(wire.BatchHeaderSize + raw)
	wire.PutBatchHeader(p, wire.BatchBlocks, wire.CompressNone, extra+n, cmds, raw, raw)
	oldest = b.queue[b.head].arrived
	var later int64 // sum over the commands of how long after the oldest they arrived
	dst := p[wire.BatchHeaderSize:]
	dst = dst[copy(dst, first):]
	for i := b.head; i < b.head+n; i++ {
		q := &b.queue[i]
		dst = dst[copy(dst, q.Block.Bytes()):]
		waiters = append(waiters, q.Waiter)
		later += (q.arrived - oldest) * int64(q.Block.Count())
		b.held -= q.Frame.Cap()
		q.Frame.Release()
		*q = queued[W]{}
	}
	b.arrival = oldest + later/int64(max(cmds, 1))
	b.bytes -= queuedBytes
	b.cmds -= cmds
	b.head += n
	if b.head == len(b.queue) {
		b.queue, b.head = b.queue[:0], 0
	}
	if b.c.Compress && raw >= wire.CompressMin {
		accept = b.compress(accept, extra+n, cmds, raw)
	}
	return accept, waiters, oldest
}

// countBlocks returns the number of blocks in p.
func countBlocks(p []byte) (n int) {
	for ; len(p) > 0; n++ {
		length := binary.LittleEndian.Uint32(p[wire.BlockHeaderSize-4:]) // the header's last field
		p = p[wire.BlockHeaderSize+length:]
	}
	return n
}

// cut returns the number of blocks, bytes and commands that go into the next batch.
func (b *Batcher[W]) cut(blocksMax, bytesMax int) (n, bytes, cmds int) {
	for _, q := range b.queue[b.head:] {
		size, count := len(q.Block.Bytes()), q.Block.Count()
		if n > 0 && (n == blocksMax || bytes+size > bytesMax || cmds+count > b.c.CommandsMax) {
			break
		}
		n, bytes, cmds = n+1, bytes+size, cmds+count
	}
	return n, bytes, cmds
}

// compress returns accept with its payload compressed, or accept itself if that would not make it smaller.
func (b *Batcher[W]) compress(accept *wire.Buffer, blocks, cmds, raw int) *wire.Buffer {
	scratch := wire.Get(s2.MaxEncodedLen(raw))
	defer scratch.Release()
	enc, ok := wire.CompressInto(scratch.Bytes(), accept.Bytes()[wire.AcceptHeadroom+wire.BatchHeaderSize:])
	if !ok {
		return accept
	}
	accept.Release()
	accept = wire.NewAccept(wire.BatchHeaderSize + len(enc))
	p := accept.Extend(wire.BatchHeaderSize + len(enc))
	wire.PutBatchHeader(p, wire.BatchBlocks, wire.CompressS2, blocks, cmds, raw, len(enc))
	copy(p[wire.BatchHeaderSize:], enc)
	return accept
}

// Drain empties the queue, for example after leadership is lost. It releases the buffers and calls fn with each waiter,
// oldest first.
func (b *Batcher[W]) Drain(fn func(W)) {
	for i := b.head; i < len(b.queue); i++ {
		q := &b.queue[i]
		q.Frame.Release()
		w := q.Waiter
		*q = queued[W]{}
		fn(w)
	}
	b.queue, b.head = b.queue[:0], 0
	b.bytes, b.cmds, b.held, b.soonest = 0, 0, 0, math.MaxInt64
}

// MeanArrival returns the mean time at which the commands of the latest batch were added.
func (b *Batcher[W]) MeanArrival() int64 { return b.arrival }
