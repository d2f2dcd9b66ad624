package engine

import (
	"context"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// query is a pending read-only request, or a block of such requests. Every query is completed exactly once, by either
// query.finish or query.fail.
type query struct {
	frame   *wire.Buffer // buffer that req points into, released when the query ends; nil if req is a copy
	req     []byte
	count   int // number of queries encoded in req (wire.Questions), or 0 for a single query
	covered int // number of queries answered so far, counted from the start of req
	to      answerer
	until   int64       // deadline in nanotime, or 0 for none
	many    *queryBlock // the enclosing block of GoQuery calls, or nil

	// These fields are set for a lease read: the lease's ballot, and the slot that must be applied before the read. See
	// leaseState.
	ballot wire.Ballot
	from   wire.Slot
}

// answerer receives the answer to a query. It is called on one of the engine's goroutines and must not block. The
// answer is valid only during the call. addr is the leader's address if the status is StatusNotLeader.
type answerer interface {
	answered(a *wire.Answer, addr string)
}

// answers converts the wire.Answer for a block of queries to a wire.Answers.
func (q *query) answers(a *wire.Answer) wire.Answers {
	all := wire.Answers{Answer: *a}
	if a.Status == wire.StatusOK {
		all.Count = q.covered
	}
	return all
}

// expired reports whether the query's deadline has passed.
func (q *query) expired(now int64) bool { return q.until != 0 && now >= q.until }

// cost returns the amount charged against Limits.ClientBytes while the query is pending.
func (q *query) cost() int64 {
	if q.many != nil {
		return q.many.bytes
	}
	if q.frame != nil {
		return clientCost(q.frame)
	}
	return int64(max(len(q.req), clientItemBytes))
}

// clientCost returns the amount charged against Limits.ClientBytes for a client's frame.
func clientCost(f *wire.Buffer) int64 { return int64(max(f.Cap(), clientItemBytes)) }

func (q *query) finish(g *Group, a *wire.Answer) {
	q.seal()
	g.clientBytes.Sub(q.cost())
	addr := ""
	if a.Status == wire.StatusNotLeader {
		a.Leader, a.Epoch = wire.NodeID(g.leader.Load()), wire.Ballot(g.epoch.Load())
		addr = g.addr(a.Leader)
	}
	f := q.frame
	q.to.answered(a, addr) // q may be recycled during this call, so don't use it afterwards
	f.Release()
}

func (q *query) fail(g *Group, s wire.Status) {
	q.finish(g, &wire.Answer{Status: s})
}

// readBatch holds queries that wait for the same slot to be applied (their read index).
type readBatch struct {
	queries []*query
	slot    wire.Slot   // the read index, which must be applied before answering
	epoch   wire.Ballot // ballot of the leader that took the read index
	byLease bool        // the batch holds a single lease read
}

var readBatchPool = sync.Pool{New: func() any { return new(readBatch) }}

func getReadBatch() *readBatch { return readBatchPool.Get().(*readBatch) }

func putReadBatch(b *readBatch) {
	clear(b.queries)
	*b = readBatch{queries: b.queries[:0]}
	readBatchPool.Put(b)
}

func (b *readBatch) fail(g *Group, s wire.Status) {
	for _, q := range b.queries {
		q.fail(g, s)
	}
	putReadBatch(b)
}

// ask queues a query, or fails it with StatusBusy if too much client data is already queued.
func (g *Group) ask(q *query, mode wire.QueryMode) {
	if g.clientBytes.Add(q.cost()) > g.node.limits.ClientBytes {
		g.count.busy.Inc()
		q.fail(g, wire.StatusBusy)
		return
	}
	g.route(q, mode)
}

// route sends a query to the applier or the loop, depending on mode. The query must already be charged to clientBytes.
func (g *Group) route(q *query, mode wire.QueryMode) {
	switch mode {
	case wire.QueryStale:
		if g.node.c.auxiliary() { // an auxiliary node has no state to read
			q.fail(g, wire.StatusNotLeader)
			return
		}
		g.applier.put(applyItem{kind: applyQuery, query: q})
		return
	case wire.QueryLease:
		var ok bool
		if q.ballot, q.from, ok = g.lease.current(g.node, wire.Slot(g.applied.Load())); ok {
			g.applier.put(applyItem{kind: applyLease, query: q})
			return
		}
	}
	if !g.mailbox.PutUrgent(event{kind: eventQuery, query: q}) {
		q.fail(g, wire.StatusClosed)
	}
}

// queryCall holds the state of a blocking Query or Barrier call.
type queryCall struct {
	done chan struct{}
	body []byte
	err  error
}

// CommandDone implements CommandDone.
func (q *queryCall) CommandDone(r *CommandResult) {
	if q.err = r.Err; q.err == nil {
		q.body = append([]byte(nil), r.Result...)
	}
	close(q.done)
}

// Query performs a linearizable read: the answer reflects every command that was acknowledged to any client before the
// call. It must be called on the leader, which confirms its leadership with a quorum (read index) and then calls
// StateMachine.Query. Nothing is written to the log.
//
// It returns ErrTooLarge, ErrBusy, ErrClosed, *NotLeaderError, ErrQueryPanic, ctx.Err(), or an error that wraps the
// state machine's error.
func (g *Group) Query(ctx context.Context, req []byte) ([]byte, error) {
	return g.query(ctx, req, wire.QueryLinearizable)
}

// QueryLease is like Query, but skips the quorum round while the leader holds a lease (see Config.Lease).
func (g *Group) QueryLease(ctx context.Context, req []byte) ([]byte, error) {
	return g.query(ctx, req, wire.QueryLease)
}

// QueryStale queries the local replica, whose state may be arbitrarily stale. It works on any node and returns the same
// errors as Query. Only an auxiliary node, which has no state, returns *NotLeaderError.
func (g *Group) QueryStale(ctx context.Context, req []byte) ([]byte, error) {
	return g.query(ctx, req, wire.QueryStale)
}

// Barrier waits until the state machine has applied every command that was acknowledged to any client before the call.
// It must be called on the leader. Use it to read your state directly, from any number of goroutines: a read that
// follows Barrier is linearizable.
//
// Apply and Restore keep running during such reads, so the state needs a lock. Acquire the lock after Barrier returns,
// because Barrier waits for Apply. Restore must read its entire input first, and replace the state only if that
// succeeds.
//
// Barrier returns ErrBusy, ErrClosed, *NotLeaderError or ctx.Err().
func (g *Group) Barrier(ctx context.Context) error {
	w := &queryCall{done: make(chan struct{})}
	if err := g.GoBarrier(w); err != nil {
		return err
	}
	_, err := w.await(ctx, g.node.stopped)
	return err
}

func (g *Group) query(ctx context.Context, req []byte, mode wire.QueryMode) ([]byte, error) {
	w := &queryCall{done: make(chan struct{})}
	if err := g.GoQuery(req, mode, w); err != nil {
		return nil, err
	}
	return w.await(ctx, g.node.stopped)
}

func (q *queryCall) await(ctx context.Context, stopped <-chan struct{}) ([]byte, error) {
	select {
	case <-q.done:
		return q.body, q.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-stopped:
		select {
		case <-q.done:
			return q.body, q.err
		default:
			return nil, ErrClosed
		}
	}
}
