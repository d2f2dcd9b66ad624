package batching

import (
	"sync"

	"github.com/paxbench/paxbench/internal/await"
)

// Mailbox is a multi-producer, single-consumer queue, bounded by item count and by bytes. The consumer takes all items
// at once by swapping its empty slice for the full one, so the lock is held only briefly regardless of the number of
// items. The two backing arrays are reused, so nothing is allocated once they reach their working size, which itemsMax
// limits.
//
// A channel would instead cost a lock and possibly a wake-up per item on both sides. It also cannot be bounded by
// bytes, and it allocates its full capacity up front.
//
// Any goroutine may call Put, PutUrgent, Len and Close. Only the consumer may call Wait and Swap.
type Mailbox[T any] struct {
	itemsMax int
	bytesMax int
	wake     chan struct{}
	notify   func() // if not nil, called instead of sending to wake

	mu     sync.Mutex
	queue  []T
	bytes  int // sum of the sizes passed to Put for the queued items
	closed bool
}

// NewMailbox returns a mailbox that holds up to itemsMax items totalling up to bytesMax bytes. Both limits must be
// positive. An empty mailbox accepts an item larger than bytesMax, which could otherwise never be delivered, so the
// real limit is max(bytesMax, the largest item).
func NewMailbox[T any](itemsMax, bytesMax int) *Mailbox[T] {
	if itemsMax <= 0 || bytesMax <= 0 {
		panic("BUG: batching: mailbox without bounds")
	}
	return &Mailbox[T]{itemsMax: itemsMax, bytesMax: bytesMax, wake: make(chan struct{}, 1)}
}

// Notify makes the mailbox call fn instead of signalling the channel of Wait, for a consumer that has no goroutine of
// its own. fn must not block, and must arrange a later call to Swap. Call Notify before the mailbox is used.
func (m *Mailbox[T]) Notify(fn func()) { m.notify = fn }

// Put adds v, whose size is given by bytes, and wakes the consumer. If the mailbox is full or closed, Put returns false
// without adding v. It never blocks.
func (m *Mailbox[T]) Put(v T, bytes int) bool {
	m.mu.Lock()
	n := len(m.queue)
	if m.closed || n >= m.itemsMax || n > 0 && m.bytes+bytes > m.bytesMax {
		m.mu.Unlock()
		return false
	}
	m.queue = append(m.queue, v)
	m.bytes += bytes
	m.mu.Unlock()
	if n == 0 {
		m.signal()
	}
	return true
}

// PutUrgent is like Put but ignores the limits. It is meant for items that the caller knows to be few, such as ticks,
// completions and control messages. If the mailbox is closed, it returns false without adding v.
func (m *Mailbox[T]) PutUrgent(v T) bool {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return false
	}
	n := len(m.queue)
	m.queue = append(m.queue, v)
	m.mu.Unlock()
	if n == 0 {
		m.signal()
	}
	return true
}

// signal makes sure that the wake channel holds a token. Invariant: while the queue is not empty, either the token is
// in the channel, or the consumer has received it and has not yet called Swap.
//
// Only a Put that finds the queue empty needs to signal. Swap empties the queue under the lock, so the first Put after
// it always signals, and a token that is already pending guarantees a Swap after the current Put.
func (m *Mailbox[T]) signal() {
	if m.notify != nil {
		m.notify()
		return
	}
	await.Offer(m.wake, struct{}{})
}

// Wait returns a channel that receives a token when items may be queued. After receiving it, the consumer must call
// Swap. Swap may return nothing if an earlier Swap already took the items.
func (m *Mailbox[T]) Wait() <-chan struct{} { return m.wake }

// Swap removes and returns all items in FIFO order. spare is nil or a slice from an earlier Swap that the consumer no
// longer needs. It becomes the next backing array, and is cleared so that its old items can be garbage collected.
func (m *Mailbox[T]) Swap(spare []T) []T {
	clear(spare)
	spare = spare[:0]
	m.mu.Lock()
	if len(m.queue) == 0 {
		m.mu.Unlock()
		return spare
	}
	items := m.queue
	m.queue, m.bytes = spare, 0
	m.mu.Unlock()
	return items
}

// Close makes every later Put fail, wakes the consumer and returns the remaining items so that the caller can release
// them. A second Close returns nil.
func (m *Mailbox[T]) Close() []T {
	m.mu.Lock()
	left := m.queue
	m.queue, m.bytes, m.closed = nil, 0, true
	m.mu.Unlock()
	m.signal()
	return left
}

// Closed reports whether Close was called.
func (m *Mailbox[T]) Closed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed
}

// Len returns the number of queued items and the sum of the sizes that were passed to Put.
func (m *Mailbox[T]) Len() (items, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.queue), m.bytes
}
