package engine

import (
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// queryBlock is a block of GoQuery calls that are answered together.
type queryBlock struct {
	query
	g            *Group
	queryBatcher *queryBatcher
	mode         wire.QueryMode
	dones        []CommandDone
	causes       []cause
	bytes        int64 // amount charged against Limits.ClientBytes
	credit       int64 // bytes already charged but not yet used; saves an atomic add for each small query
	result       CommandResult
}

// cause records the error that the state machine returned for the query at index at of a block. The encoded answer
// holds only the error's text, but local callers need the error value for errors.Is.
type cause struct {
	at  int
	err error
}

var queryBlockPool = sync.Pool{New: func() any { return new(queryBlock) }}

// queryBlockKeptBytes is the largest request buffer that a pooled queryBlock keeps.
const queryBlockKeptBytes = 64 << 10

// queryBatcher collects queries of one mode until the loop or the applier picks them up. The busier those goroutines
// are, the more queries share a block.
type queryBatcher struct {
	mu   sync.Mutex
	open *queryBlock // the block being filled, or nil
}

// GoQuery is the asynchronous form of Query, QueryLease and QueryStale; mode selects which. It returns immediately, and
// calls done exactly once unless it returns an error. The caller may reuse req after GoQuery returns. Concurrent
// queries share one quorum round or one lease check. GoQuery does not allocate in steady state.
//
// It returns ErrTooLarge, ErrBusy, or ErrInvalid for an unknown mode.
func (g *Group) GoQuery(req []byte, mode wire.QueryMode, done CommandDone) error {
	if len(req) > wire.QueryBytesMax {
		return fmt.Errorf("%w: query of %d bytes, limit %d", ErrTooLarge, len(req), wire.QueryBytesMax)
	}
	if int(mode) >= len(g.queryBatchers) {
		return fmt.Errorf("%w: query of mode %d", ErrInvalid, mode)
	}
	return g.join(&g.queryBatchers[mode], req, mode, done)
}

// GoBarrier is the asynchronous form of Barrier. Unless it returns ErrBusy, it calls done exactly once, with an empty
// result. It does not allocate in steady state.
func (g *Group) GoBarrier(done CommandDone) error {
	return g.join(&g.barriers, nil, wire.QueryLinearizable, done)
}

// barrier reports whether q is a block of barriers, which wait for the read index but do not query the state machine.
func (q *query) barrier() bool { return q.many != nil && q.many.queryBatcher == &q.many.g.barriers }

// join adds a query to the batcher's open block, starting a new block if necessary.
func (g *Group) join(a *queryBatcher, req []byte, mode wire.QueryMode, done CommandDone) error {
	a.mu.Lock()
	q := a.open
	first := q == nil || q.count >= wire.BlockCommandsMax || len(q.req)+len(req) > wire.BlockBytesMax
	cost := int64(len(req)) + gatherCost
	var charge int64
	if first || cost > q.credit {
		charge = max(cost, clientItemBytes)
		if g.clientBytes.Add(charge) > g.node.limits.ClientBytes {
			a.mu.Unlock()
			g.clientBytes.Sub(charge)
			g.count.busy.Inc()
			return ErrBusy
		}
	}
	if first {
		q = queryBlockPool.Get().(*queryBlock)
		q.g, q.queryBatcher, q.mode, q.to, q.many = g, a, mode, q, q
		a.open = q
	}
	if a != &g.barriers {
		q.req = wire.AppendCommand(q.req, req)
	}
	q.dones = append(q.dones, done)
	q.bytes, q.credit = q.bytes+charge, q.credit+charge-cost
	q.count++
	a.mu.Unlock()
	if first {
		g.route(&q.query, mode)
	}
	return nil
}

// seal prevents further queries from being added to q's block. Call it before determining the slot that the block must
// wait for (the read index). A query added after that point could miss a recent write.
func (q *query) seal() {
	if q.many == nil {
		return
	}
	a := q.many.queryBatcher
	a.mu.Lock()
	if a.open == q.many {
		a.open = nil
	}
	a.mu.Unlock()
}

// askAgain resubmits the queries in q.dones[first:]. They were left unanswered because the block hit its time or size
// limit.
func (q *queryBlock) askAgain(first int) {
	reqs := wire.Questions(q.req, q.count)
	for i, done := range q.dones {
		req, _ := reqs.Next()
		if i < first {
			continue
		}
		if err := q.g.GoQuery(req, q.mode, done); err != nil {
			done.CommandDone(&CommandResult{Err: err})
		}
	}
}

// answered implements answerer.
func (q *queryBlock) answered(a *wire.Answer, addr string) {
	if q.barrier() && a.Status == wire.StatusOK {
		for i, done := range q.dones {
			q.result = CommandResult{Slot: a.Slot, Epoch: a.Epoch, Index: i}
			done.CommandDone(&q.result)
		}
	} else {
		q.deliver(a, addr)
	}
	q.recycle()
}

// deliver gives each caller its answer or error.
func (q *queryBlock) deliver(a *wire.Answer, addr string) {
	all := q.answers(a)
	answers, causes, covered := all.Iter(), q.causes, q.dones
	if a.Status == wire.StatusOK {
		covered = covered[:q.covered]
	}
	for i, done := range covered {
		q.result = CommandResult{Slot: a.Slot, Epoch: a.Epoch, Index: i}
		switch s, body, _ := answers.Next(); {
		case a.Status != wire.StatusOK:
			q.result.Err = statusError(a.Status, a.Leader, addr)
		case len(causes) > 0 && causes[0].at == i:
			q.result.Err = fmt.Errorf("engine: query: %w", causes[0].err)
			causes = causes[1:]
		case s != wire.StatusOK:
			q.result.Err = statusError(s, 0, "")
		default:
			q.result.Result = body
		}
		done.CommandDone(&q.result)
	}
	if len(covered) < q.count {
		q.askAgain(len(covered))
	}
}

func (q *queryBlock) recycle() {
	clear(q.dones)
	clear(q.causes)
	kept := queryBlock{dones: q.dones[:0], causes: q.causes[:0]}
	if cap(q.req) <= queryBlockKeptBytes {
		kept.req = q.req[:0]
	}
	*q = kept
	queryBlockPool.Put(q)
}
