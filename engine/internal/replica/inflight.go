package replica

import (
	"fmt"
	"math/bits"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// inflightQueue is a ring buffer of in-flight batches, sorted by slot.
type inflightQueue struct {
	ring       []*request.Inflight // the length is a power of two
	head, tail int                 // Invariant: 0 <= tail-head <= len(ring)
	commands   int                 // in all batches
}

func newInflightQueue(window int) inflightQueue {
	return inflightQueue{ring: make([]*request.Inflight, 1<<bits.Len(uint(window-1)))}
}

func (q *inflightQueue) len() int { return q.tail - q.head }

func (q *inflightQueue) push(f *request.Inflight) {
	if q.len() == len(q.ring) {
		panic(fmt.Sprintf("BUG: engine: %d in-flight batches exceed the window", q.len()))
	}
	i := q.tail
	for ; i > q.head && q.at(i-1).Slot > f.Slot; i-- {
		// keep the ring sorted; a batch that was moved to another slot may arrive out of order
		q.ring[i&(len(q.ring)-1)] = q.at(i - 1)
	}
	q.ring[i&(len(q.ring)-1)] = f
	q.tail++
	q.commands += f.Commands
}

func (q *inflightQueue) at(i int) *request.Inflight { return q.ring[i&(len(q.ring)-1)] }

// remove removes and returns the batch in slot s, or returns nil if there is none.
func (q *inflightQueue) remove(s wire.Slot) *request.Inflight {
	for i := q.head; i < q.tail; i++ {
		f := q.at(i)
		if f.Slot != s {
			continue
		}
		for ; i > q.head; i-- {
			q.ring[i&(len(q.ring)-1)] = q.at(i - 1)
		}
		q.ring[i&(len(q.ring)-1)] = f
		return q.pop()
	}
	return nil
}

func (q *inflightQueue) first() *request.Inflight { return q.ring[q.head&(len(q.ring)-1)] }

func (q *inflightQueue) pop() *request.Inflight {
	i := q.head & (len(q.ring) - 1)
	f := q.ring[i]
	q.ring[i] = nil
	q.head++
	q.commands -= f.Commands
	return f
}
