//go:build !race

package testutil

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/await"
)

var sink []byte

func allocate(objects, size int) {
	for range objects {
		sink = make([]byte, size)
	}
}

// TestCount checks that CountAllocs finds the caller's allocations and ignores periodic allocations, whatever their size.
// Otherwise a test of allocations could not fail, or would fail on a slow machine.
func TestCount(t *testing.T) {
	const objects = 1000
	for _, size := range []int{1, 8, 64} {
		if n := CountAllocs(func() { allocate(objects, size) }); n < objects*9/10 || n > objects*11/10 {
			t.Errorf("%d objects of %d bytes were counted as %d", objects, size, n)
		}
		n := CountAllocs(func() {
			done := make(chan struct{}, 1)
			await.Every(done, time.Millisecond, func() {
				if len(done) == 0 {
					allocate(objects, size)
					done <- struct{}{}
				}
			})
		})
		if n > objects/10 {
			t.Errorf("%d objects of %d bytes in periodic work were counted as %d", objects, size, n)
		}
	}
}
