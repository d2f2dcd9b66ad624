package apply

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// Reader answers the queries of an applier, between its slots.
type Reader struct {
	a *Applier

	waiting []*request.ReadBatch // reads whose slot is not applied yet
	answer  []byte               // reusable buffer for a single answer
	answers []byte               // reusable buffer for the answers to a block of queries
	coming  [readChunk][]byte
	out     wire.Answer // the answer being built

	concurrent  api.ConcurrentQuerier // nil if the state machine is not one
	concurrency int                   // positive if the last read stopped at a query that must run in the background
	queued      []*backgroundQuery    // bounded by Limits.ClientBytes, like all pending queries
	running     []*backgroundQuery    // started and not yet delivered
}

// mustWait reports whether a query that needs the given slot cannot be answered yet.
func (r *Reader) mustWait(slot wire.Slot) bool {
	unsavedJump := r.a.jump != nil && slot > r.a.Applied() // the new slot is not published yet
	return slot > r.a.applied || unsavedJump || r.a.Hashes.Divergence().Waits()
}

// stale answers a query from the present state.
func (r *Reader) stale(q *request.Query) {
	if !r.mustWait(0) {
		r.answerQuery(q, r.a.host.Epoch())
		return
	}
	b := request.GetReadBatch()
	b.Queries = append(b.Queries, q)
	b.Epoch = r.a.host.Epoch()
	r.waiting = append(r.waiting, b)
}

// confirmed answers queries whose read index is known, or keeps them until it is applied.
func (r *Reader) confirmed(b *request.ReadBatch) {
	if r.mustWait(b.Slot) {
		r.waiting = append(r.waiting, b)
		return
	}
	r.answerReads(b)
}

// leased does the same for a query under a lease.
func (r *Reader) leased(q *request.Query) {
	if q.Growing() {
		// More queries may have been added to this block while it was queued. They must see every slot chosen
		// before they arrived, so reload the slot to wait for.
		q.Seal()
		q.From = max(q.From, r.a.host.LeaseFrom())
	}
	if r.mustWait(q.From) {
		b := request.GetReadBatch()
		b.Queries = append(b.Queries, q)
		b.Slot = q.From
		b.ByLease = true
		r.waiting = append(r.waiting, b)
		return
	}
	r.byLease(q)
}

// release ends all queries once the applier has stopped.
func (r *Reader) release() {
	for r.awaitQueries(); len(r.running) > 0; {
		r.deliver(r.running[0]) // which also fails the queued queries
	}
	r.failWaiting(wire.StatusClosed)
}

// StopWaiting makes the applier finish the queued slots, and then fail the queries that still wait.
func (r *Reader) StopWaiting(status wire.Status) {
	r.a.put(item{kind: itemCall, call: func() { r.failWaiting(status) }})
}

func (r *Reader) failWaiting(status wire.Status) {
	for _, b := range r.waiting {
		b.Fail(r.a.requests, status)
	}
	r.waiting = nil
}

// answerWaiting answers the waiting queries whose slot has now been applied.
func (r *Reader) answerWaiting() {
	kept := r.waiting[:0]
	for _, b := range r.waiting {
		if r.mustWait(b.Slot) {
			kept = append(kept, b)
			continue
		}
		r.answerReads(b)
	}
	clear(r.waiting[len(kept):])
	r.waiting = kept
}

func (r *Reader) answerReads(b *request.ReadBatch) {
	for _, q := range b.Queries {
		switch {
		case b.ByLease:
			r.byLease(q)
		case !r.needsCommit(q) || r.a.store.commitUpTo(b.Slot):
			r.answerQuery(q, b.Epoch)
		case r.a.dead:
			q.Fail(r.a.requests, wire.StatusClosed)
		default:
			q.Fail(r.a.requests, wire.StatusBusy)
		}
	}
	request.PutReadBatch(b)
}

// needsCommit reports whether the store must commit before q is answered.
func (r *Reader) needsCommit(q *request.Query) bool {
	return r.a.store != nil && q.Barrier() && !q.Abandoned()
}

func (r *Reader) answerQuery(q *request.Query, epoch wire.Ballot) {
	if r.expire(q) {
		return
	}
	r.read(q)
	r.finish(q, epoch)
}

// finish completes a query with the answer in r.out, or queues it for the background. The caller must have called read
// first.
func (r *Reader) finish(q *request.Query, epoch wire.Ballot) {
	if r.concurrency > 0 && q.Covered == 0 {
		if len(r.queued) < detachedMax {
			q = q.DetachFirst(&wire.Answer{Slot: r.a.applied, Epoch: epoch})
		}
		r.queued = append(r.queued, &backgroundQuery{q: q, epoch: epoch, limit: r.concurrency})
		r.startQueries()
		return
	}
	r.countAnswered(q)
	r.out.Epoch = epoch
	q.Finish(r.a.requests, &r.out)
	r.out.Body = nil
}

// obsolete reports whether the deadline of q has passed or its callers have gone.
func (r *Reader) obsolete(q *request.Query) bool {
	if q.Abandoned() {
		return true
	}
	return q.Until != 0 && q.Expired(r.a.host.Now())
}

// expire fails q if it is obsolete, and reports whether it did so.
func (r *Reader) expire(q *request.Query) bool {
	if !r.obsolete(q) {
		return false
	}
	r.a.requests.Count.Expired.Inc()
	q.Fail(r.a.requests, wire.StatusExpired)
	return true
}

// read queries the state machine and stores the answer in r.out. The answer's body is valid until the next call.
// The query must be sealed.
func (r *Reader) read(q *request.Query) {
	r.out = wire.Answer{Slot: r.a.applied}
	r.concurrency = 0
	if err := r.a.Hashes.Divergence().Err(); err != nil {
		r.refuse(q, err)
		return
	}
	if q.Barrier() {
		q.Covered = q.Count
		return
	}
	if q.Count > 0 {
		r.readAll(q)
		return
	}
	body, err := r.query(q.Req)
	r.out.Status, r.out.Body = outcomeOf(body, err)
}

// refuse answers q with err, as if the state machine had returned that.
func (r *Reader) refuse(q *request.Query, err error) {
	if q.Count == 0 {
		r.out.Status, r.out.Body = outcomeOf(nil, err)
		return
	}
	r.beginAnswers(q)
	for q.Covered < q.Count && len(r.answers) < wire.AnswersBytes {
		r.appendAnswer(q, nil, err)
	}
	r.out.Body = r.answers
}

func (r *Reader) beginAnswers(q *request.Query) {
	r.answers = r.answers[:0]
	q.Covered = 0
	q.Skipped = 0
	q.ResetCauses()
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
func (r *Reader) readAll(q *request.Query) {
	r.beginAnswers(q)
	reqs, begun := wire.Questions(q.Req, q.Count), int64(0)
	for q.Covered < q.Count && len(r.answers) < wire.AnswersBytes && r.concurrency <= 0 {
		if q.Covered > 0 {
			now := r.a.host.Now()
			if begun == 0 {
				begun = now
			}
			if now-begun > readNanos {
				break
			}
		}
		n := 0
		for ok := true; n < readChunk; n++ {
			if r.coming[n], ok = reqs.Next(); !ok {
				break
			}
		}
		begin := q.Covered
		foreseer, _ := r.a.sm.(api.Foreseer)
		for q.Covered < begin+n && len(r.answers) < wire.AnswersBytes && r.concurrency <= 0 {
			r.readSome(q, r.coming[q.Covered-begin:n], foreseer)
			foreseer = nil
		}
	}
	clear(r.coming[:]) // don't keep pointers into q's buffer
	r.out.Body = r.answers
	if cap(r.answers) > 2*wire.AnswersBytes { // don't keep an oversized buffer forever
		r.answers = nil
	}
}

var errMalformedQuery = errors.New("engine: malformed query")

// readSome answers reqs in order. It stops early if the state machine panics or the answer buffer is full.
func (r *Reader) readSome(q *request.Query, reqs [][]byte, foreseer api.Foreseer) {
	r.a.enter(callQuery)
	defer func() {
		r.a.enter(callNone)
		if err := r.survive(recover()); err != nil && foreseer == nil { // a panic in Foresee may be due to any query
			r.appendAnswer(q, nil, err)
		}
	}()
	if foreseer != nil {
		foreseer.Foresee(reqs)
		foreseer = nil
	}
	for _, req := range reqs {
		switch {
		case req == nil:
			r.appendAnswer(q, nil, errMalformedQuery)
		case q.Gone(q.Covered):
			r.answers = wire.AppendAnswered(r.answers, wire.StatusExpired, nil)
			q.Covered++
		case r.slow(req):
			if !q.SkipSlow {
				return
			}
			r.concurrency = 0
			r.answers = wire.AppendAnswered(r.answers, wire.StatusBusy, nil)
			q.Covered++
			q.Skipped++
		default:
			body, err := r.a.sm.Query(r.answer[:0], req)
			if err == nil && len(body) <= wire.QueryBytesMax { // appendAnswer, inlined for the common case
				r.answers = wire.AppendAnswered(r.answers, wire.StatusOK, body)
				q.Covered++
			} else {
				r.appendAnswer(q, body, err)
			}
			r.growAnswer(body)
		}
		if len(r.answers) >= wire.AnswersBytes {
			return
		}
	}
}

// appendAnswer appends body, or err if it is not nil, as the answer to the first unanswered query in q.
func (r *Reader) appendAnswer(q *request.Query, body []byte, err error) {
	status, text := outcomeOf(body, err)
	if err != nil {
		q.AddCause(err)
		r.checkQuery(err)
	}
	r.answers = wire.AppendAnswered(r.answers, status, text)
	q.Covered++
}

// growAnswer enlarges the buffer for the next query if body has outgrown it. It must not adopt body, which may be a
// part of the state: the next answer would overwrite it.
func (r *Reader) growAnswer(body []byte) {
	if cap(body) > cap(r.answer) && cap(body) <= 2*wire.QueryBytesMax { // don't keep an oversized buffer forever
		r.answer = make([]byte, 0, cap(body))
	}
}

// query calls the state machine's Query method. A panic fails only this query, because queries don't modify the state
// and so cannot corrupt it. If the node crashed instead, the client's retries would take down every node in turn.
func (r *Reader) query(req []byte) (body []byte, err error) {
	if req, ok := r.a.forObserver(req); ok {
		return r.a.c.Observer.Query(r.answer[:0], req)
	}
	r.a.enter(callQuery)
	r.protect(&err, func() {
		if !r.slow(req) {
			body, err = r.a.sm.Query(r.answer[:0], req)
			r.checkQuery(err)
		}
	})
	r.a.enter(callNone)
	r.growAnswer(body)
	return body, err
}

// protect calls fn, a part of a query, and sets *err if it panics. Any goroutine may call it.
func (r *Reader) protect(err *error, fn func()) {
	defer func() { *err = cmp.Or(r.survive(recover()), *err) }()
	fn()
}

// survive logs the recovered panic value v and converts it to a query error. It returns nil if v is nil.
func (r *Reader) survive(v any) error {
	if v == nil {
		return nil
	}
	r.a.panicked("Query", v)
	return fmt.Errorf("%w in Query: %v", api.ErrQueryPanic, v)
}

// byLease answers q from the local state if the leader's lease is still valid after the state has been read. Otherwise
// it resubmits q as a read that a quorum must confirm. If q holds several queries, one lease check after the last of
// them is enough.
func (r *Reader) byLease(q *request.Query) {
	if r.expire(q) {
		return
	}
	r.read(q)
	if !r.a.host.LeaseHolds(q.Ballot) {
		r.a.Count.LeaseLapses.Inc()
		r.a.host.Confirm(q)
		return
	}
	r.a.Count.LeaseReads.Add(q.Served())
	r.finish(q, q.Ballot)
}

// countAnswered counts the queries that q has just had answered, and their time in each stage.
func (r *Reader) countAnswered(q *request.Query) {
	n := q.Served()
	r.a.Count.Queries.Add(n)
	r.a.Count.ConfirmNanos.Add(n * uint64(q.Confirming))
	r.a.Count.AnswerNanos.Add(n * uint64(max(r.a.watch.last-q.Since, 0)))
}

// checkQuery stops the node if err, the result of a query, says that the store has failed.
func (r *Reader) checkQuery(err error) {
	if r.a.store != nil && !r.a.dead && errors.Is(err, api.ErrStoreFailed) {
		r.a.stopOn(err)
	}
}
