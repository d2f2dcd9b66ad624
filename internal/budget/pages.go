package budget

import "context"

// Pages is the memory for the pages that a node's watches have read, and their clients have not. It is safe for concurrent
// use.
type Pages interface {
	// Spare reports whether there is memory for a page that a watch could do without.
	Spare() bool
	// TryTake charges n bytes if that needs no wait.
	TryTake(n int64) bool
	// Take waits until it has charged n bytes, or ctx ends.
	Take(ctx context.Context, n int64) error
	// Add charges n bytes at once, or gives them back if n is negative.
	Add(n int64)
}
