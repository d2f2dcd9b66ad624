package machine

import (
	"os"
	"strings"
	"unsafe"

	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// This file asks Linux for huge pages for the engine's large allocations: log buffers, store records and the buffers
// used for disk writes.
//
// A huge page costs one page fault instead of 512, one TLB entry and one segment of a disk request. Many distributions
// provide huge pages only on request. The memory remains part of the Go heap. GODEBUG=disablethp=1 disables the
// requests, as it does for the runtime.

// HugePageBytes is the size of a huge page on most CPUs.
const HugePageBytes = 2 << 20

const (
	heapStep        = 4 << 20 // step by which the Go heap grows
	adviseThreshold = 2 << 20 // bytes allocated before huge pages are requested, so that an idle node stays small
)

var (
	off       = strings.Contains(os.Getenv("GODEBUG"), "disablethp=1")
	allocated aligned.Int64
	last      atomic.Uintptr // end address of the range most recently passed to advise
)

// MakeHuge is like make([]T, n), but also requests huge pages for that part of the heap. The request helps when the heap
// has just grown.
func MakeHuge[T any](n int) []T {
	s := make([]T, n)
	at, size := uintptr(unsafe.Pointer(unsafe.SliceData(s))), uintptr(n)*unsafe.Sizeof(s[0])
	if off || n == 0 || allocated.Add(int64(size)) <= adviseThreshold {
		return s
	}
	from, to := at&^(heapStep-1), (at+size+heapStep-1)&^(heapStep-1)
	if last.Swap(to) != to {
		advise(from, to-from)
	}
	return s
}

// HugePage returns HugePageBytes of aligned memory, backed by a single huge page if one is available.
func HugePage() []byte {
	raw := make([]byte, 2*HugePageBytes)
	skip := int(-uintptr(unsafe.Pointer(&raw[0])) & (HugePageBytes - 1))
	p := raw[skip : skip+HugePageBytes : skip+HugePageBytes]
	if !off {
		renew(p)
	}
	return p
}
