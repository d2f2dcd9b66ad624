package wire

import (
	"fmt"
	"math/bits"
	"sync"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/machine"
	"go.uber.org/atomic"
)

// Buffer is a pooled, reference-counted byte buffer. Get returns it with one reference. Code that keeps a buffer beyond
// the current call must call Retain, and must call Release once per reference. The last Release returns the memory to
// its pool, which invalidates every slice that points into it.
//
// Retain and Release are safe for concurrent use. A single owner writes the bytes before sharing the buffer; after that
// they are read-only.
type Buffer struct {
	b     []byte
	refs  atomic.Int32
	class int8 // size class of b (see classSize), or -1 if the buffer is not pooled
}

// The size classes are the powers of two and their midpoints, from 128 B to 24 MiB, so at most a third of a buffer is
// unused. That matters because the log holds one buffer per vote for a long time.
const (
	classMinBits = 7
	classMaxBits = 24
	classCount   = (classMaxBits - classMinBits + 1) * 2
)

var pools [classCount]sync.Pool

// outstanding counts the buffers in use. Maintaining it costs one atomic add per Get and one per final Release.
var outstanding aligned.Int64

// Outstanding returns the number of unreleased buffers in the process. Tests use it to check for leaks after Close.
func Outstanding() int64 { return outstanding.Load() }

// classSize returns the capacity in bytes of the buffers of class c.
func classSize(c int) int {
	base := 1 << (classMinBits + c/2)
	return base + (c&1)*(base/2)
}

// classFor returns the smallest class that holds n bytes, or -1 if n is too large for any class.
func classFor(n int) int {
	if n <= 1<<classMinBits {
		return 0
	}
	top := bits.Len(uint(n-1)) - 1 // 1<<top < n <= 1<<(top+1)
	if top > classMaxBits {
		return -1
	}
	c := (top - classMinBits) * 2
	if n <= 1<<top+1<<(top-1) {
		c++
	} else {
		c += 2
	}
	if c >= classCount {
		return -1
	}
	return c
}

// Get returns an empty buffer with one reference and a capacity of at least n bytes.
func Get(n int) *Buffer {
	outstanding.Add(1)
	b := fromPool(n)
	b.refs.Store(1)
	return b
}

// fromPool returns an empty buffer with no references and space for n bytes. It allocates one if the pool is empty.
func fromPool(n int) *Buffer {
	c := classFor(n)
	if c < 0 {
		return &Buffer{b: make([]byte, 0, n), class: -1}
	}
	if v := pools[c].Get(); v != nil {
		b := v.(*Buffer)
		b.b = b.b[:0]
		return b
	}
	return allocate(c)
}

// Small buffers are allocated together, in slabs of slabBytes. A buffer counts as small if at least slabBuffersMin of
// them fit in a slab.
const (
	slabBytes      = 16 << 10
	slabBuffersMin = 16
)

// allocate returns a new buffer of class c. For a small class it allocates an entire slab and puts the other buffers in
// the pool. The log retains one buffer per vote, usually a small one, so between snapshots every slot needs a new
// buffer. Without slabs that would cost two allocations per slot on every node. A slab is freed once none of its
// buffers is referenced.
func allocate(c int) *Buffer {
	size := classSize(c)
	n := slabBytes / size
	if n < slabBuffersMin {
		return &Buffer{b: machine.MakeHuge[byte](size)[:0], class: int8(c)}
	}
	buffers, bytes := make([]Buffer, n), machine.MakeHuge[byte](n*size)
	for i := range buffers {
		b := &buffers[i]
		b.b, b.class = bytes[i*size:i*size:(i+1)*size], int8(c)
		if i > 0 {
			pools[c].Put(b)
		}
	}
	return &buffers[0]
}

// recycle returns an unreferenced buffer to the pool for its class.
func (b *Buffer) recycle() {
	poison(b)
	if b.class >= 0 {
		pools[b.class].Put(b)
	}
}

// GetCopy returns a buffer with one reference that holds a copy of p.
func GetCopy(p []byte) *Buffer {
	b := Get(len(p))
	b.b = append(b.b, p...)
	return b
}

// Bytes returns the content without copying it. The slice is valid until the last Release or until the buffer grows.
func (b *Buffer) Bytes() []byte {
	b.assertLive("Bytes")
	return b.b
}

// Len returns the length of the content in bytes.
func (b *Buffer) Len() int { return len(b.b) }

// Cap returns the capacity in bytes.
func (b *Buffer) Cap() int { return cap(b.b) }

// Append appends p, which may point into the buffer itself. Only the owner may call it, before sharing the buffer. If
// the buffer has to grow, slices obtained earlier become invalid.
func (b *Buffer) Append(p []byte) {
	b.assertExclusive("Append")
	if cap(b.b)-len(b.b) >= len(p) {
		b.b = append(b.b, p...)
		return
	}
	old := b.enlarge(len(p))
	b.b = append(b.b, p...)
	old.recycle() // only after the copy, because p may point into the old array
}

// Extend appends n bytes of unspecified content and returns them for writing. As with Append, slices obtained earlier
// may become invalid.
func (b *Buffer) Extend(n int) []byte {
	b.Grow(n)
	l := len(b.b)
	b.b = b.b[:l+n]
	return b.b[l:]
}

// Grow ensures capacity for n more bytes. As with Append, slices obtained earlier may become invalid.
func (b *Buffer) Grow(n int) {
	b.assertExclusive("Grow")
	if cap(b.b)-len(b.b) < n {
		b.enlarge(n).recycle()
	}
}

// enlarge moves the content to an array with space for n more bytes. It returns the old array, which the caller must
// recycle.
//
// The built-in append would leave the old array to the garbage collector. A buffer that collects many replies outgrows
// its class on every use, so each use would create garbage and drain the pool.
func (b *Buffer) enlarge(n int) (old *Buffer) {
	need := len(b.b) + n
	if classFor(need) < 0 { // above the largest class, grow by at least a quarter to amortise copying
		need = max(need, cap(b.b)+cap(b.b)/4)
	}
	old = fromPool(need)
	old.b = append(old.b, b.b...)
	b.b, old.b = old.b, b.b
	b.class, old.class = old.class, b.class
	return old
}

// SetBytes replaces the content with p, which must be the result of appending to Bytes()[:k] for some k.
func (b *Buffer) SetBytes(p []byte) {
	b.assertExclusive("SetBytes")
	b.b = p
	b.unpoolIfReallocated()
}

// unpoolIfReallocated marks the buffer as not pooled if append has replaced its array. All buffers in a pool must have
// the same capacity.
func (b *Buffer) unpoolIfReallocated() {
	if b.class >= 0 && cap(b.b) != classSize(int(b.class)) {
		b.class = -1
	}
}

// Retain adds a reference.
func (b *Buffer) Retain() *Buffer {
	if b.refs.Add(1) <= 1 {
		panic("BUG: wire: Retain of a released buffer")
	}
	return b
}

// Release drops one reference. It does nothing if b is nil.
func (b *Buffer) Release() {
	if b == nil {
		return
	}
	n := b.refs.Add(-1)
	if n > 0 {
		return
	}
	if n < 0 {
		panic(fmt.Sprintf("BUG: wire: buffer released %d times too often", -n))
	}
	outstanding.Add(-1)
	b.recycle()
}

// assertLive panics if the buffer has been released. The check runs only with the invariants build tag, because Bytes
// is called on every hot path.
func (b *Buffer) assertLive(what string) {
	if invariants && b.refs.Load() <= 0 {
		panic("BUG: wire: " + what + " of a released buffer")
	}
}

// assertExclusive panics unless the buffer has exactly one reference. Otherwise another goroutine could be reading the
// bytes that the caller is about to write. The check runs only with the invariants build tag.
func (b *Buffer) assertExclusive(what string) {
	if invariants && b.refs.Load() != 1 {
		panic(fmt.Sprintf("BUG: wire: %s of a buffer with %d references", what, b.refs.Load()))
	}
}
