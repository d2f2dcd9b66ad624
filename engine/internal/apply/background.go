package apply

import (
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// backgroundMax limits the queries that one group runs in the background, and with them its views and answers.
const backgroundMax = 16

// detachedMax is the length of the queue from which a block waits as a whole. A query of its own takes more of the memory
// that commands need too.
const detachedMax = 256

// backgroundQuery is a query of an api.ConcurrentQuerier, or the first of a block. Its read index has been applied, or
// its lease checked, so the current state and every later one may answer it. Only the state machine's function runs on
// another goroutine: the applier delivers the answer.
type backgroundQuery struct {
	q     *request.Query
	epoch wire.Ballot
	limit int // it starts only while fewer queries are running

	slot wire.Slot    // the slot of the view
	buf  *wire.Buffer // space for body
	run  func()       // sets body and err, or waits for the call that does
	body []byte
	err  error
}

// HasSlowQueries reports whether the state machine may run queries in the background.
func (r *Reader) HasSlowQueries() bool { return r.concurrent != nil }

// slow reports whether req must run in the background, and notes that in r.concurrency.
func (r *Reader) slow(req []byte) bool {
	if r.concurrent != nil {
		r.concurrency = min(r.concurrent.QueryConcurrency(req), backgroundMax)
	}
	return r.concurrency > 0
}

// startQueries starts the queued queries in order, as far as their limits allow. It fails the obsolete ones at the
// front regardless. Behind a query that hangs, they would otherwise use up Limits.ClientBytes, which commands need too.
func (r *Reader) startQueries() {
	for len(r.queued) > 0 {
		b := r.queued[0]
		if len(r.running) >= b.limit && !r.obsolete(b.q) {
			return
		}
		r.queued[0] = nil
		r.queued = r.queued[1:]
		switch q := b.q; {
		case r.a.dead || r.a.stopped:
			q.Fail(r.a.requests, wire.StatusClosed)
		case q.Gone(0), r.a.Hashes.Divergence().Refuses(): // the rest of its block needs an answer too
			r.answerQuery(q, b.epoch)
		case !r.expire(q):
			r.start(b)
		}
	}
}

func (r *Reader) start(b *backgroundQuery) {
	req := b.q.Req
	if reqs := wire.Questions(req, b.q.Count); b.q.Count > 0 {
		req, _ = reqs.Next()
	}
	var finish func(dst []byte) ([]byte, error)
	r.a.enter(callQuery)
	r.protect(&b.err, func() { finish = r.concurrent.BeginQuery(req) })
	r.a.enter(callNone)
	b.slot = r.a.applied
	b.buf = wire.Get(cap(r.answer))
	r.running = append(r.running, b)
	b.run = sync.OnceFunc(func() {
		if b.err == nil {
			r.protect(&b.err, func() { b.body, b.err = finish(b.buf.Bytes()) })
		}
		r.a.put(item{kind: itemAnswer, answer: b})
	})
	r.a.c.Go(b.run) // if the node is stopping, awaitQueries runs it
}

// awaitQueries waits until no query runs in the background. It runs those itself whose goroutine has yet to start, as in
// a simulation.
func (r *Reader) awaitQueries() {
	r.a.enter(callQuery)
	for _, b := range r.running {
		b.run()
	}
	r.a.enter(callNone)
}

// deliver completes a query whose function has returned.
func (r *Reader) deliver(b *backgroundQuery) {
	r.running = slices.DeleteFunc(r.running, func(other *backgroundQuery) bool { return other == b })
	r.out = wire.Answer{Slot: b.slot}
	r.concurrency = 0
	r.growAnswer(b.body)
	if b.q.Count > 0 {
		r.answers = r.answers[:0]
		r.appendAnswer(b.q, b.body, b.err)
		r.out.Body = r.answers
	} else {
		r.checkQuery(b.err)
		r.out.Status, r.out.Body = outcomeOf(b.body, b.err)
	}
	r.finish(b.q, b.epoch)
	b.buf.Release()
	r.startQueries()
}
