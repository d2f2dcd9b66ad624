package tables

import (
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// DefaultMemory is shared by the stores of a process that were given no budget.
var DefaultMemory = &upkeep.StoreMemory{Limit: 256 << 20}

// Buffers is the part of a budget that the write buffers of its stores share. When their uncommitted writes take a third
// of it, the store with the most must commit. The rest is for the buffers that are being written, and for the batches that
// arrive meanwhile.
type Buffers struct {
	Limit int64

	Stores  aligned.Int64 // how many share Limit
	Used    aligned.Int64
	Flushes atomic.Int32 // buffers that are being written

	mu      sync.Mutex
	filling []*Buffer // the buffers that hold writes, and are not full
	dirty   int64     // the sum of their sizes
}

// Buffer is what Buffers knows of one store's uncommitted writes.
type Buffer struct {
	Wake func() // makes the store look at Full soon; it is nil if the store cannot be woken

	size int64 // guarded by Buffers.mu; 0 unless the buffer is in Buffers.filling
	full atomic.Bool
}

// Full reports whether the store must commit.
func (b *Buffer) Full() bool { return b.full.Load() }

// Resize records the size of b. Once b is full, it stays so until its size is 0.
func (p *Buffers) Resize(b *Buffer, size int64) {
	if largest := p.resize(b, size); largest != nil && largest != b && largest.Wake != nil {
		largest.Wake()
	}
}

// resize returns the buffer that has become full, or nil.
func (p *Buffers) resize(b *Buffer, size int64) (largest *Buffer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if size > 0 && b.Full() {
		return nil
	}
	b.full.Store(false)
	p.set(b, size)
	if size == 0 || p.dirty < p.Limit/3 {
		return nil
	}
	largest = b
	for _, other := range p.filling {
		if other.size > largest.size {
			largest = other
		}
	}
	p.set(largest, 0)
	largest.full.Store(true)
	return largest
}

func (p *Buffers) set(b *Buffer, size int64) {
	if b.size == 0 && size > 0 {
		p.filling = append(p.filling, b)
	} else if b.size > 0 && size == 0 {
		i := slices.Index(p.filling, b)
		p.filling = slices.Delete(p.filling, i, i+1)
	}
	p.dirty += size - b.size
	b.size = size
}
