package kvclient

import (
	"context"
	"unsafe"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
)

// watchPages lets the HTTP API charge the watches of a Client made by Local to the node's memory budget.
type watchPages = hidden.Field[budget.Pages]

// While memory is short, a watch holds only one page at a time, of smallPageBytes or a single row. Up to freePageBytes, that
// page is not charged, so slow watches cannot hold up one whose values are small.
const (
	smallPageBytes = 2 << 10
	freePageBytes  = 10 << 10

	rowBytes = int(unsafe.Sizeof(kv.Row{}))
)

// watchMemory is one watch's charge. It is safe for concurrent use.
type watchMemory struct {
	pages budget.Pages // nil if the watch is not charged
	held  aligned.Int64
}

func (m *watchMemory) short() bool { return m.pages != nil && !m.pages.Spare() }

// add charges n bytes, or gives them back if n is negative.
func (m *watchMemory) add(n int) {
	if m.pages != nil && n != 0 {
		m.held.Add(int64(n))
		m.pages.Add(int64(n))
	}
}

func (m *watchMemory) tryTake(n int) bool {
	if !m.pages.TryTake(int64(n)) {
		return false
	}
	m.held.Add(int64(n))
	return true
}

// take returns false if ctx ends first.
func (m *watchMemory) take(ctx context.Context, n int) bool {
	if m.pages.Take(ctx, int64(n)) != nil {
		return false
	}
	m.held.Add(int64(n))
	return true
}

// release gives back what a watch that has ended still holds.
func (m *watchMemory) release() { m.add(-int(m.held.Load())) }

// admit charges an answer with that many bytes of rows, and reports whether the follower may keep it.
func (f *follower) admit(size int) bool {
	m := f.memory
	free := f.large && size <= freePageBytes
	if m.pages == nil || size <= f.charged || free {
		return true
	}
	if !m.short() || f.charged > 0 { // a follower that has waited must not starve because its row has grown
		m.add(size - f.charged)
	} else if !f.asksForLittle() || !m.tryTake(size) {
		return false
	}
	f.charged = size
	return true
}

func (f *follower) asksForLittle() bool { return f.large && f.Budget == smallPageBytes }

// makeRoom follows a refused answer. The follower asks for a small page next, or waits for memory if it did so already.
func (f *follower) makeRoom(ctx context.Context, size int) {
	if f.asksForLittle() && f.memory.take(ctx, size) {
		f.charged = size
	}
	f.large = true
}

// settle returns the charge for an admitted answer that has become these rows. The receiver of the batch gives it back.
func (f *follower) settle(rows []kv.Row) (charged int) {
	if f.charged > 0 {
		f.memory.add(cap(rows) * rowBytes)
		charged = f.charged + cap(rows)*rowBytes
	}
	f.charged = 0
	return charged
}
