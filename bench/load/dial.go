package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/base/await"
	"github.com/paxbench/paxbench/wire"
)

// dialsMax limits the number of clients that connect concurrently, because each new session takes a slot in the log.
const dialsMax = 16

// Dial connects c.Clients clients and returns them as targets for Run. If cc leaves a block size or queue limit at
// zero, Dial sets it to suit the load c. If Dial fails, it leaves no connection open.
func Dial(ctx context.Context, cc client.Config, c Config) ([]Target, error) {
	c = c.withDefaults()
	if err := c.Validate(); err != nil {
		return nil, err
	}
	cc.BlockBytes = cmp.Or(cc.BlockBytes, wire.BlockBytesMax)
	cc.BlockCommands = cmp.Or(cc.BlockCommands, c.BlockCommands)
	cc.QueriesMax = cmp.Or(cc.QueriesMax, queriesMax)
	// Each block holds at least one command, so a queue of Inflight blocks is always large enough.
	cc.QueueBlocks = cmp.Or(cc.QueueBlocks, min(max(c.Inflight, 64), 1<<20))
	targets := make([]Target, c.Clients)
	slots := make(chan struct{}, dialsMax)
	errs := await.Each(targets, func(i int, _ Target) error {
		slots <- struct{}{}
		defer func() { <-slots }()
		cl, err := client.Dial(ctx, cc)
		if err == nil {
			targets[i] = NewTarget(cl)
		}
		return err
	})
	for i, err := range errs {
		if err != nil {
			_ = Close(targets) // the dial error matters more than a close error
			return nil, fmt.Errorf("load: client %d of %d: %w", i+1, c.Clients, err)
		}
	}
	return targets, nil
}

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
