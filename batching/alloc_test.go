//go:build !race

package batching

import "testing"

// This file is excluded under the race detector, which makes sync.Pool drop items at random.

// In steady state, building a batch must not allocate, with or without compression. The leader builds thousands per
// second.
func TestBatcherDoesNotAllocate(t *testing.T) {
	for _, compress := range []bool{false, true} {
		b := New[int](Config{Compress: compress})
		it := item(0, 100, 50)
		var waiters []int
		allocs := testing.AllocsPerRun(1000, func() {
			for range 10 {
				it.Frame.Retain()
				b.Add(1, it)
			}
			if !b.Ready(1, 0, 1) {
				t.Fatal("not ready")
			}
			f, w, _ := b.Take(waiters[:0])
			waiters = w
			f.Release()
		})
		it.Frame.Release()
		if allocs != 0 {
			t.Errorf("compress=%v: %v allocations for a batch of 10 blocks", compress, allocs)
		}
	}
}
