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
func (a *Applier) HasSlowQueries() bool { return a.concurrent != nil }

// slow reports whether req must run in the background, and notes that in a.concurrency.
func (a *Applier) slow(req []byte) bool {
	if a.concurrent != nil {
		a.concurrency = min(a.concurrent.QueryConcurrency(req), backgroundMax)
	}
	return a.concurrency > 0
}

// startQueries starts the queued queries in order, as far as their limits allow. It fails the obsolete ones at the
// front regardless. Behind a query that hangs, they would otherwise use up Limits.ClientBytes, which commands need too.
func (a *Applier) startQueries() {
	for len(a.queued) > 0 && (len(a.running) < a.queued[0].limit || a.obsolete(a.queued[0].q)) {
		b := a.queued[0]
		a.queued[0], a.queued = nil, a.queued[1:]
		switch q := b.q; {
		case a.dead || a.stopped:
			q.Fail(a.requests, wire.StatusClosed)
		case q.Gone(0): // the rest of its block may still be wanted
			a.answerQuery(q, b.epoch)
		case !a.expire(q):
			a.start(b)
		}
	}
}

func (a *Applier) start(b *backgroundQuery) {
	req := b.q.Req
	if reqs := wire.Questions(req, b.q.Count); b.q.Count > 0 {
		req, _ = reqs.Next()
	}
	var finish func(dst []byte) ([]byte, error)
	a.enter(callQuery)
	a.protect(&b.err, func() { finish = a.concurrent.BeginQuery(req) })
	a.enter(callNone)
	b.slot, b.buf, a.running = a.applied, wire.Get(cap(a.answer)), append(a.running, b)
	b.run = sync.OnceFunc(func() {
		if b.err == nil {
			a.protect(&b.err, func() { b.body, b.err = finish(b.buf.Bytes()) })
		}
		a.put(item{kind: itemAnswer, answer: b})
	})
	a.c.Go(b.run) // if the node is stopping, awaitQueries runs it
}

// awaitQueries waits until no query runs in the background. It runs those itself whose goroutine has yet to start, as in
// a simulation.
func (a *Applier) awaitQueries() {
	a.enter(callQuery)
	for _, b := range a.running {
		b.run()
	}
	a.enter(callNone)
}

// deliver completes a query whose function has returned.
func (a *Applier) deliver(b *backgroundQuery) {
	a.running = slices.DeleteFunc(a.running, func(other *backgroundQuery) bool { return other == b })
	a.out, a.concurrency = wire.Answer{Slot: b.slot}, 0
	if a.growAnswer(b.body); b.q.Count > 0 {
		a.answers = a.answers[:0]
		a.appendAnswer(b.q, b.body, b.err)
		a.out.Body = a.answers
	} else {
		a.checkQuery(b.err)
		a.out.Status, a.out.Body = outcomeOf(b.body, b.err)
	}
	a.finish(b.q, b.epoch)
	b.buf.Release()
	a.startQueries()
}
