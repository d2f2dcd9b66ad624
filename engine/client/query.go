package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Query asks the state machine and waits for the answer, which the caller owns. Linearizable: the answer reflects
// every command that was answered before the call. Lease: the same, cheaper while the leader holds a lease. Stale: it is the present
// node's state as it is.
//
// A query changes nothing, so it is simply asked again when there is no answer. Errors: ErrTimeout, ErrBusy,
// ErrClosed, ErrInvalid (of the state machine: *QueryError), ErrTooLarge, and ctx's.
func (c *Client) Query(ctx context.Context, req []byte, mode wire.QueryMode) ([]byte, error) {
	w := waiters.Get().(*waiter)
	if err := c.GoQuery(req, mode, w); err != nil {
		waiters.Put(w)
		return nil, err
	}
	return w.wait(ctx, false)
}

// GoQuery is Query without waiting: done is called later unless there is an error. req is the caller's again.
func (c *Client) GoQuery(req []byte, mode wire.QueryMode, done Done) error {
	if len(req) > wire.QueryBytesMax {
		return fmt.Errorf("%w: query of %d bytes", ErrTooLarge, len(req))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.mayAsk(); err != nil {
		return err
	}
	open := &c.openQueries[mode%wire.QueryMode(len(c.openQueries))]
	q := *open
	if q == nil || q.mode != mode || !c.asksMany || !q.add(&c.c, req) {
		q = c.getQuery(mode)
		q.add(&c.c, req)
		c.enter(q)
		*open = q
	}
	q.dones = append(q.dones, done)
	c.queried++
	c.ask()
	return nil
}

// Queries is a list of queries that the caller puts together for Ask. Not safe for concurrent use.
type Queries struct {
	c *Client
	q *query
}

// NewQueries returns an empty list. It goes back to the client with Ask or Release.
func (c *Client) NewQueries(mode wire.QueryMode) *Queries {
	c.mu.Lock()
	q := c.getQuery(mode)
	c.mu.Unlock()
	q.user = Queries{c, q}
	return &q.user
}

// Add appends a copy of req. It returns false, and changes nothing, if the list is full (Config.BlockBytes, Config.BlockCommands) or req
// exceeds wire.QueryBytesMax. An empty list has room for any query within that limit.
func (u *Queries) Add(req []byte) bool { return u.query().add(&u.c.c, req) }

// Count is the number of queries.
func (u *Queries) Count() int { return u.query().count }

// Release returns a list that will not be asked.
func (u *Queries) Release() {
	q, c := u.query(), u.c // giveQuery clears u
	c.mu.Lock()
	c.giveQuery(q)
	c.mu.Unlock()
}

func (u *Queries) query() *query {
	if u.q == nil {
		panic("BUG: client: queries used after Ask or Release")
	}
	return u.q
}

// QueriesResult is the outcome of Ask. It and what it points to die when the callback returns.
type QueriesResult struct {
	Err       error // nil: Next tells the outcome of each query
	Count     int   // queries
	SentNanos int64 // when they were first sent, by Now; 0: never
	DoneNanos int64 // when the last answer was here

	answers wire.AnswerIter
	had     []Result // if they came in several answers
	one     Result
}

// Next returns the outcome of the next query, in their order, valid until the call after it. ok is false at the end, and if Err is set. All
// have the same Slot, unless their answers were too large to be given at once, or the node is of an older build.
func (r *QueriesResult) Next() (one *Result, ok bool) {
	if len(r.had) > 0 {
		r.one, r.had = r.had[0], r.had[1:]
		return &r.one, true
	}
	return &r.one, r.one.next(&r.answers)
}

// next sets the outcome to that of the next query of an Answers frame.
func (r *Result) next(answers *wire.AnswerIter) bool {
	s, body, ok := answers.Next()
	if r.Reply, r.Err = body, nil; s != wire.StatusOK {
		r.Reply, r.Err = nil, answerError(s, body)
	}
	return ok
}

// answerError is the error of a query that was refused for good.
func answerError(s wire.Status, text []byte) error {
	if s == wire.StatusInvalid {
		return newQueryError(text)
	}
	return statusError(s)
}

// QueriesDone receives the outcome of Ask, as Done does of a command.
type QueriesDone interface {
	QueriesDone(r *QueriesResult)
}

// QueriesDoneFunc makes a QueriesDone of a function.
type QueriesDoneFunc func(r *QueriesResult)

// QueriesDone calls f.
func (f QueriesDoneFunc) QueriesDone(r *QueriesResult) { f(r) }

// Ask asks all queries of a list, each as Query does, and returns at once; done is called later, unless there is an error, and then the list
// is still the caller's. Errors: ErrBusy, ErrClosed, ErrInvalid (no queries).
func (c *Client) Ask(u *Queries, done QueriesDone) error {
	q := u.query()
	if q.count == 0 {
		return fmt.Errorf("%w: no queries", ErrInvalid)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.mayAsk(); err != nil {
		return err
	}
	u.q = nil
	q.whole = done
	c.queried++
	c.enter(q)
	c.ask()
	return nil
}

// query is a block of queries, from the first of them to the last answer.
type query struct {
	user  Queries // the caller's handle; user.q is nil unless the caller has it
	id    uint64  // request. Invariant: what is asked under an id never changes
	mode  wire.QueryMode
	body  []byte // what has no answer yet, as wire.AppendCommand encodes it
	count int

	dones []Done      // one for each, or
	whole QueriesDone // one for all
	had   []Result    // whole: the answers that have come, copied
	piece bool        // of a list that was scattered, which counts for it

	deadline int64
	sent     int64 // first time
	lastSent int64
	on       *link
	awaited  bool // sent over on, and not answered
}

// queriesMany is how many blocks of queries may be under way before those of GoQuery and Query wait in the next one. So few callers never
// wait for one another, and many share frames. Their answers have room in what a node queues for a client.
const queriesMany = 16

// queryBytesKept bounds the memory that a block keeps for its next use.
const queryBytesKept = 64 << 10

// add appends a query; false: no room.
func (q *query) add(c *Config, req []byte) bool {
	if q.count > 0 && (q.count >= c.BlockCommands || len(q.body)+len(req)+uvarintLen(len(req)) > c.BlockBytes) || len(req) > wire.QueryBytesMax {
		return false
	}
	q.body = wire.AppendCommand(q.body, req)
	q.count++
	return true
}

// mayAsk is why no query is taken. mu is held.
func (c *Client) mayAsk() error {
	if err := c.over(); err != nil {
		return err
	}
	if c.queried >= c.c.QueriesMax {
		return ErrBusy
	}
	return nil
}

// enter puts a block among those to be sent. mu is held.
func (c *Client) enter(q *query) {
	q.deadline = Now() + int64(c.c.Timeout)
	c.arm(q.deadline)
	c.number(q)
	c.asks = append(c.asks, q)
}

// number gives a block an id of its own. mu is held.
func (c *Client) number(q *query) {
	c.nextQuery++
	q.id = queryBit | c.nextQuery
	c.queries[q.id] = q
}

// ask sends what may be sent. mu is held.
func (c *Client) ask() {
	if c.link == nil || len(c.asks) == 0 {
		return
	}
	most := queriesMany
	if !c.link.asksMany {
		most = c.c.QueriesMax
	}
	now, n := Now(), 0
	for ; n < len(c.asks) && !c.paused && c.asked < most; n++ {
		q := c.asks[n]
		if c.dispatching > 0 && c.openQueries[q.mode%wire.QueryMode(len(c.openQueries))] == q {
			break // callbacks are about to add to it
		}
		if q.count > 1 && !c.link.asksMany {
			c.scatter(q)
		} else if !c.sendQuery(q, now) {
			break
		}
	}
	c.asks = slices.Delete(c.asks, 0, n)
}

// sendQuery sends a block over the present connection. mu is held.
func (c *Client) sendQuery(q *query, now int64) (ok bool) {
	c.closeQuery(q)
	left := uint64(patience(q.deadline - now))
	f := wire.Get(wire.AnswersSize + len(q.body))
	if q.count > 1 {
		wire.AppendQueries(f, c.c.Cluster, c.c.Group, &wire.Queries{Request: q.id, Mode: q.mode, Patience: left, Count: q.count, Body: q.body})
	} else {
		it := wire.Questions(q.body, 1)
		req, _ := it.Next()
		wire.AppendQuery(f, c.c.Cluster, c.c.Group, &wire.Query{Request: q.id, Mode: q.mode, Patience: left, Body: req})
	}
	if !c.link.conn.Send(f) {
		c.pause(now)
		return false
	}
	if q.sent == 0 {
		q.sent = now
	}
	if !q.awaited {
		q.awaited = true
		c.asked++
	}
	q.on, q.lastSent = c.link, now
	c.arm(now + c.link.patience)
	return true
}

// closeQuery has GoQuery add nothing more to a block. mu is held.
func (c *Client) closeQuery(q *query) {
	if open := &c.openQueries[q.mode%wire.QueryMode(len(c.openQueries))]; *open == q {
		*open = nil
	}
}

// askAgain puts a block that was sent, and gets no answer, among those to be sent. mu is held.
func (c *Client) askAgain(q *query) {
	if q.awaited {
		q.awaited = false
		c.asked--
		c.asks = append(c.asks, q)
	}
}

// askAllAgain does so for everything that was sent over l; nil: over any connection. mu is held.
func (c *Client) askAllAgain(l *link) {
	for _, q := range c.queries {
		if l == nil || q.on == l {
			c.askAgain(q)
		}
	}
}

// loseQueries ends the blocks whose time is over. mu is held.
func (c *Client) loseQueries(now int64, lost *lostBlocks, err error) {
	for _, q := range c.queries {
		if q.deadline <= now {
			c.unlist(q)
			c.queried -= q.callers()
			lost.addQuery(q, err)
		}
	}
}

// unlist takes a block out of all lists. mu is held.
func (c *Client) unlist(q *query) {
	delete(c.queries, q.id)
	c.closeQuery(q)
	if q.awaited {
		q.awaited = false
		c.asked--
		return
	}
	c.asks = slices.DeleteFunc(c.asks, func(other *query) bool { return other == q })
}

// callers is what the block counts of Config.QueriesMax.
func (q *query) callers() int {
	switch {
	case q.piece:
		return 0
	case q.whole != nil:
		return 1
	}
	return len(q.dones)
}

// getQuery returns an empty block. mu is held.
func (c *Client) getQuery(mode wire.QueryMode) *query {
	var q *query
	if n := len(c.freeQuery); n > 0 {
		q, c.freeQuery = c.freeQuery[n-1], c.freeQuery[:n-1]
	} else {
		q = &query{}
	}
	q.mode = mode
	return q
}

// giveQuery takes a block back that is not in the map any more. mu is held.
func (c *Client) giveQuery(q *query) {
	clear(q.dones)
	*q = query{body: q.body[:0], dones: q.dones[:0]}
	if cap(q.body) > queryBytesKept {
		q.body = nil
	}
	if len(c.freeQuery) < c.c.QueriesMax {
		c.freeQuery = append(c.freeQuery, q)
	}
}

// answer takes an Answer frame from l. It runs on l's reader.
func (c *Client) answer(l *link, f *wire.Buffer) {
	var a wire.Answer
	if err := wire.DecodeAnswer(f.Bytes(), &a); err != nil {
		l.violation(err)
		return
	}
	all := wire.Answers{Answer: a}
	switch a.Status {
	case wire.StatusOK, wire.StatusInvalid, wire.StatusTooLarge: // about this one query: what an Answers frame says of it
		b := wire.Get(len(a.Body) + 8)
		defer b.Release()
		b.SetBytes(wire.AppendAnswered(b.Bytes(), a.Status, a.Body))
		all.Status, all.Body, all.Count = wire.StatusOK, b.Bytes(), 1
	}
	c.answered(l, &all)
}

// answers takes an Answers frame from l. It runs on l's reader.
func (c *Client) answers(l *link, f *wire.Buffer) {
	var a wire.Answers
	if err := wire.DecodeAnswers(f.Bytes(), &a); err != nil {
		l.violation(err)
		return
	}
	c.answered(l, &a)
}

// answered takes answers to the first queries of a block, or a refusal of all of them.
func (c *Client) answered(l *link, a *wire.Answers) {
	now := Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	l.heard(c, now)
	q := c.queries[a.Request]
	if q == nil || c.over() != nil {
		return
	}
	var err error
	switch a.Status {
	case wire.StatusOK:
		if a.Count > q.count {
			l.violation(fmt.Errorf("client: %d answers to %d queries", a.Count, q.count))
			return
		}
	case wire.StatusInvalid, wire.StatusTooLarge, wire.StatusSessionGone, wire.StatusForbidden:
		err = answerError(a.Status, a.Body)
	case wire.StatusExpired:
		c.stats.Expired++
		err = errLateQueued
	default:
		if q.on != l || !q.awaited {
			return // a new attempt is under way
		}
		c.askAgain(q)
		switch a.Status {
		case wire.StatusBusy:
			c.stats.Busy++
			c.pause(now)
		case wire.StatusNotLeader:
			c.detach(l, a.Leader)
		default:
			c.detach(l, 0)
		}
		return
	}
	c.unlist(q)
	if err == nil && (a.Count < q.count || len(q.had) > 0) {
		if q = c.partly(q, a); q == nil {
			c.ask()
			return
		}
	}
	c.queried -= q.callers()
	c.dispatching++
	c.mu.Unlock()
	l.results.queries(q, a, err, now)
	c.mu.Lock()
	c.dispatching--
	c.giveQuery(q)
	c.flush()
}

// partly handles answers to a part of a block. The others are asked again. It returns a block that is done, or nil. mu is held.
func (c *Client) partly(q *query, a *wire.Answers) *query {
	done := q
	if q.whole != nil {
		one, kept := Result{Slot: a.Slot, Epoch: a.Epoch}, *a
		kept.Body = bytes.Clone(a.Body)
		q.had = slices.Grow(q.had, q.count)
		for it := kept.Iter(); one.next(&it); {
			q.had = append(q.had, one)
		}
		if a.Count == q.count {
			q.count = 0
			return q
		}
		done = nil
	} else {
		done = c.getQuery(q.mode)
		done.dones = append(done.dones, q.dones[:a.Count]...)
		q.dones = slices.Delete(q.dones, 0, a.Count)
	}
	size := 0
	it := wire.Questions(q.body, q.count)
	for range a.Count {
		req, _ := it.Next()
		size += uvarintLen(len(req)) + len(req)
	}
	q.body = slices.Delete(q.body, 0, size)
	q.count -= a.Count
	c.number(q) // an answer to what it was is late from now on
	c.asks = append(c.asks, q)
	return done
}

// queries calls the callbacks of a block of queries. a is nil unless there was an answer.
func (s *results) queries(q *query, a *wire.Answers, err error, now int64) {
	var none wire.Answers
	if a == nil {
		a = &none
	}
	if q.whole != nil {
		s.asked = QueriesResult{Err: err, Count: len(q.had) + q.count, SentNanos: q.sent, DoneNanos: now}
		if s.asked.one = (Result{Slot: a.Slot, Epoch: a.Epoch}); err == nil && len(q.had) > 0 {
			s.asked.had = q.had
		} else if err == nil {
			s.asked.answers = a.Iter()
		}
		q.whole.QueriesDone(&s.asked)
		return
	}
	s.one = Result{Err: err, Slot: a.Slot, Epoch: a.Epoch}
	it := a.Iter()
	for _, d := range q.dones {
		if err == nil {
			s.one.next(&it)
		}
		d.Done(&s.one)
	}
}
