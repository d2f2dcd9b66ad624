package engine

import (
	"cmp"
	"context"
	"fmt"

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

// Query performs a linearizable read: the answer reflects every command that was acknowledged to any client before the
// call. It must be called on the leader, which confirms its leadership with a quorum (read index) and then calls
// StateMachine.Query. Nothing is written to the log. If ctx ends before the query has begun, it is not run.
//
// It returns ErrTooLarge, ErrBusy, ErrClosed, *NotLeaderError, ErrQueryPanic, ErrDiverged, ctx.Err(), or an error that
// wraps the state machine's error.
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
// For a DiskStateMachine, Barrier also waits until Commit has made those commands durable, so that a new transaction of
// your store sees them. That costs a commit if any are uncommitted, which concurrent barriers share. Read and Query
// need none.
//
// Apply and Restore keep running during such reads, so a state in memory needs a lock. Acquire the lock, or begin the
// transaction, after Barrier returns, because Barrier waits for Apply. Restore must read its entire input first, and
// replace the state only if that succeeds.
//
// Barrier returns ErrClosed, ErrDiverged, *NotLeaderError or ctx.Err(). It returns ErrBusy if a queue is full, or if the node cannot
// commit now, for example on a full disk.
func (g *Group) Barrier(ctx context.Context) error {
	_, err := g.await(ctx, g.GoBarrier)
	return g.explainBarrier(err)
}

// explainBarrier adds to a barrier's error why the store cannot commit, if that may be the cause.
func (g *Group) explainBarrier(err error) error {
	if err == ErrBusy && g.snapshots.CheckpointFailed() {
		return fmt.Errorf("%w: %s", err, g.snapshots.Fault())
	}
	return err
}

func (g *Group) query(ctx context.Context, req []byte, mode wire.QueryMode) ([]byte, error) {
	return g.await(ctx, func(c CommandDone) error { return g.GoQuery(req, mode, c) })
}

// await starts a read and waits for its outcome.
func (g *Group) await(ctx context.Context, start func(CommandDone) error) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c := g.calls.New()
	if err := start(c); err != nil {
		return nil, err
	}
	result, done, err := g.awaitCall(ctx, c)
	if !done {
		return nil, cmp.Or(ctx.Err(), ErrClosed)
	}
	return result, err
}

// awaitCall waits for the outcome of c. done is false if ctx ends or the node stops first.
func (g *Group) awaitCall(ctx context.Context, c *request.Call) (result []byte, done bool, err error) {
	return g.calls.Await(c, func(wake <-chan struct{}) bool { return g.node.wait(0, wake, ctx.Done(), nil) == wake })
}
