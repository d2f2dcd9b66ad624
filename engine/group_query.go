package engine

import (
	"cmp"
	"context"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// GoQuery is the asynchronous form of Query, QueryLease and QueryStale; mode selects which. It returns immediately, and
// calls done exactly once unless it returns an error. The caller may reuse req after GoQuery returns. Concurrent
// queries share one quorum round or one lease check. GoQuery does not allocate in steady state.
//
// It returns ErrTooLarge, ErrBusy, or ErrInvalid for an unknown mode.
func (g *Group) GoQuery(req []byte, mode wire.QueryMode, done CommandDone) error {
	return g.requests.GoQuery(req, mode, done)
}

// GoBarrier is the asynchronous form of Barrier. Unless it returns ErrBusy, it calls done exactly once, with an empty
// result. It does not allocate in steady state.
func (g *Group) GoBarrier(done CommandDone) error { return g.requests.GoBarrier(done) }

// route sends a query to the applier or the loop, depending on mode. The query must already be charged to g.requests.
func (g *Group) route(q *request.Query, mode wire.QueryMode) {
	switch mode {
	case wire.QueryStale:
		if g.node.c.auxiliary() { // an auxiliary node has no state to read
			q.Fail(g.requests, wire.StatusNotLeader)
			return
		}
		g.applier.Query(q)
		return
	case wire.QueryLease:
		var ok bool
		if q.Ballot, q.From, ok = g.loop.Lease().Current(g.applier.Applied()); ok {
			g.applier.LeaseQuery(q)
			return
		}
	}
	g.loop.Query(q)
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
	_, err := w.await(ctx, g.node)
	return err
}

func (g *Group) query(ctx context.Context, req []byte, mode wire.QueryMode) ([]byte, error) {
	w := &queryCall{done: make(chan struct{})}
	if err := g.GoQuery(req, mode, w); err != nil {
		return nil, err
	}
	return w.await(ctx, g.node)
}

func (q *queryCall) await(ctx context.Context, n *Node) ([]byte, error) {
	n.wait(0, q.done, ctx.Done(), n.stopped)
	select {
	case <-q.done:
		return q.body, q.err
	default:
		return nil, cmp.Or(ctx.Err(), ErrClosed)
	}
}
