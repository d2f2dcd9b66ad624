package engine

import (
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// inflight tracks a batch from leaving the batcher until its last reply. The loop owns it until the slot is chosen, and
// the applier after that.
type flight struct {
	slot     wire.Slot
	ballot   wire.Ballot
	waiters  []Completion // one per block, in block order
	proposed int64        // in nanotime
	learned  int64
	full     bool // more blocks were waiting than fit in the batch
}

// inflightPool recycles inflight values. The loop takes them out and the applier returns them.
var flightPool = sync.Pool{New: func() any { return new(flight) }}

func getFlight() *flight { return flightPool.Get().(*flight) }

func putFlight(f *flight) {
	clear(f.waiters)
	*f = flight{waiters: f.waiters[:0]}
	flightPool.Put(f)
}

// inflightQueue is a ring buffer of in-flight batches, sorted by slot.
type flightQueue struct {
	ring       []*flight // the length is a power of two
	head, tail int       // Invariant: 0 <= tail-head <= len(ring)
}

func newFlightQueue(window int) flightQueue {
	n := 1
	for n < window {
		n *= 2
	}
	return flightQueue{ring: make([]*flight, n)}
}

func (q *flightQueue) len() int { return q.tail - q.head }

func (q *flightQueue) push(f *flight) {
	if q.len() == len(q.ring) {
		panic(fmt.Sprintf("BUG: engine: %d flights exceed the window", q.len()))
	}
	i := q.tail
	for ; i > q.head && q.at(i-1).slot > f.slot; i-- { // out of order only if a batch has moved to another slot
		q.ring[i&(len(q.ring)-1)] = q.at(i - 1)
	}
	q.ring[i&(len(q.ring)-1)] = f
	q.tail++
}

func (q *flightQueue) at(i int) *flight { return q.ring[i&(len(q.ring)-1)] }

// remove removes and returns the batch in slot s, or returns nil if there is none.
func (q *flightQueue) remove(s wire.Slot) *flight {
	for i := q.head; i < q.tail; i++ {
		f := q.at(i)
		if f.slot != s {
			continue
		}
		for ; i > q.head; i-- {
			q.ring[i&(len(q.ring)-1)] = q.at(i - 1)
		}
		q.pop()
		return f
	}
	return nil
}

func (q *flightQueue) first() *flight { return q.ring[q.head&(len(q.ring)-1)] }

func (q *flightQueue) pop() *flight {
	i := q.head & (len(q.ring) - 1)
	f := q.ring[i]
	q.ring[i] = nil
	q.head++
	return f
}
