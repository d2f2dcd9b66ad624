package load

import (
	"slices"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// submission is one request to a target: a block, a single command, a query or a list of queries. Submissions are
// reused, so a client does not allocate once it has reached its peak concurrency.
type submission struct {
	driver *driver

	// The worker sets these fields before it calls the target.
	group wire.GroupID
	query bool
	list  *lane // the lane that counts this submission as a query list, or nil
	freed int64 // like driver.freed, for a list that had to wait
	count int   // number of operations
	reads int   // how many of the operations are reads
	// readAt holds the positions of the reads among the commands of a block, in ascending order. It is empty for
	// queries, which are all reads.
	readAt     []uint32
	stamp      Stamp        // the first write's stamp; the other writes follow consecutively
	keys       []uint32     // for KV, the keys of the writes, in order
	ops        []history.Op // the operations that the history records in full, in order; Complete fills in their results
	operations []*operation // empty without a workload
	continued  bool         // it began as a query, and is now a command
	// round is the time at which the client began to build the submission. In a closed loop, it decides whether the
	// operations belong to the warm-up or are measured.
	round    int64
	sent     int64
	intended []int64 // in an open loop, the due time of each operation, in ascending order

	// Complete sets these fields. The worker reads them after taking the submission from its inbox.
	done       int64
	outcome    Outcome
	err        error
	place      uint64 // the block's position in the log: slot<<16 | index within the slot's batch
	session    uint64
	first      uint64
	refused    int     // commands that the state machine rejected
	hasResults bool    // every entry of ops has its result
	lookups    Lookups // key hits and misses, not counting warm-up operations

	state atomic.Uint32
	next  *submission // next entry in the inbox
}

// The states of a submission. The normal cycle is idle, inFlight, completing and back to idle. Complete sets completing,
// and the worker sets inFlight and idle. At the end of a run, worker.abandon races with Complete to move
// the submission out of inFlight, and the winner determines the outcome.
const (
	idle       uint32 = iota
	inFlight          // passed to the target
	completing        // Complete was called, and the submission is in the worker's inbox or about to be
	abandoned         // the run ended first, so a late outcome is ignored
)

// Complete implements Completion. It reads the clock once for all operations in the submission.
func (f *submission) Complete(r *Reply) {
	if !f.state.CompareAndSwap(inFlight, completing) {
		if f.state.Load() == abandoned {
			return
		}
		panic("BUG: load: a target completed the same submission twice")
	}
	w := f.driver.worker
	f.done = w.run.now()
	f.outcome, f.err = r.Outcome, r.Err
	f.place = uint64(r.Slot)<<16 | uint64(r.Index)&0xffff
	f.session, f.first = uint64(r.Session), uint64(r.First)
	f.refused, f.hasResults, f.lookups = 0, false, Lookups{}
	f.copyResults(r)
	if f.hasLookups() && r.Outcome == Done {
		f.refused, f.hasResults = f.results(r, uint32(f.firstMeasured(w.run.measure.Load())))
	}
	w.inbox.put(f)
}

// firstMeasured returns the position of the first operation that was due at or after measure, the start of the
// measurement window. It returns f.count if there is none.
func (f *submission) firstMeasured(measure int64) int {
	switch {
	case len(f.intended) > 0:
		i, _ := slices.BinarySearch(f.intended, measure)
		return i
	case f.round >= measure:
		return 0
	}
	return f.count
}

// eachDue calls fn for the submission's operations, n at a time if they are of one kind and were due together.
func (f *submission) eachDue(fn func(read bool, due int64, n int)) {
	kinds := f.readCursor()
	for i, due := range f.intended {
		fn(kinds.isRead(uint32(i)), due, 1)
	}
	if len(f.intended) == 0 && f.reads > 0 {
		fn(true, f.sent, f.reads)
	}
	if len(f.intended) == 0 && f.writes() > 0 {
		fn(false, f.sent, f.writes())
	}
}

// isMeasured is like firstMeasured for one operation, which was due at the given time.
func (f *submission) isMeasured(due, measure int64) bool { return min(due, f.round) >= measure }

// readCursor reports which operations of a submission are reads. Call isRead once for each position, in ascending
// order.
type readCursor struct {
	all  bool
	rest []uint32
}

func (f *submission) readCursor() readCursor { return readCursor{f.query, f.readAt} }

func (c *readCursor) isRead(at uint32) bool {
	if len(c.rest) > 0 && c.rest[0] == at {
		c.rest = c.rest[1:]
		return true
	}
	return c.all
}

// writes returns the number of writes in the submission.
func (f *submission) writes() int { return f.count - f.reads }

// inbox is a lock-free stack of one worker's completed submissions. The worker always empties it in one step. It cannot
// overflow, because each submission is in it at most once. wake is signaled when a submission is added to an empty
// inbox.
type inbox struct {
	head atomic.Pointer[submission]
	wake chan struct{} // capacity 1
}

func (b *inbox) put(f *submission) {
	for {
		old := b.head.Load()
		f.next = old
		if b.head.CompareAndSwap(old, f) {
			if old == nil {
				b.poke()
			}
			return
		}
	}
}

// poke wakes the worker.
func (b *inbox) poke() {
	await.Offer(b.wake, struct{}{})
}

// drain empties the inbox and returns the submissions as a linked list, oldest first.
func (b *inbox) drain() *submission {
	var oldest *submission
	for f := b.head.Swap(nil); f != nil; {
		f.next, oldest, f = oldest, f, f.next
	}
	return oldest
}
