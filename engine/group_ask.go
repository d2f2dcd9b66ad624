package engine

import (
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// questions are queries of GoQuery that are asked together.
type questions struct {
	query
	g      *Group
	asker  *asker
	mode   wire.QueryMode
	dones  []CommandDone
	causes []cause
	bytes  int64 // what they count against Limits.ClientBytes
	credit int64 // of bytes, what is counted ahead: small queries share one atomic addition
	result CommandResult
}

// cause is the state machine's error to one of several queries. The answer holds its text only.
type cause struct {
	at  int
	err error
}

var questionsPool = sync.Pool{New: func() any { return new(questions) }}

// questionsKept bounds the memory that questions keep for their next use.
const questionsKept = 64 << 10

// asker gathers queries of one mode until the loop or the applier comes to them: the busier they are, the more queries share their work.
type asker struct {
	mu   sync.Mutex
	open *questions // nil: none wait
}

// GoQuery asks the state machine and returns at once. It calls done later, unless it returns an error. The caller may reuse req. mode says how
// fresh the answer is: that of Query, QueryLease or QueryStale. Queries that wait together share one question to a quorum, or one look at the
// clock. Nothing is allocated in steady state.
//
// Errors: ErrTooLarge, ErrBusy, ErrInvalid (no such mode).
func (g *Group) GoQuery(req []byte, mode wire.QueryMode, done CommandDone) error {
	if len(req) > wire.QueryBytesMax {
		return fmt.Errorf("%w: query of %d bytes, limit %d", ErrTooLarge, len(req), wire.QueryBytesMax)
	}
	if int(mode) >= len(g.askers) {
		return fmt.Errorf("%w: query of mode %d", ErrInvalid, mode)
	}
	return g.join(&g.askers[mode], req, mode, done)
}

// GoBarrier is Barrier without the wait. It calls done later, with a result that has no bytes, unless it returns ErrBusy. Nothing is allocated
// in steady state.
func (g *Group) GoBarrier(done CommandDone) error {
	return g.join(&g.barriers, nil, wire.QueryLinearizable, done)
}

// barrier reports whether the callers only wait for the read point, and ask the state machine nothing.
func (q *query) barrier() bool { return q.many != nil && q.many.asker == &q.many.g.barriers }

// join adds a query to those that a gathers.
func (g *Group) join(a *asker, req []byte, mode wire.QueryMode, done CommandDone) error {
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
		q = questionsPool.Get().(*questions)
		q.g, q.asker, q.mode, q.to, q.many = g, a, mode, q, q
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

// seal ends the gathering: what is asked from now on is not among these queries. It comes before their read point is taken.
func (q *query) seal() {
	if q.many == nil {
		return
	}
	a := q.many.asker
	a.mu.Lock()
	if a.open == q.many {
		a.open = nil
	}
	a.mu.Unlock()
}

// askAgain asks what is behind the first queries, because it took too long or too much room.
func (q *questions) askAgain(first int) {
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
func (q *questions) answered(a *wire.Answer, addr string) {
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
func (q *questions) deliver(a *wire.Answer, addr string) {
	all := q.answers(a)
	answers, causes, told := all.Iter(), q.causes, q.dones
	if a.Status == wire.StatusOK {
		told = told[:q.told]
	}
	for i, done := range told {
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
	if len(told) < q.count {
		q.askAgain(len(told))
	}
}

func (q *questions) recycle() {
	clear(q.dones)
	clear(q.causes)
	kept := questions{dones: q.dones[:0], causes: q.causes[:0]}
	if cap(q.req) <= questionsKept {
		kept.req = q.req[:0]
	}
	*q = kept
	questionsPool.Put(q)
}
