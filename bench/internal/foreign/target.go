package foreign

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/await"
)

// target is the load.Target for one system.Client, for the duration of one load. The load must use load.APICall.
//
// Each operation in flight has a goroutine. The goroutines are reused, because client libraries need deep stacks, and
// growing one for every operation would count against the system.
type target struct {
	g       *generator
	client  system.Client
	timeout time.Duration

	ctx     context.Context
	cancel  context.CancelFunc
	idle    chan call  // unbuffered, so a send succeeds only if a worker is waiting
	mu      sync.Mutex // orders workers.Go before workers.Wait
	workers sync.WaitGroup
}

// call is one operation for a worker.
type call struct {
	key   uint32
	value []byte // nil for a read
	scan  int    // the number of records, if the read is a scan
	stale bool
	done  load.Completion
}

func newTarget(g *generator, c system.Client, timeout time.Duration) *target {
	t := &target{g: g, client: c, timeout: timeout, idle: make(chan call)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

func (*target) NewBlock() load.Block { panic("BUG: foreign: the load asked for a block") }

func (*target) Submit(load.Block, load.Completion) error {
	panic("BUG: foreign: the load sent a block")
}

func (t *target) Call(cmd []byte, done load.Completion) error {
	c, _ := kv.DecodeCommand(cmd)
	key, ok := load.ParseKey(c.Key)
	if !ok || c.Op != kv.OpPut {
		panic("BUG: foreign: the load sent a command other than a put")
	}
	return t.start(call{key: t.g.witness(key), value: append([]byte{}, c.Value...), done: done})
}

func (t *target) Query(req []byte, mode load.ReadMode, done load.Completion) error {
	key, records, ok := parseQuery(req)
	if !ok {
		panic("BUG: foreign: the load sent a query other than a get or a scan")
	}
	return t.start(call{key: key, scan: records, stale: mode == load.ReadStale, done: done})
}

func (t *target) start(c call) error {
	if await.Offer(t.idle, c) {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return errors.New("the client is closed")
	}
	t.workers.Go(func() { t.work(c) })
	return nil
}

func (t *target) work(c call) {
	for {
		ctx, cancel := context.WithTimeout(t.ctx, t.timeout)
		reply := t.do(ctx, c)
		cancel()
		c.done.Complete(&reply)
		select {
		case c = <-t.idle:
		case <-t.ctx.Done():
			return
		}
	}
}

// These answers tell the load whether a read found its key. See package kv for the format.
var (
	hit  = []byte{byte(kv.StatusOK), 0, 0}
	miss = []byte{byte(kv.StatusNotFound), 0, 0}
)

func (t *target) do(ctx context.Context, c call) load.Reply {
	if c.scan > 0 {
		return t.scan(ctx, c)
	}
	if c.value != nil {
		outcome, err := t.g.put(ctx, t.client, c.key, c.value)
		return load.Reply{Outcome: outcome, Err: err}
	}
	o, err := t.g.get(ctx, t.client, c.key, c.stale)
	if err != nil {
		return load.Reply{Outcome: load.Failed, Err: err}
	}
	if t.g.history.add(o); o.Stamp == absent {
		return load.Reply{Result: miss}
	}
	return load.Reply{Result: hit}
}

// Close ends the operations in flight. It leaves the client open for the next load.
func (t *target) Close() error {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.workers.Wait()
	return nil
}
