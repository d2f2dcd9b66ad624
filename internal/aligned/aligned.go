// Package aligned wraps the 64-bit counters of go.uber.org/atomic so that they also work on 32-bit CPUs. There, an
// atomic operation panics unless its address is 8-byte aligned, which that package does not guarantee.
package aligned

import (
	std "sync/atomic"

	"go.uber.org/atomic"
)

// Int64 is an 8-byte aligned atomic.Int64.
type Int64 struct {
	_ [0]std.Int64 // the compiler aligns sync/atomic types, and with them this struct
	atomic.Int64
}

// Uint64 is an 8-byte aligned atomic.Uint64.
type Uint64 struct {
	_ [0]std.Uint64
	atomic.Uint64
}
