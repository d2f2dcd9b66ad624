package machine

import (
	"bytes"
	"runtime"
	"testing"
	"unsafe"
)

// Page must return aligned memory, or direct I/O would fail. The madvise calls must not discard the contents of
// neighbouring allocations.
func TestAdviceChangesNoByte(t *testing.T) {
	var kept [][]byte
	for range 8 {
		page := HugePage()
		if at := uintptr(unsafe.Pointer(&page[0])); at%HugePageBytes != 0 || len(page) != HugePageBytes {
			t.Fatalf("%d bytes at %#x", len(page), at)
		}
		for _, p := range [][]byte{page, MakeHuge[byte](1<<20 + 1), MakeHuge[byte](0)} {
			for i := range p {
				p[i]++
			}
			kept = append(kept, p)
		}
		runtime.GC()
	}
	for i, p := range kept {
		if bytes.Count(p, []byte{1}) != len(p) {
			t.Errorf("piece %d has changed", i)
		}
	}
}
