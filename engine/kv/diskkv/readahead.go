package diskkv

import "unsafe"

// readAhead prefetches the file while a cursor moves through it in sequence. bbolt turns the kernel's own read-ahead
// off, so a snapshot of a state that is not cached would wait for the disk once per page.
type readAhead struct {
	start, last uintptr // the addresses at which the current sequential run began and has arrived
	until       uintptr // the map has been prefetched up to this address
}

const (
	readAheadGap = 256 << 10 // a longer jump starts a new run
	readAheadMin = 32 << 10  // a shorter run is not prefetched
	readAheadMax = 2 << 20
)

// reached is called with each value that the cursor returns. It prefetches as much as the run has covered so far.
func (r *readAhead) reached(value []byte) {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(value)))
	if at-r.last > readAheadGap { // also true for a jump backwards
		r.start, r.until = at, at
	}
	r.last = at
	if size := min(at-r.start, readAheadMax); size >= readAheadMin && at+size/2 > r.until {
		prefetchPages(at, size)
		r.until = at + size
	}
}
