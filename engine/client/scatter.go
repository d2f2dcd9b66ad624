package client

import (
	"errors"

	"github.com/paxbench/paxbench/internal/aligned"
)

// scattered tracks a list of queries that are answered separately, because some are slow.
type scattered struct {
	c      *Client
	q      query // a copy of the original list
	pieces []piece
	left   aligned.Int64 // number of unfinished queries
}

// piece holds the result of one query of a scattered list.
type piece struct {
	of     *scattered
	result Result
}

// separateCallbacks gives each query of q a callback of its own, if q is a list from Ask. mu must be held.
func (c *Client) separateCallbacks(q *query) {
	if q.doneAll == nil {
		return
	}
	s := &scattered{c: c, q: *q, pieces: make([]piece, q.count)}
	s.left.Store(int64(q.count))
	if s.q.sent == 0 {
		s.q.sent = Now()
	}
	for i := range s.pieces {
		s.pieces[i].of = s
		q.dones = append(q.dones, &s.pieces[i])
	}
	q.doneAll = nil
	q.had = nil
	q.piece = true
}

// singleQuery registers and returns a new block for req, which is query i of q. mu must be held.
func (c *Client) singleQuery(q *query, i int, req []byte) *query {
	one := c.getQuery(q.mode)
	one.add(&c.c, req)
	one.dones = append(one.dones, q.dones[i])
	one.deadline = q.deadline
	one.piece = q.piece
	c.assignID(one)
	return one
}

// Done records the result of one query. When the last query of the list finishes, Done calls the list's callback.
func (p *piece) Done(r *Result) {
	s := p.of
	p.result = *r
	p.result.Reply = append([]byte(nil), r.Reply...)
	if s.left.Add(-1) > 0 {
		return
	}
	s.c.mu.Lock()
	s.c.queried--
	s.c.mu.Unlock()
	out := QueriesResult{Count: len(s.q.had) + len(s.pieces), SentNanos: s.q.sent, DoneNanos: Now(), had: s.q.had}
	for i := range s.pieces {
		one := &s.pieces[i].result
		if one.Err != nil && !errors.Is(one.Err, ErrInvalid) && !errors.Is(one.Err, ErrTooLarge) {
			out.Err = one.Err // a failure to reach the cluster fails the entire list
		}
		out.had = append(out.had, *one)
	}
	if out.Err != nil {
		out.had = nil
	}
	s.q.doneAll.QueriesDone(&out)
}
