package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Query queries the state machine and waits for the answer, which the caller then owns. With wire.QueryLinearizable,
// the answer reflects every command that was acknowledged before the call. wire.QueryLease gives the same guarantee,
// and is cheaper while the leader holds a lease. wire.QueryStale reads the connected node's current state.
//
// Queries have no side effects, so the client simply retries an unanswered one. If ctx ends first, the node skips the
// query unless it has begun. The possible errors are ErrTimeout, ErrBusy, ErrClosed, ErrInvalid (a *QueryError if it
// came from the state machine), ErrTooLarge and ctx.Err().
func (c *Client) Query(ctx context.Context, req []byte, mode wire.QueryMode) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w := c.newWaiter()
	if err := c.GoQuery(req, mode, w); err != nil {
		w.recycle()
		return nil, err
	}
	answer, err := w.wait(ctx, false)
	if err != nil && err == ctx.Err() {
		c.left(w)
	}
	return answer, err
}

// left withdraws the query of a waiter whose context has ended, if it is in flight. sendQuery handles the other cases.
func (c *Client) left(w *waiter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, q := range c.queries {
		if i := slices.Index(q.dones, Done(w)); i >= 0 && q.awaited && w.state.Load() == abandoned {
			c.withdraw(q.on, q, i)
		}
	}
}

// withdraw asks the node not to run query i of q, or any of them if i is -1. mu must be held.
func (c *Client) withdraw(l *link, q *query, i int) {
	l.conn.Send(wire.Withdrawal{Request: q.id, Index: int32(i)}.Encode(c.c.Cluster, c.c.Group))
}

// GoQuery is the asynchronous form of Query. Unless it returns an error, done is called later. The caller may reuse req
// as soon as GoQuery returns.
func (c *Client) GoQuery(req []byte, mode wire.QueryMode, done Done) error {
	if len(req) > wire.QueryBytesMax {
		return fmt.Errorf("%w: query of %d bytes", ErrTooLarge, len(req))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.queryErr(mode); err != nil {
		return err
	}
	open := &c.openQueries[mode]
	q := *open
	if q == nil || !q.add(&c.c, req) {
		q = c.getQuery(mode)
		q.add(&c.c, req)
		c.enqueueQuery(q)
		*open = q
	}
	q.dones = append(q.dones, done)
	c.queried++
	c.ask()
	return nil
}

// Queries is a list of queries that the caller builds for Ask. It is not safe for concurrent use.
type Queries struct {
	c *Client
	q *query
}

// NewQueries returns an empty list. The caller must pass it to Ask or call Release.
func (c *Client) NewQueries(mode wire.QueryMode) *Queries {
	c.mu.Lock()
	q := c.getQuery(mode)
	c.mu.Unlock()
	q.user = Queries{c, q}
	return &q.user
}

// Add appends a copy of req to the list. It returns false, leaving the list unchanged, if the list is full (see
// Config.BlockBytes and Config.BlockCommands) or req exceeds wire.QueryBytesMax. An empty list accepts any query within
// that limit.
func (u *Queries) Add(req []byte) bool { return u.query().add(&u.c.c, req) }

// Count returns the number of queries in the list.
func (u *Queries) Count() int { return u.query().count }

// Release frees a list that will not be passed to Ask.
func (u *Queries) Release() {
	q, c := u.query(), u.c // read both first, because putQuery clears *u
	c.mu.Lock()
	c.putQuery(q)
	c.mu.Unlock()
}

func (u *Queries) query() *query {
	if u.q == nil {
		panic("BUG: client: queries used after Ask or Release")
	}
	return u.q
}

// QueriesResult is the outcome of Ask. It and the memory it points to are valid only until the callback returns.
type QueriesResult struct {
	Err       error // if nil, Next returns the outcome of each query
	Count     int   // number of queries
	SentNanos int64 // when the list was first sent (see Now), or 0 if it never was
	DoneNanos int64 // when the last answer arrived

	answers wire.AnswerIter
	had     []Result // the collected results, if they arrived in several frames; replaces r.answers
	one     Result
}

// Next returns the outcome of the next query in the list. The result is valid until the next call. ok is false at the
// end of the list, or if Err is set. All results have the same Slot, unless the answers were too large for one frame, or a
// query ran in the background.
func (r *QueriesResult) Next() (one *Result, ok bool) {
	if len(r.had) > 0 {
		r.one, r.had = r.had[0], r.had[1:]
		return &r.one, true
	}
	return &r.one, r.one.next(&r.answers)
}

// next fills in r from the next answer of an Answers frame, and reports whether there was one.
func (r *Result) next(answers *wire.AnswerIter) bool {
	s, body, ok := answers.Next()
	if r.Reply, r.Err = body, nil; s != wire.StatusOK {
		r.Reply, r.Err = nil, answerError(s, body)
	}
	return ok
}

// answerError returns the error for a query that failed permanently.
func answerError(s wire.Status, text []byte) error {
	if s == wire.StatusInvalid {
		return newQueryError(text)
	}
	return statusError(s)
}

// QueriesDone receives the outcome of Ask. The rules for Done apply to it too.
type QueriesDone interface {
	QueriesDone(r *QueriesResult)
}

// QueriesDoneFunc adapts a function to the QueriesDone interface.
type QueriesDoneFunc func(r *QueriesResult)

// QueriesDone calls f.
func (f QueriesDoneFunc) QueriesDone(r *QueriesResult) { f(r) }

// Ask sends all queries of a list, with the guarantees of Query, and returns immediately. done is called later. If Ask
// returns an error, done is not called and the caller still owns the list. The possible errors are ErrBusy, ErrClosed
// and, for an empty list, ErrInvalid.
func (c *Client) Ask(u *Queries, done QueriesDone) error {
	q := u.query()
	if q.count == 0 {
		return fmt.Errorf("%w: no queries", ErrInvalid)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.queryErr(q.mode); err != nil {
		return err
	}
	u.q = nil
	q.doneAll = done
	c.queried++
	c.enqueueQuery(q)
	c.ask()
	return nil
}

// query holds the state of a block of queries until its last answer arrives.
type query struct {
	user  Queries // the caller's handle; user.q is nil unless the caller owns the block
	id    uint64  // request ID; the queries sent under one ID never change
	mode  wire.QueryMode
	body  []byte // the unanswered queries, encoded by wire.AppendCommand
	count int

	dones   []Done      // one callback per query, for GoQuery and Query
	doneAll QueriesDone // one callback for the entire list, for Ask
	had     []Result    // copies of the answers received so far; used only with doneAll
	piece   bool        // the callbacks collect the results of a list; see scattered

	slow     bool // this is a single query that a node has skipped
	skipSlow bool // the latest attempt had wire.Queries.SkipSlow

	deadline int64
	sent     int64 // time of the first send
	lastSent int64
	ahead    int // Client.asked at that time
	on       *link
	awaited  bool // the block was sent and has not been answered
}

// queryPipeline controls the batching of queries. While fewer than queryPipeline query blocks are in flight, a query is
// sent immediately. Otherwise it is collected in the next block. A few concurrent callers thus never wait for each
// other, while many callers share frames. The value is small enough that the answers fit in the node's send queue.
const queryPipeline = 16

// queryBytesKept is the largest buffer that a recycled query block keeps.
const queryBytesKept = 64 << 10

// add appends a query and reports whether it fit.
func (q *query) add(c *Config, req []byte) bool {
	if q.count > 0 && (q.count >= c.BlockCommands || len(q.body)+len(req)+uvarintLen(len(req)) > c.BlockBytes) ||
		len(req) > wire.QueryBytesMax {
		return false
	}
	q.body = wire.AppendCommand(q.body, req)
	q.count++
	return true
}

// queryErr returns the reason why the client cannot accept a query now, or nil if it can. mu must be held.
func (c *Client) queryErr(mode wire.QueryMode) error {
	if err := c.closedErr(); err != nil {
		return err
	}
	if int(mode) >= len(c.openQueries) { // the node would close the connection, which other callers use too
		return fmt.Errorf("%w: query of mode %d", ErrInvalid, mode)
	}
	if c.queried >= c.c.QueriesMax {
		return ErrBusy
	}
	return nil
}

// enqueueQuery starts the timeout of a query block and queues it for sending. mu must be held.
func (c *Client) enqueueQuery(q *query) {
	q.deadline = Now() + int64(c.c.Timeout)
	c.arm(c.c.closesAt(q.deadline))
	c.assignID(q)
	c.asks = append(c.asks, q)
}

// assignID gives a query block a new request ID and registers it in c.queries. mu must be held.
func (c *Client) assignID(q *query) {
	c.nextQuery++
	q.id = queryBit | c.nextQuery
	c.queries[q.id] = q
}

// ask sends as many queued query blocks as the limits allow. mu must be held.
func (c *Client) ask() {
	if c.link == nil {
		return
	}
	c.askFrom(&c.slow.asks)
	c.askFrom(&c.asks)
}

// askFrom implements ask for one queue.
func (c *Client) askFrom(queue *[]*query) {
	if len(*queue) == 0 {
		return
	}
	now, n := Now(), 0
	for ; n < len(*queue) && !c.paused && c.mayAsk((*queue)[n]); n++ {
		q := (*queue)[n]
		if c.dispatching > 0 && c.openQueries[q.mode] == q {
			break // running callbacks may still add to this block
		}
		if c.asked > 0 && q.deadline-now < c.answerTook {
			c.closeQuery(q) // leave it to expire, because its answer would be too late and would delay all others
		} else if !c.sendQuery(q, now) {
			break
		}
	}
	*queue = slices.Delete(*queue, 0, n)
}

// mayAsk reports whether the limits on the blocks in flight leave space for q. mu must be held.
func (c *Client) mayAsk(q *query) bool {
	switch {
	case q.slow:
		return c.slow.possible < c.askLimit
	case c.asked == c.slow.possible && c.skipsSlow(q): // all blocks in flight may be slow, and the limit may have fallen
		return true
	}
	return c.asked-c.slow.known < c.askLimit
}

// setAwaited records whether q is in flight, which must be a change. mu must be held.
func (c *Client) setAwaited(q *query, awaited bool) {
	q.awaited = awaited
	n := -1
	if awaited {
		n = 1
	}
	c.asked += n
	if q.slow {
		c.slow.known += n
	}
	if !q.skipSlow {
		c.slow.possible += n
	}
}

// queueOf returns the queue in which q waits to be sent. mu must be held.
func (c *Client) queueOf(q *query) *[]*query {
	if q.slow {
		return &c.slow.asks
	}
	return &c.asks
}

// sendQuery sends a query block over the current connection. mu must be held.
func (c *Client) sendQuery(q *query, now int64) (ok bool) {
	c.closeQuery(q)
	for i, d := range q.dones {
		if w, ok := d.(*waiter); ok && w.state.Load() == abandoned {
			c.withdraw(c.link, q, i)
		}
	}
	left := uint64(maxWait(q.deadline - now))
	f := wire.Get(wire.AnswersSize + len(q.body))
	q.skipSlow = c.skipsSlow(q)
	if q.count > 1 || q.skipSlow {
		wire.AppendQueries(f, c.c.Cluster, c.c.Group,
			&wire.Queries{Request: q.id, Mode: q.mode, Patience: left, Count: q.count, Body: q.body, SkipSlow: q.skipSlow})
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
	c.setAwaited(q, true)
	q.on, q.lastSent, q.ahead = c.link, now, c.asked
	c.arm(now + c.link.attemptTimeout)
	return true
}

// closeQuery stops GoQuery from adding to q. mu must be held.
func (c *Client) closeQuery(q *query) {
	if open := &c.openQueries[q.mode]; *open == q {
		*open = nil
	}
}

// askAgain requeues q if it is awaiting an answer. mu must be held.
func (c *Client) askAgain(q *query) {
	if q.awaited {
		c.setAwaited(q, false)
		queue := c.queueOf(q)
		*queue = append(*queue, q)
	}
}

// askAllAgain requeues the unanswered query blocks that were sent on l, or all of them if l is nil. mu must be held.
func (c *Client) askAllAgain(l *link) {
	for _, q := range c.queries {
		if l == nil || q.on == l {
			c.askAgain(q)
		}
	}
}

// expireQueries adds the query blocks whose deadline has passed to the given list of failures, with the error err. mu
// must be held.
func (c *Client) expireQueries(now int64, lost *failures, err error) {
	expired := func(q *query) bool { return q.deadline <= now }
	c.asks = slices.DeleteFunc(c.asks, expired)
	c.slow.asks = slices.DeleteFunc(c.slow.asks, expired)
	for _, q := range c.queries {
		if expired(q) {
			if q.awaited {
				c.withdraw(q.on, q, -1)
				c.setAwaited(q, false)
			}
			delete(c.queries, q.id)
			c.closeQuery(q)
			c.queried -= q.callers()
			lost.addQuery(q, err)
		}
	}
}

// unlist removes q from all of the client's bookkeeping. mu must be held.
func (c *Client) unlist(q *query) {
	delete(c.queries, q.id)
	c.closeQuery(q)
	if q.awaited {
		c.setAwaited(q, false)
		return
	}
	queue := c.queueOf(q)
	*queue = slices.DeleteFunc(*queue, func(other *query) bool { return other == q })
}

// callers returns how much q counts toward Config.QueriesMax.
func (q *query) callers() int {
	switch {
	case q.piece:
		return 0
	case q.doneAll != nil:
		return 1
	}
	return len(q.dones)
}

// getQuery returns an empty query block. mu must be held.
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

// putQuery recycles a query block that is no longer in c.queries. mu must be held.
func (c *Client) putQuery(q *query) {
	clear(q.dones)
	*q = query{body: q.body[:0], dones: q.dones[:0]}
	if cap(q.body) > queryBytesKept {
		q.body = nil
	}
	if len(c.freeQuery) < c.c.QueriesMax {
		c.freeQuery = append(c.freeQuery, q)
	}
}

// answer handles an Answer frame from l. It runs on l's reader goroutine.
func (c *Client) answer(l *link, f *wire.Buffer) {
	var a wire.Answer
	if err := wire.DecodeAnswer(f.Bytes(), &a); err != nil {
		l.violation(err)
		return
	}
	all := wire.Answers{Answer: a}
	switch a.Status {
	case wire.StatusOK, wire.StatusInvalid, wire.StatusTooLarge: // convert to an Answers frame with one answer
		b := wire.Get(len(a.Body) + 8)
		defer b.Release()
		b.SetBytes(wire.AppendAnswered(b.Bytes(), a.Status, a.Body))
		all.Status, all.Body, all.Count = wire.StatusOK, b.Bytes(), 1
	}
	c.answered(l, &all)
}

// answers handles an Answers frame from l. It runs on l's reader goroutine.
func (c *Client) answers(l *link, f *wire.Buffer) {
	var a wire.Answers
	if err := wire.DecodeAnswers(f.Bytes(), &a); err != nil {
		l.violation(err)
		return
	}
	c.answered(l, &a)
}

// answered handles either the answers to the first a.Count queries of a block, or a refusal of the entire block.
func (c *Client) answered(l *link, a *wire.Answers) {
	now := Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	l.heard(c, now)
	q := c.queries[a.Request]
	if q == nil || c.closedErr() != nil {
		return
	}
	var err error
	switch a.Status {
	case wire.StatusOK:
		if a.Count > q.count {
			l.violation(fmt.Errorf("client: %d answers to %d queries", a.Count, q.count))
			return
		}
		skipped := 0
		if l.slowQueries {
			skipped = c.requeueSkipped(q, a)
		}
		if skipped < a.Count { // a skipped query's answer may yet be large
			c.observeAnswer(l, q, len(a.Body), now-q.lastSent)
		}
	case wire.StatusInvalid, wire.StatusTooLarge, wire.StatusSessionGone, wire.StatusForbidden:
		err = answerError(a.Status, a.Body)
	case wire.StatusExpired:
		c.stats.Expired++
		err = errLateQueued
	default:
		if q.on != l || !q.awaited {
			return // ignore a late refusal of an earlier attempt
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
		if q = c.partialAnswer(q, a); q == nil {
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
	c.putQuery(q)
	c.flush()
}

// largeAnswer is the size from which queryPipeline answers take seconds on a slow link.
const largeAnswer = 16 << 10

// observeAnswer adapts the limits to an answer of the given size and latency, as admission does for blocks. mu must be
// held.
func (c *Client) observeAnswer(l *link, q *query, size int, took int64) {
	if size < largeAnswer {
		c.askLimit, c.answerTook = min(c.askLimit+1, queryPipeline), c.answerTook-c.answerTook/4
		return
	}
	c.askLimit = min(max(c.admission.withinTarget(q.ahead, took), 2), queryPipeline)
	c.answerTook = min(took+took/4, int64(c.c.Timeout/2))
	l.attemptTimeout = c.attemptTimeout(time.Duration(took))
}

// partialAnswer handles answers that cover only part of a block, and requeues the remaining queries. It returns a block
// whose callbacks can run now, or nil if there is none. mu must be held.
func (c *Client) partialAnswer(q *query, a *wire.Answers) *query {
	done := q
	if q.doneAll != nil {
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
		done.piece = q.piece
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
	c.assignID(q) // the content has changed, so answers to the old ID must be ignored
	c.asks = append(c.asks, q)
	return done
}

// queries calls the callbacks of query block q. The answers argument is nil if the node did not answer.
func (s *results) queries(q *query, a *wire.Answers, err error, now int64) {
	var none wire.Answers
	if a == nil {
		a = &none
	}
	if q.doneAll != nil {
		s.asked = QueriesResult{Err: err, Count: len(q.had) + q.count, SentNanos: q.sent, DoneNanos: now}
		if s.asked.one = (Result{Slot: a.Slot, Epoch: a.Epoch}); err == nil && len(q.had) > 0 {
			s.asked.had = q.had
		} else if err == nil {
			s.asked.answers = a.Iter()
		}
		q.doneAll.QueriesDone(&s.asked)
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
