package load

import (
	"errors"
	"sync"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Close closes all targets concurrently.
func Close(targets []Target) error {
	return errors.Join(await.Each(targets, func(_ int, t Target) error {
		if t == nil {
			return nil
		}
		return t.Close()
	})...)
}

// session is a Target that uses the engine's client library. An application would use the same library, so its cost is
// part of the measurement.
type session struct{ c *client.Client }

// NewTarget returns a target that uses c. The target also has c's Stats method.
func NewTarget(c *client.Client) ReadTarget { return &session{c} }

func (s *session) Stats() client.Stats { return s.c.Stats() }

func (s *session) NewBlock() Block { return s.c.NewBlock() }

func (s *session) Submit(b Block, done Completion) error {
	blk := b.(*client.Block)
	p := getCallback(done, false)
	err := s.c.Submit(blk, p)
	if err != nil {
		blk.Release()
		p.give()
	}
	return err
}

func (s *session) Call(cmd []byte, done Completion) error {
	p := getCallback(done, false)
	err := s.c.Go(cmd, p)
	if err != nil {
		p.give()
	}
	return err
}

func (s *session) Query(req []byte, mode ReadMode, done Completion) error {
	p := getCallback(done, true)
	err := s.c.GoQuery(req, mode.Query(), p)
	if err != nil {
		p.give()
	}
	return err
}

func (s *session) NewQueries(mode ReadMode) Queries { return s.c.NewQueries(mode.Query()) }

func (s *session) Ask(q Queries, done Completion) error {
	list := q.(*client.Queries)
	p := getCallback(done, true)
	err := s.c.Ask(list, p)
	if err != nil {
		list.Release()
		p.give()
	}
	return err
}

func (s *session) Close() error { return s.c.Close() }

// callback forwards an outcome from the client library to a Completion. Callbacks are pooled: each submission takes
// one, and it returns to the pool after it has been called.
type callback struct {
	done   Completion
	query  bool
	reply  Reply
	result *client.QueriesResult
}

var callbacks = sync.Pool{New: func() any { return new(callback) }}

func getCallback(done Completion, query bool) *callback {
	p := callbacks.Get().(*callback)
	p.done, p.query = done, query
	return p
}

func (p *callback) give() {
	*p = callback{}
	callbacks.Put(p)
}

// BlockDone implements client.BlockDone.
func (p *callback) BlockDone(r *client.BlockResult) {
	p.reply = Reply{
		Outcome: outcome(r.Err), Err: r.Err, Slot: r.Slot, Index: r.Index,
		Session: r.Session, First: r.First, Results: r.Results,
	}
	p.done.Complete(&p.reply)
	p.give()
}

// Done implements client.Done.
func (p *callback) Done(r *client.Result) {
	p.reply = Reply{
		Outcome: outcome(r.Err), Err: r.Err, Slot: r.Slot, Index: r.Index,
		Session: r.Session, First: r.Seq, Result: r.Reply,
	}
	if p.query && r.Err != nil {
		p.reply.Outcome = Failed // a query has no effect, so its outcome is never unknown
	}
	p.done.Complete(&p.reply)
	p.give()
}

// QueriesDone implements client.QueriesDone.
func (p *callback) QueriesDone(r *client.QueriesResult) {
	p.reply, p.result = Reply{Err: r.Err, Answers: p}, r
	if r.Err != nil {
		p.reply.Outcome = Failed
	}
	p.done.Complete(&p.reply)
	p.give()
}

// Next implements Answers.
func (p *callback) Next() (answer []byte, slot wire.Slot, ok bool) {
	r, ok := p.result.Next()
	return r.Reply, r.Slot, ok
}

func outcome(err error) Outcome {
	switch {
	case err == nil:
		return Done
	case client.MayBeDone(err):
		return Unknown
	}
	return Failed
}
