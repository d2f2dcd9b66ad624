package engine

import (
	"runtime"
	"testing"
)

// bytesKept makes the allocations in TestTinyAllocations escape to the heap.
var bytesKept []*uint32

// TestTinyAllocations checks that Metrics.Mallocs counts tiny allocations individually. The runtime packs up to 16 of
// them into one object, which would hide most of them.
func TestTinyAllocations(t *testing.T) {
	const n = 10_000
	bytesKept = make([]*uint32, 0, n)
	var before, after Metrics
	runtime.GC() // a GC flushes the runtime's per-P counts of tiny allocations
	before.readProcess()
	for i := range uint32(n) {
		bytesKept = append(bytesKept, &i)
	}
	runtime.GC()
	after.readProcess()
	if counted := after.Mallocs - before.Mallocs; counted < n {
		t.Errorf("%d allocations are counted of %d", counted, n)
	}
}
