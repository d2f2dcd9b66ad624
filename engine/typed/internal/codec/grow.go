package codec

import (
	"runtime"
	"slices"
)

// growStep is how many elements Grow copies at once.
const growStep = 16 << 10

// Grow is like slices.Grow, but copies in steps. The runtime cannot interrupt a copy, so a garbage collection that begins
// during one of 50 MB would stop all other goroutines, including the leader's heartbeats.
func Grow[T any](s []T, n int) []T {
	if cap(s)-len(s) >= n {
		return s
	}
	grown := make([]T, 0, max(len(s)+n, 2*len(s)))
	for part := range slices.Chunk(s, growStep) {
		if len(grown) > 0 {
			runtime.Gosched()
		}
		grown = append(grown, part...)
	}
	return grown
}
