package apply

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// answerWaiting answers the waiting queries whose slot has now been applied.
func (a *Applier) answerWaiting() {
	kept := a.waiting[:0]
	for _, b := range a.waiting {
		if b.Slot > a.applied {
			kept = append(kept, b)
			continue
		}
		a.answerReads(b)
	}
	clear(a.waiting[len(kept):])
	a.waiting = kept
}

func (a *Applier) answerReads(b *request.ReadBatch) {
	for _, q := range b.Queries {
		switch {
		case b.ByLease:
			a.byLease(q)
		case a.store == nil || !q.Barrier() || q.Abandoned() || a.commitUpTo(b.Slot):
			a.answerQuery(q, b.Epoch)
		case a.dead:
			q.Fail(a.requests, wire.StatusClosed)
		default:
			q.Fail(a.requests, wire.StatusBusy)
		}
	}
	request.PutReadBatch(b)
}

func (a *Applier) answerQuery(q *request.Query, epoch wire.Ballot) {
	if a.expire(q) {
		return
	}
	a.read(q)
	a.finish(q, epoch)
}

// finish completes a query with the answer in a.out, or queues it for the background. The caller must have called a.read
// first.
func (a *Applier) finish(q *request.Query, epoch wire.Ballot) {
	if a.concurrency > 0 && q.Covered == 0 {
		if len(a.queued) < detachedMax {
			q = q.DetachFirst(&wire.Answer{Slot: a.applied, Epoch: epoch})
		}
		a.queued = append(a.queued, &backgroundQuery{q: q, epoch: epoch, limit: a.concurrency})
		a.startQueries()
		return
	}
	a.countAnswered(q)
	a.out.Epoch = epoch
	q.Finish(a.requests, &a.out)
	a.out.Body = nil
}

// obsolete reports whether the deadline of q has passed or its callers have gone.
func (a *Applier) obsolete(q *request.Query) bool {
	return q.Abandoned() || q.Until != 0 && q.Expired(a.host.Now())
}

// expire fails q if it is obsolete, and reports whether it did so.
func (a *Applier) expire(q *request.Query) bool {
	if !a.obsolete(q) {
		return false
	}
	a.requests.Count.Expired.Inc()
	q.Fail(a.requests, wire.StatusExpired)
	return true
}

// read queries the state machine and stores the answer in a.out. The answer's body is valid until the next call.
// The query must be sealed.
func (a *Applier) read(q *request.Query) {
	a.out, a.concurrency = wire.Answer{Slot: a.applied}, 0
	if q.Barrier() {
		q.Covered = q.Count
		return
	}
	if q.Count > 0 {
		a.readAll(q)
		return
	}
	body, err := a.query(q.Req)
	a.out.Status, a.out.Body = outcomeOf(body, err)
}

// outcomeOf converts the state machine's answer to the status and body sent to the client.
func outcomeOf(body []byte, err error) (wire.Status, []byte) {
	status := wire.StatusOK
	if err != nil {
		// Use Sprint instead of err.Error(), because Sprint recovers if the Error method panics.
		status, body = wire.StatusInvalid, []byte(fmt.Sprint(err))
	}
	if len(body) > wire.QueryBytesMax { // error texts can be too large as well, e.g. if they quote the query
		return wire.StatusTooLarge, nil
	}
	return status, body
}

const (
	// readNanos limits the time spent on one block of queries, so that a thousand slow queries cannot hold up the work
	// queued behind them. It is generous because a busy machine may deschedule the applier for a while.
	readNanos = int64(50 * time.Millisecond)
	// readChunk is the number of queries that the applier answers before it checks the time limit (readNanos) again. It
	// is also the most queries passed to one Foreseer.Foresee call.
	readChunk = 32
)

// readAll answers a block of queries, all from the same state. If that takes too long or the answers grow too large, it
// answers only a prefix of the block (at least one query), and the client resends the rest. It also stops before a query
// that must run in the background, even the first, unless the block skips those.
func (a *Applier) readAll(q *request.Query) {
	a.answers = a.answers[:0]
	q.Covered = 0
	q.Skipped = 0
	q.ResetCauses()
	reqs, begun := wire.Questions(q.Req, q.Count), int64(0)
	for q.Covered < q.Count && len(a.answers) < wire.AnswersBytes && a.concurrency <= 0 {
		if q.Covered > 0 {
			now := a.host.Now()
			if begun == 0 {
				begun = now
			}
			if now-begun > readNanos {
				break
			}
		}
		n := 0
		for ok := true; n < readChunk; n++ {
			if a.coming[n], ok = reqs.Next(); !ok {
				break
			}
		}
		begin := q.Covered
		foreseer, _ := a.sm.(api.Foreseer)
		for q.Covered < begin+n && len(a.answers) < wire.AnswersBytes && a.concurrency <= 0 {
			a.readSome(q, a.coming[q.Covered-begin:n], foreseer)
			foreseer = nil
		}
	}
	clear(a.coming[:]) // don't keep pointers into q's buffer
	a.out.Body = a.answers
	if cap(a.answers) > 2*wire.AnswersBytes { // don't keep an oversized buffer forever
		a.answers = nil
	}
}

var errMalformedQuery = errors.New("engine: malformed query")

// readSome answers reqs in order. It stops early if the state machine panics or the answer buffer is full.
func (a *Applier) readSome(q *request.Query, reqs [][]byte, foreseer api.Foreseer) {
	a.enter(callQuery)
	defer func() {
		a.enter(callNone)
		if err := a.survive(recover()); err != nil && foreseer == nil { // a panic in Foresee may be due to any query
			a.appendAnswer(q, nil, err)
		}
	}()
	if foreseer != nil {
		foreseer.Foresee(reqs)
		foreseer = nil
	}
	for _, req := range reqs {
		switch {
		case req == nil:
			a.appendAnswer(q, nil, errMalformedQuery)
		case q.Gone(q.Covered):
			a.answers = wire.AppendAnswered(a.answers, wire.StatusExpired, nil)
			q.Covered++
		case a.slow(req):
			if !q.SkipSlow {
				return
			}
			a.concurrency = 0
			a.answers = wire.AppendAnswered(a.answers, wire.StatusBusy, nil)
			q.Covered++
			q.Skipped++
		default:
			body, err := a.sm.Query(a.answer[:0], req)
			if err == nil && len(body) <= wire.QueryBytesMax { // appendAnswer, inlined for the common case
				a.answers = wire.AppendAnswered(a.answers, wire.StatusOK, body)
				q.Covered++
			} else {
				a.appendAnswer(q, body, err)
			}
			a.growAnswer(body)
		}
		if len(a.answers) >= wire.AnswersBytes {
			return
		}
	}
}

// appendAnswer appends body, or err if it is not nil, as the answer to the first unanswered query in q.
func (a *Applier) appendAnswer(q *request.Query, body []byte, err error) {
	status, text := outcomeOf(body, err)
	if err != nil {
		q.AddCause(err)
		a.checkQuery(err)
	}
	a.answers = wire.AppendAnswered(a.answers, status, text)
	q.Covered++
}

// growAnswer enlarges the buffer for the next query if body has outgrown it. It must not adopt body, which may be a
// part of the state: the next answer would overwrite it.
func (a *Applier) growAnswer(body []byte) {
	if cap(body) > cap(a.answer) && cap(body) <= 2*wire.QueryBytesMax { // don't keep an oversized buffer forever
		a.answer = make([]byte, 0, cap(body))
	}
}

// panicLogPause is the minimum interval between logged panics. Without it, a client could flood the log with bad
// queries.
const panicLogPause = int64(time.Second)

// query calls the state machine's Query method. A panic fails only this query, because queries don't modify the state
// and so cannot corrupt it. If the node crashed instead, the client's retries would take down every node in turn.
func (a *Applier) query(req []byte) (body []byte, err error) {
	if req, ok := a.forObserver(req); ok {
		return a.c.Observer.Query(a.answer[:0], req)
	}
	a.enter(callQuery)
	a.protect(&err, func() {
		if !a.slow(req) {
			body, err = a.sm.Query(a.answer[:0], req)
			a.checkQuery(err)
		}
	})
	a.enter(callNone)
	a.growAnswer(body)
	return body, err
}

// protect calls fn, a part of a query, and sets *err if it panics. Any goroutine may call it.
func (a *Applier) protect(err *error, fn func()) {
	defer func() { *err = cmp.Or(a.survive(recover()), *err) }()
	fn()
}

// survive logs the recovered panic value v and converts it to a query error. It returns nil if v is nil.
func (a *Applier) survive(v any) error {
	if v == nil {
		return nil
	}
	a.panicked("Query", v)
	return fmt.Errorf("%w in Query: %v", api.ErrQueryPanic, v)
}

// stateHash returns the state machine's hash if it implements Hasher. As with queries, a panic is logged and does not
// stop the node.
func (a *Applier) stateHash() (hash uint64, ok bool) {
	h, ok := a.sm.(api.Hasher)
	if !ok {
		return 0, false
	}
	a.enter(callHash)
	defer func() {
		a.enter(callNone)
		if v := recover(); v != nil {
			a.panicked("StateHash", v)
			hash, ok = 0, false
		}
	}()
	return h.StateHash(), true
}

// panicked logs a recovered panic, at most once per panicLogPause.
func (a *Applier) panicked(method string, v any) {
	now := a.host.Now()
	if last := a.panicAt.Load(); last != 0 && now-last < panicLogPause {
		return
	}
	a.panicAt.Store(now)
	a.log.Error("the state machine panicked; the node keeps running", "method", method, "panic", fmt.Sprint(v),
		"stack", string(debug.Stack()))
}

// byLease answers q from the local state if the leader's lease is still valid after the state has been read. Otherwise
// it resubmits q as a read that a quorum must confirm. If q holds several queries, one lease check after the last of
// them is enough.
func (a *Applier) byLease(q *request.Query) {
	if a.expire(q) {
		return
	}
	a.read(q)
	if !a.host.LeaseHolds(q.Ballot) {
		a.Count.LeaseLapses.Inc()
		a.host.Confirm(q)
		return
	}
	a.Count.LeaseReads.Add(q.Served())
	a.finish(q, q.Ballot)
}
