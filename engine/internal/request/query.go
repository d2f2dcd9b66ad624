package request

import (
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// Query is a pending read-only request, or a block of such requests. Every query is completed exactly once, by either
// Finish or Fail.
type Query struct {
	Frame   *wire.Buffer // buffer that Req points into, released when the query ends; nil if Req is a copy
	Req     []byte
	Count   int // number of queries encoded in Req (wire.Questions), or 0 for a single query
	Covered int // number of queries answered so far, counted from the start of Req
	To      Answerer
	Callers Callers     // nil if the callers never leave
	Until   int64       // deadline in nanotime, or 0 for none
	many    *queryBlock // the enclosing block of GoQuery calls, or nil

	Since      int64 // nanotime at which the query began to wait for a quorum, or then for the applier
	Confirming int64 // how long it waited for the quorum

	// Anywhere lets a node that does not lead answer a linearizable query, after asking the leader for a read index.
	Anywhere bool

	SkipSlow bool // see wire.Queries
	Skipped  int  // number of covered queries that were not run because of SkipSlow

	// These fields are set for a lease read: the lease's ballot, and the slot that must be applied before the read. See
	// replica.Lease.
	Ballot wire.Ballot
	From   wire.Slot
}

// Answerer receives the answer to a query. It is called on one of the engine's goroutines and must not block. The
// answer is valid only during the call. addr is the leader's address if the status is StatusNotLeader.
type Answerer interface {
	Answered(a *wire.Answer, addr string)
}

// Callers knows which callers of a query, or of a block of queries, have stopped waiting.
type Callers interface {
	Gone(i int) bool
}

// Gone reports whether the caller of query i of a sealed block has stopped waiting. A single query has index 0.
func (q *Query) Gone(i int) bool { return q.Callers != nil && q.Callers.Gone(i) }

// Abandoned seals q, and reports whether all its callers have stopped waiting.
func (q *Query) Abandoned() bool {
	q.Seal()
	for i := range max(q.Count, 1) {
		if !q.Gone(i) {
			return false
		}
	}
	return true
}

// Answers converts the wire.Answer for a block of queries to a wire.Answers.
func (q *Query) Answers(a *wire.Answer) wire.Answers {
	all := wire.Answers{Answer: *a}
	if a.Status == wire.StatusOK {
		all.Count = q.Covered
	}
	return all
}

// Served returns the number of queries that have been answered, once the state machine has been read.
func (q *Query) Served() uint64 { return uint64(max(q.Covered, 1) - q.Skipped) }

// Expired reports whether the query's deadline has passed.
func (q *Query) Expired(now int64) bool { return q.Until != 0 && now >= q.Until }

// cost returns the amount charged against Limits.ClientBytes while the query is pending.
func (q *Query) cost() int64 {
	if q.many != nil {
		return q.many.bytes
	}
	if q.Frame != nil {
		return FrameCost(q.Frame)
	}
	return int64(max(len(q.Req), ItemBytes))
}

// FrameCost returns the amount charged against Limits.ClientBytes for a client's frame.
func FrameCost(f *wire.Buffer) int64 { return int64(max(f.Cap(), ItemBytes)) }

// Finish completes the query with answer a.
func (q *Query) Finish(t *Tracker, a *wire.Answer) {
	q.Seal()
	t.Release(q.cost())
	addr := ""
	if a.Status == wire.StatusNotLeader {
		a.Leader, a.Epoch = t.host.Leader(), t.host.Epoch()
		addr = t.host.Addr(a.Leader)
	}
	f := q.Frame
	q.To.Answered(a, addr) // q may be recycled during this call, so don't use it afterwards
	f.Release()
}

// Fail completes the query with status s.
func (q *Query) Fail(t *Tracker, s wire.Status) {
	q.Finish(t, &wire.Answer{Status: s})
}

// ReadBatch holds queries that wait for the same slot to be applied (their read index).
type ReadBatch struct {
	Queries []*Query
	Slot    wire.Slot   // the read index, which must be applied before answering
	Epoch   wire.Ballot // ballot of the leader that took the read index
	ByLease bool        // the batch holds a single lease read
}

var readBatchPool = sync.Pool{New: func() any { return new(ReadBatch) }}

// GetReadBatch returns an empty batch.
func GetReadBatch() *ReadBatch { return readBatchPool.Get().(*ReadBatch) }

// PutReadBatch recycles a batch whose queries have been completed or passed on.
func PutReadBatch(b *ReadBatch) {
	clear(b.Queries)
	*b = ReadBatch{Queries: b.Queries[:0]}
	readBatchPool.Put(b)
}

// Fail completes all queries with status s and recycles the batch.
func (b *ReadBatch) Fail(t *Tracker, s wire.Status) {
	for _, q := range b.Queries {
		q.Fail(t, s)
	}
	PutReadBatch(b)
}

// Ask queues a query, or fails it with StatusBusy if too much client data is already queued.
func (t *Tracker) Ask(q *Query, mode wire.QueryMode) {
	if !t.Admit(q.cost()) {
		t.bytes.Add(q.cost()) // Fail releases it
		q.Fail(t, wire.StatusBusy)
		return
	}
	t.host.Route(q, mode)
}
