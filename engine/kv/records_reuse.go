package kv

import (
	"math/bits"
	"sync"

	"github.com/paxbench/paxbench/internal/aligned"
)

// A write to a record that a snapshot may still read goes to a copy. This file lets the copies of long records
// take less memory. A record that the snapshot has passed is overwritten in place, and a replaced record is
// reused as soon as the snapshot passes it.

// sweep follows a snapshot that reads each record once, in the order of their positions.
type sweep struct {
	// at is one more than the position that the snapshot has reached, or 0 if there is no such snapshot.
	at *aligned.Int64

	// replaced holds the records that only the snapshot can still read, by their position divided by sweepStep. The
	// first done elements are empty.
	replaced [][]record
	done     int
}

const sweepStep = 64

// swept returns the first position that a view may still read. ok is false unless the only view is a sweep.
func (m *records) swept() (pos int, ok bool) {
	if m.live.Load() != 1 { // before at, which a snapshot clears before it is released
		return 0, false
	}
	at := m.sweep.at.Load()
	return int(at - 1), at != 0
}

// hold keeps r, the former record at pos, until the sweep has passed it.
func (s *sweep) hold(pos int, r record) {
	i := pos / sweepStep
	if i >= len(s.replaced) {
		s.replaced = append(s.replaced, make([][]record, i+1-len(s.replaced))...)
	}
	s.replaced[i] = append(s.replaced[i], r)
}

// reuseSwept offers the replaced records that no view can read any more for reuse.
func (m *records) reuseSwept() {
	s := &m.sweep
	if s.replaced == nil {
		return
	}
	pos, ok := m.swept()
	if !ok && m.viewed() {
		return
	}
	for ; s.done < len(s.replaced) && (!ok || s.done < pos/sweepStep); s.done++ {
		for _, r := range s.replaced[s.done] {
			longPool(len(r)).Put(&r)
		}
		s.replaced[s.done] = nil
	}
	if !ok {
		*s = sweep{at: s.at}
	}
}

// longPools holds unused long records, in eight classes for each power of two. The garbage collector empties it.
var longPools [32 * 8]sync.Pool

func longPool(size int) *sync.Pool {
	top := bits.Len(uint(size)) - 1
	return &longPools[top*8+size>>(top-3)&7]
}

// newLong returns a long record of at least n bytes, whose head is zero.
func newLong(n int) record {
	size := roundUp(n)
	if r, ok := longPool(size).Get().(*record); ok && len(*r) >= n {
		clear((*r)[:recordHeadBytes])
		return *r
	}
	return make(record, size)
}
