package history

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Limits bounds a recording. A zero field selects its default.
type Limits struct {
	// Ops is the maximum number of operations on sampled keys to record. The default is 1,000,000. Each takes about 30
	// bytes in the file and 150 bytes in the checker's memory. Calls are still recorded after the limit is reached.
	Ops uint64

	// Queue is the number of full 64 KiB buffers that may wait to be written. The default is 256.
	Queue int
}

// Frame kinds.
const (
	frameHead  = 1
	frameCalls = 2
	frameTail  = 3
)

const (
	frameHeaderSize = 20

	// bufferBytes is the size at which a buffer is flushed. The last call may take a buffer past this size.
	bufferBytes = 64 << 10

	// plainMax limits a frame's uncompressed size. It allows for a full buffer plus the largest possible call, which is
	// a block whose commands are all on sampled keys.
	plainMax = 8 << 20
)

// Writer writes a history file. Its methods may be called from any goroutine, but each Buffer belongs to a single
// goroutine.
type Writer struct {
	limits Limits
	queue  chan *chunk
	free   chan *chunk
	over   chan struct{}
	ops    aligned.Uint64
	cut    aligned.Int64
	drop   aligned.Uint64

	// The remaining fields are owned by the writing goroutine.
	dst   io.Writer
	coder *zstd.Encoder
	tail  Tail
	frame []byte
	err   error // first write error; nothing is written after it
}

// chunk holds the encoded calls for one frame that has not been written yet.
type chunk struct {
	plain  []byte
	calls  uint32
	ops    uint64
	oldest int64 // lowest Invoke of a call with operations
}

// NewWriter writes the head of a history to dst and returns a Writer for the calls.
func NewWriter(dst io.Writer, h Head, limits Limits) (*Writer, error) {
	limits.Ops = cmp.Or(limits.Ops, 1_000_000)
	limits.Queue = cmp.Or(limits.Queue, 256)
	coder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	h.Version = h.version()
	w := &Writer{limits: limits, queue: make(chan *chunk, limits.Queue), free: make(chan *chunk, limits.Queue),
		over: make(chan struct{}), dst: dst, coder: coder}
	w.cut.Store(Never)
	w.json(frameHead, h)
	if w.err != nil {
		return nil, w.err
	}
	go w.run()
	return w, nil
}

// Sampling reports whether operations on sampled keys are still being recorded. Once it returns false it always does,
// and callers may leave Call.Ops empty.
func (w *Writer) Sampling() bool { return w.cut.Load() == Never }

// cutAt stops the recording of operations and notes that those sent before t are complete.
func (w *Writer) cutAt(t int64) {
	for {
		old := w.cut.Load()
		if old <= t || w.cut.CompareAndSwap(old, t) {
			return
		}
	}
}

// Merge adds all calls from src, a complete history that another process recorded with the same time origin. Unlike
// Buffer.Add, it waits for the disk instead of dropping calls, and it ignores Limits.Ops.
//
// slack is the maximum offset between the two processes' clocks, in nanoseconds. Each call is widened by slack at both
// ends, which can hide a violation but never create one.
//
// If src is damaged, Merge adds the calls that precede the damage and returns a *DamageError.
func (w *Writer) Merge(src io.Reader, slack int64) error {
	r, err := NewReader(src)
	if err != nil {
		return err
	}
	b := w.NewBuffer()
	flush := func() {
		if b.c.calls > 0 {
			w.queue <- b.c
			b.c, b.coder = newChunk(), coder{}
		}
	}
	tail, err := r.All(func(c *Call) error {
		c.Invoke, c.Return = c.Invoke-slack, c.Return+slack
		b.c.plain = b.coder.append(b.c.plain, c)
		b.c.calls++
		b.c.ops += uint64(len(c.Ops))
		if len(b.c.plain) >= bufferBytes {
			flush()
		}
		return nil
	})
	flush()
	if err != nil {
		return err
	}
	w.drop.Add(tail.Dropped)
	if tail.Cut != Never {
		w.cutAt(tail.Cut - slack)
	}
	return nil
}

// Close writes the queued calls and the tail. All buffers must be flushed before Close and must not be used afterwards.
func (w *Writer) Close() (Tail, error) {
	close(w.queue)
	<-w.over
	w.tail.Cut, w.tail.Dropped = w.cut.Load(), w.drop.Load()
	w.json(frameTail, w.tail)
	w.coder.Close()
	return w.tail, w.err
}

// run is the writing goroutine.
func (w *Writer) run() {
	defer close(w.over)
	for c := range w.queue {
		w.write(frameCalls, c.plain, c.calls)
		w.tail.Calls += uint64(c.calls)
		w.tail.Ops += c.ops
		*c = chunk{plain: c.plain[:0]}
		await.Offer(w.free, c)
	}
}

func (w *Writer) json(kind byte, v any) {
	p, err := json.Marshal(v)
	if err != nil {
		panic("BUG: history: " + err.Error())
	}
	w.write(kind, p, 0)
}

// write writes one frame.
func (w *Writer) write(kind byte, plain []byte, calls uint32) {
	if w.err != nil {
		return
	}
	f := append(w.frame[:0], make([]byte, frameHeaderSize)...)
	f = w.coder.EncodeAll(plain, f)
	f[0] = kind
	binary.LittleEndian.PutUint32(f[4:], uint32(len(f)-frameHeaderSize))
	binary.LittleEndian.PutUint32(f[8:], uint32(len(plain)))
	binary.LittleEndian.PutUint32(f[12:], calls)
	binary.LittleEndian.PutUint32(f[16:], checksum(f))
	w.frame = f
	if _, err := w.dst.Write(f); err != nil {
		w.err = fmt.Errorf("history: %w", err)
	}
}

// checksum returns the CRC of frame f, excluding its checksum field.
func checksum(f []byte) uint32 {
	return crc32.Update(crc32.Checksum(f[:16], wire.Castagnoli), wire.Castagnoli, f[frameHeaderSize:])
}

// Buffer collects the completed calls of one goroutine.
type Buffer struct {
	w     *Writer
	coder coder
	c     *chunk
}

// NewBuffer returns an empty Buffer that feeds w.
func (w *Writer) NewBuffer() *Buffer { return &Buffer{w: w, c: newChunk()} }

func newChunk() *chunk { return &chunk{plain: make([]byte, 0, bufferBytes+4<<10), oldest: Never} }

// Add records a call. It does not retain c.
func (b *Buffer) Add(c *Call) {
	b.c.plain = b.coder.append(b.c.plain, c)
	b.c.calls++
	if n := uint64(len(c.Ops)); n > 0 {
		b.c.ops += n
		b.c.oldest = min(b.c.oldest, c.Invoke)
		if b.w.ops.Add(n) > b.w.limits.Ops {
			// Callers that see the cut omit the operations that they send from now on, all of which start after
			// c.Return.
			b.w.cutAt(c.Return)
		}
	}
	if len(b.c.plain) >= bufferBytes {
		b.Flush()
	}
}

// Flush queues the buffer's calls for writing. If the queue is full, it drops them and stops the recording of
// operations.
func (b *Buffer) Flush() {
	if b.c.calls == 0 {
		return
	}
	select {
	case b.w.queue <- b.c:
		select {
		case b.c = <-b.w.free:
			b.c.oldest = Never
		default:
			b.c = newChunk()
		}
	default:
		b.w.drop.Add(uint64(b.c.calls))
		b.w.cutAt(b.c.oldest) // no effect if the chunk held no operations
		*b.c = chunk{plain: b.c.plain[:0], oldest: Never}
	}
	b.coder = coder{}
}
