package report_test

import (
	"errors"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// The known store follows this script. Times count from the end of the warm-up.
const (
	warmup = 200 * time.Millisecond
	window = 2 * time.Second

	outageFrom, outageTo = 600 * time.Millisecond, 900 * time.Millisecond // replies wait for the end of the outage
	lossFrom, lossTo     = 1500 * time.Millisecond, 1520 * time.Millisecond
	refuseFrom, refuseTo = 1700 * time.Millisecond, 1730 * time.Millisecond
)

var (
	errRefused = errors.New("refused")
	errLost    = errors.New("reply lost")
)

// knownOp is the store's own record of an operation. The test computes the expected figures from these.
type knownOp struct {
	read, found     bool
	outcome         load.Outcome
	due, sent, done time.Duration
}

// knownStore is a key-value store with scripted latencies, an outage and failures.
type knownStore struct {
	config    *load.Config
	measuring time.Time

	mu       sync.Mutex
	versions map[string]byte
	slot     wire.Slot
	ops      []knownOp
}

// knownClient is a load.ReadTarget for a knownStore.
type knownClient struct {
	store          *knownStore
	number, issued int
}

type knownList struct{ items [][]byte }

func (l *knownList) Add(b []byte) bool {
	l.items = append(l.items, append([]byte(nil), b...))
	return true
}

func (l *knownList) Next() (answer []byte, slot wire.Slot, ok bool) {
	if len(l.items) == 0 {
		return nil, 0, false
	}
	answer, l.items = l.items[0], l.items[1:]
	return answer, 0, true
}

func (c *knownClient) NewBlock() load.Block                  { return &knownList{} }
func (c *knownClient) NewQueries(load.ReadMode) load.Queries { return &knownList{} }
func (c *knownClient) Close() error                          { return nil }

func (c *knownClient) Submit(b load.Block, done load.Completion) error {
	return c.serve(b.(*knownList).items, false, done, func(r *load.Reply, results [][]byte) {
		var block []byte
		for _, result := range results {
			block = wire.AppendCommand(block, result)
		}
		r.Results = wire.Questions(block, len(results))
	})
}

func (c *knownClient) Ask(q load.Queries, done load.Completion) error {
	return c.serve(q.(*knownList).items, true, done,
		func(r *load.Reply, results [][]byte) { r.Answers = &knownList{results} })
}

func (c *knownClient) Call(cmd []byte, done load.Completion) error {
	return c.serve([][]byte{cmd}, false, done, func(r *load.Reply, results [][]byte) { r.Result = results[0] })
}

func (c *knownClient) Query(req []byte, _ load.ReadMode, done load.Completion) error {
	return c.serve([][]byte{req}, true, done, func(r *load.Reply, results [][]byte) { r.Result = results[0] })
}

// serve executes and records a submission, and schedules its reply. Each client has a different latency, and queries
// are faster than commands. No reply falls exactly on the edge of an interval.
func (c *knownClient) serve(items [][]byte, query bool, done load.Completion, attach func(*load.Reply, [][]byte)) error {
	s := c.store
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Since(s.measuring)
	latency := time.Duration(c.number+3)*time.Millisecond + 137*time.Nanosecond
	if query {
		latency -= 2 * time.Millisecond
	}
	s.slot++
	reply := &load.Reply{Slot: s.slot}
	switch {
	case now >= outageFrom && now < outageTo:
		latency += outageTo - now
	case now >= lossFrom && now < lossTo:
		reply.Outcome, reply.Err = load.Unknown, errLost
	case now >= refuseFrom && now < refuseTo:
		reply.Outcome, reply.Err = load.Failed, errRefused
	}
	var results [][]byte
	for _, item := range items {
		op := knownOp{read: true, outcome: reply.Outcome, due: now, sent: now, done: now + latency}
		if rate := s.config.Rate; rate > 0 { // the clients take turns
			op.due = time.Duration(float64(c.issued*s.config.Clients+c.number)*1e9/rate) - warmup
		}
		c.issued++
		key := string(item[len(item)-load.KeySize:])
		if cmd, ok := kv.DecodeCommand(item); !query && ok {
			key, op.read = string(cmd.Key), cmd.Op == kv.OpGet
		}
		op.found = s.versions[key] > 0
		status := kv.StatusOK
		if op.read && !op.found {
			status = kv.StatusNotFound
		} else if !op.read && op.outcome != load.Failed {
			s.versions[key] = min(s.versions[key]+1, 100)
		}
		results, s.ops = append(results, []byte{byte(status), s.versions[key]}), append(s.ops, op)
	}
	attach(reply, results)
	time.AfterFunc(latency, func() { done.Complete(reply) })
	return nil
}
