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

// TestHistogramSummary checks the maximum and the mean, and that a reset leaves nothing of them behind.
func TestHistogramSummary(t *testing.T) {
	h := newHistogram()
	for _, most := range []int64{1e9, 1000} {
		for range 99_999 {
			h.Record(10)
		}
		h.Record(most)
		if l := h.read(true); l.Max < most || l.Max > most+most/1000 || l.Mean != (999_990+most)/100_000 {
			t.Errorf("with a maximum of %d: %+v", most, l)
		}
	}
	if l := h.read(false); l != (Latency{}) {
		t.Errorf("after a reset: %+v", l)
	}
}
