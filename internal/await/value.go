package await

import "sync"

// This file lets goroutines follow a value that another goroutine sets.

// Value holds a value and wakes its readers when it changes. A slow reader misses intermediate values, and never delays
// the writer. The zero Value is ready to use.
type Value[T comparable] struct {
	mu      sync.Mutex
	v       T
	changed chan struct{} // nil until a reader needs it
}

// Set stores v. It does not allocate.
func (n *Value[T]) Set(v T) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if v != n.v && n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
	n.v = v
}

// Get returns the value, and a channel that is closed when the value next changes.
func (n *Value[T]) Get() (T, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.v, n.changed
}
