package request

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// queryBlock is a block of GoQuery calls that are answered together.
type queryBlock struct {
	Query
	t            *Tracker
	queryBatcher *queryBatcher
	dones        []api.CommandDone
	causes       []cause
	bytes        int64 // amount charged against Limits.ClientBytes
	credit       int64 // bytes already charged but not yet used; saves an atomic add for each small query
	result       api.CommandResult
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

// Barrier reports whether q is a block of barriers, which wait for the read index but do not query the state machine.
func (q *Query) Barrier() bool { return q.many != nil && q.many.t.holdsBarriers(q.many.queryBatcher) }

func (t *Tracker) holdsBarriers(a *queryBatcher) bool {
	return a == &t.barriers || a == &t.readBarriers
}

// GoQuery implements Group.GoQuery.
func (t *Tracker) GoQuery(req []byte, mode wire.QueryMode, done api.CommandDone) error {
	if int(mode) >= len(t.queryBatchers) {
		return fmt.Errorf("%w: query of mode %d", api.ErrInvalid, mode)
	}
	return t.join(&t.queryBatchers[mode], req, mode, done)
}

// GoBarrier implements Group.GoBarrier.
func (t *Tracker) GoBarrier(done api.CommandDone) error {
	return t.join(&t.barriers, nil, wire.QueryLinearizable, done)
}

// GoRead is like a linearizable GoQuery, but any node may answer it.
func (t *Tracker) GoRead(req []byte, done api.CommandDone) error {
	return t.join(&t.reads, req, wire.QueryLinearizable, done)
}

// GoReadBarrier is like GoBarrier, but any node may answer it.
func (t *Tracker) GoReadBarrier(done api.CommandDone) error {
	return t.join(&t.readBarriers, nil, wire.QueryLinearizable, done)
}

// Unsealed returns the number of linearizable queries and barriers in the blocks that are still being filled.
func (t *Tracker) Unsealed() (n int) {
	for _, a := range [...]*queryBatcher{&t.queryBatchers[wire.QueryLinearizable], &t.barriers, &t.reads, &t.readBarriers} {
		a.mu.Lock()
		if a.open != nil {
			n += a.open.Count
		}
		a.mu.Unlock()
	}
	return n
}

// Growing reports whether q is a block of GoQuery calls, which may gain queries until it is sealed.
func (q *Query) Growing() bool { return q.many != nil }

// ResetCauses forgets the errors recorded by AddCause.
func (q *Query) ResetCauses() {
	if q.many != nil {
		q.many.causes = q.many.causes[:0]
	}
}

// AddCause records the state machine's error for the first unanswered query, so that a local caller can match it.
func (q *Query) AddCause(err error) {
	if q.many != nil {
		q.many.causes = append(q.many.causes, cause{q.Covered, err})
	}
}

// join adds a query to the batcher's open block, starting a new block if necessary.
func (t *Tracker) join(a *queryBatcher, req []byte, mode wire.QueryMode, done api.CommandDone) error {
	if len(req) > wire.QueryBytesMax {
		return fmt.Errorf("%w: query of %d bytes, limit %d", api.ErrTooLarge, len(req), wire.QueryBytesMax)
	}
	a.mu.Lock()
	q := a.open
	first := q == nil || q.Count >= wire.BlockCommandsMax || len(q.Req)+len(req) > wire.BlockBytesMax
	cost := int64(len(req)) + CommandCost
	var charge int64
	if first || cost > q.credit {
		charge = max(cost, ItemBytes)
		if !t.Admit(charge) {
			a.mu.Unlock()
			return api.ErrBusy
		}
	}
	if first {
		q = queryBlockPool.Get().(*queryBlock)
		q.t, q.queryBatcher, q.To, q.Callers, q.many = t, a, q, q, q
		q.Anywhere = a == &t.reads || a == &t.readBarriers
		a.open = q
	}
	if !t.holdsBarriers(a) {
		q.Req = wire.AppendCommand(q.Req, req)
	}
	q.dones = append(q.dones, done)
	q.bytes, q.credit = q.bytes+charge, q.credit+charge-cost
	q.Count++
	a.mu.Unlock()
	if first {
		t.host.Route(&q.Query, mode)
	}
	return nil
}

// Seal prevents further queries from being added to q's block. Call it before determining the slot that the block must
// wait for (the read index). A query added after that point could miss a recent write.
func (q *Query) Seal() {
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

// resume queues the queries that were left unanswered because the block hit its time or size limit. They need no second
// confirmation: the state that gave the answer a is recent enough for them, and so is every later one.
func (q *queryBlock) resume(a *wire.Answer) {
	end := 0
	for range q.Covered {
		size, w := binary.Uvarint(q.Req[end:])
		end += w + int(size)
	}
	q.Req, q.dones = slices.Delete(q.Req, 0, end), slices.Delete(q.dones, 0, q.Covered)
	q.Count, q.Covered = len(q.dones), 0
	b := GetReadBatch()
	b.Queries, b.Slot, b.Epoch = append(b.Queries, &q.Query), a.Slot, a.Epoch
	q.t.host.Resume(b)
}

// DetachFirst returns the first query of a block of local calls as a block of its own, and queues the others again, so that
// they need not wait for it. a has the slot and the epoch of a state that may answer them. DetachFirst returns q itself if q is
// not such a block, or if there is no memory for another.
func (q *Query) DetachFirst(a *wire.Answer) *Query {
	rest := q.many
	if rest == nil || q.Count == 1 {
		return q
	}
	reqs := wire.Questions(q.Req, q.Count)
	req, _ := reqs.Next()
	cost := int64(max(len(req), ItemBytes))
	if !rest.t.take(cost) {
		return q
	}
	first := queryBlockPool.Get().(*queryBlock)
	first.Query = Query{Req: wire.AppendCommand(first.Req, req), Count: 1, To: first, Callers: first, many: first,
		Until: q.Until, Since: q.Since, Confirming: q.Confirming}
	first.t = rest.t
	first.queryBatcher = rest.queryBatcher
	first.bytes = cost
	first.dones = append(first.dones, rest.dones[0])
	rest.Covered = 1
	rest.resume(a)
	return &first.Query
}

// Gone implements Callers.
func (q *queryBlock) Gone(i int) bool {
	c, ok := q.dones[i].(*Call)
	return ok && c.state.Load() == callAbandoned
}

// Answered implements Answerer.
func (q *queryBlock) Answered(a *wire.Answer, addr string) {
	if q.Barrier() && a.Status == wire.StatusOK && len(q.causes) == 0 {
		for i, done := range q.dones {
			q.result = api.CommandResult{Slot: a.Slot, Epoch: a.Epoch, Index: i}
			done.CommandDone(&q.result)
		}
	} else if q.deliver(a, addr); a.Status == wire.StatusOK && q.Covered < q.Count {
		q.t.bytes.Add(q.bytes) // Finish has released them
		q.resume(a)
		return
	}
	q.recycle()
}

// deliver gives each caller its answer or error.
func (q *queryBlock) deliver(a *wire.Answer, addr string) {
	all := q.Answers(a)
	answers, causes, covered := all.Iter(), q.causes, q.dones
	if a.Status == wire.StatusOK {
		covered = covered[:q.Covered]
	}
	for i, done := range covered {
		q.result = api.CommandResult{Slot: a.Slot, Epoch: a.Epoch, Index: i}
		switch s, body, _ := answers.Next(); {
		case a.Status != wire.StatusOK:
			q.result.Err = StatusError(a.Status, a.Leader, addr)
		case len(causes) > 0 && causes[0].at == i:
			q.result.Err = fmt.Errorf("engine: query: %w", causes[0].err)
			causes = causes[1:]
		case s != wire.StatusOK:
			q.result.Err = StatusError(s, 0, "")
		default:
			q.result.Result = body
		}
		done.CommandDone(&q.result)
	}
}

func (q *queryBlock) recycle() {
	clear(q.dones)
	clear(q.causes)
	kept := queryBlock{dones: q.dones[:0], causes: q.causes[:0]}
	if cap(q.Req) <= queryBlockKeptBytes {
		kept.Req = q.Req[:0]
	}
	*q = kept
	queryBlockPool.Put(q)
}
