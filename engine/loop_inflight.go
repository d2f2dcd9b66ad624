package engine

import (
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// inflight tracks a proposed batch until all its clients have been answered. The group's event loop owns it until the
// slot is chosen, and the applier owns it after that.
type inflight struct {
	slot     wire.Slot
	ballot   wire.Ballot
	waiters  []Completion // one per block, in block order
	proposed int64        // in nanotime
	learned  int64
	full     bool // more blocks were waiting than fit in the batch
}

// inflightPool recycles inflight values. The loop takes them out and the applier returns them.
var inflightPool = sync.Pool{New: func() any { return new(inflight) }}

func getInflight() *inflight { return inflightPool.Get().(*inflight) }

func putInflight(f *inflight) {
	clear(f.waiters)
	*f = inflight{waiters: f.waiters[:0]}
	inflightPool.Put(f)
}

// inflightQueue is a ring buffer of in-flight batches, sorted by slot.
type inflightQueue struct {
	ring       []*inflight // the length is a power of two
	head, tail int         // Invariant: 0 <= tail-head <= len(ring)
}

func newInflightQueue(window int) inflightQueue {
	n := 1
	for n < window {
		n *= 2
	}
	return inflightQueue{ring: make([]*inflight, n)}
}

func (q *inflightQueue) len() int { return q.tail - q.head }

func (q *inflightQueue) push(f *inflight) {
	if q.len() == len(q.ring) {
		panic(fmt.Sprintf("BUG: engine: %d in-flight batches exceed the window", q.len()))
	}
	i := q.tail
	for ; i > q.head && q.at(i-1).slot > f.slot; i-- {
		// keep the ring sorted; a batch that was moved to another slot may arrive out of order
		q.ring[i&(len(q.ring)-1)] = q.at(i - 1)
	}
	q.ring[i&(len(q.ring)-1)] = f
	q.tail++
}

func (q *inflightQueue) at(i int) *inflight { return q.ring[i&(len(q.ring)-1)] }

// remove removes and returns the batch in slot s, or returns nil if there is none.
func (q *inflightQueue) remove(s wire.Slot) *inflight {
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

func (q *inflightQueue) first() *inflight { return q.ring[q.head&(len(q.ring)-1)] }

func (q *inflightQueue) pop() *inflight {
	i := q.head & (len(q.ring) - 1)
	f := q.ring[i]
	q.ring[i] = nil
	q.head++
	return f
}
