package engine

import (
	"context"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// query is a read-only request under way, or a block of them. Exactly one of finish and fail is called.
type query struct {
	frame *wire.Buffer // what req is a view into, one reference; nil: req belongs to the query
	req   []byte
	count int // of the questions in req (wire.Questions); 0: req is one by itself
	told  int // of these, how many the answer has, from the first on
	to    answerer
	until int64      // nanotime from which on nobody waits for the answer any more; 0: for ever
	many  *questions // whose query this is; nil: nobody adds to it

	// Of a query by lease: the lease's ballot, and the slot that must be applied. See leaseState.
	ballot wire.Ballot
	from   wire.Slot
}

// answerer receives the answer to a query, on a goroutine that others wait for. What a points to dies when answered returns. addr is the
// leader's address if the status is StatusNotLeader.
type answerer interface {
	answered(a *wire.Answer, addr string)
}

// answers is the answer to a block of queries.
func (q *query) answers(a *wire.Answer) wire.Answers {
	all := wire.Answers{Answer: *a}
	if a.Status == wire.StatusOK {
		all.Count = q.told
	}
	return all
}

// expired reports whether nobody waits for the answer any more.
func (q *query) expired(now int64) bool { return q.until != 0 && now >= q.until }

// cost is what the query counts against Limits.ClientBytes, from its arrival to its answer.
func (q *query) cost() int64 {
	if q.many != nil {
		return q.many.bytes
	}
	if q.frame != nil {
		return clientCost(q.frame)
	}
	return int64(max(len(q.req), clientItemBytes))
}

// clientCost is what a client's frame counts against Limits.ClientBytes.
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
	q.to.answered(a, addr) // may reuse q
	f.Release()
}

func (q *query) fail(g *Group, s wire.Status) {
	q.finish(g, &wire.Answer{Status: s})
}

// readBatch holds the queries that share a read index.
type readBatch struct {
	queries []*query
	slot    wire.Slot   // answer when applied
	epoch   wire.Ballot // of the leadership that was asked
	byLease bool        // a single query by lease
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

// ask queues a query, or fails it.
func (g *Group) ask(q *query, mode wire.QueryMode) {
	if g.clientBytes.Add(q.cost()) > g.node.limits.ClientBytes {
		g.count.busy.Inc()
		q.fail(g, wire.StatusBusy)
		return
	}
	g.route(q, mode)
}

// route queues a query that is accounted for.
func (g *Group) route(q *query, mode wire.QueryMode) {
	switch mode {
	case wire.QueryStale:
		if g.node.c.auxiliary() { // there is none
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

// question is a blocking Query under way.
type question struct {
	done chan struct{}
	body []byte
	err  error
}

// CommandDone implements CommandDone.
func (q *question) CommandDone(r *CommandResult) {
	if q.err = r.Err; q.err == nil {
		q.body = append([]byte(nil), r.Result...)
	}
	close(q.done)
}

// Query asks the state machine. The read is linearizable: the answer reflects every command that was answered to anybody before the call. Only
// the leader answers, after a quorum has confirmed it (read index). Nothing is written to the log.
//
// Errors: ErrTooLarge, ErrBusy, ErrClosed, *NotLeaderError, ErrQueryPanic, ctx's, and the state machine's, which errors.Is finds.
func (g *Group) Query(ctx context.Context, req []byte) ([]byte, error) {
	return g.query(ctx, req, wire.QueryLinearizable)
}

// QueryLease is Query, but a leader that holds a lease (Config.Lease) answers without asking a quorum.
func (g *Group) QueryLease(ctx context.Context, req []byte) ([]byte, error) {
	return g.query(ctx, req, wire.QueryLease)
}

// QueryStale asks the state machine of this replica, whose state may be arbitrarily old. Errors are those of Query; only an auxiliary node
// returns *NotLeaderError, because it has no state.
func (g *Group) QueryStale(ctx context.Context, req []byte) ([]byte, error) {
	return g.query(ctx, req, wire.QueryStale)
}

// Barrier waits until the state machine has applied every command that was answered to anybody before the call. Only the leader answers. It is
// Query without the question, for a program that reads its state itself, on any number of goroutines: what it reads afterwards is linearizable.
//
// Apply and Restore go on meanwhile, so the state needs a lock. Take it after Barrier returns, because Barrier waits for Apply. Restore must
// read to the end of its input first, and replace the state only if that succeeds.
//
// Errors: ErrBusy, ErrClosed, *NotLeaderError, ctx's.
func (g *Group) Barrier(ctx context.Context) error {
	w := &question{done: make(chan struct{})}
	if err := g.GoBarrier(w); err != nil {
		return err
	}
	_, err := w.await(ctx, g.node.stopped)
	return err
}

func (g *Group) query(ctx context.Context, req []byte, mode wire.QueryMode) ([]byte, error) {
	w := &question{done: make(chan struct{})}
	if err := g.GoQuery(req, mode, w); err != nil {
		return nil, err
	}
	return w.await(ctx, g.node.stopped)
}

func (q *question) await(ctx context.Context, stopped <-chan struct{}) ([]byte, error) {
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
