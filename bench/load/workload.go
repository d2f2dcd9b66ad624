package load

import (
	"errors"
	"math"
	"math/rand/v2"

	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/await"
)

// This file drives a workload.Workload. Its commands travel in blocks like any others. Each of its queries is a
// submission of its own, so that it can fail or be continued alone.

// operation is an operation of a workload, with a copy of its result.
type operation struct {
	workload.Op
	result  []byte
	stamped []byte // see commands.take
}

// source produces one client's operations.
type source struct {
	workload *workload.Workload
	client   workload.Client
	current  *operation // the operation of the current command
	free     []*operation
	inserts  uint64 // see Position
	err      error  // why the client has stopped, or nil
}

// Position says how far the clients of a workload have come. Each field is the highest count of any client.
type Position struct {
	Seq     uint64 // see workload.Client
	Inserts uint64 // of YCSB
}

func (p *Position) advance(to Position) {
	p.Seq = max(p.Seq, to.Seq)
	p.Inserts = max(p.Inserts, to.Inserts)
}

// noKey is the key of a command that does not concern one key of the load.
const noKey = math.MaxUint32

// newWorkload returns the load's workload, or nil if commands generates the operations itself.
func (c *Config) newWorkload() *workload.Workload {
	if c.YCSB != "" {
		return newYCSB(c)
	}
	return c.Workload
}

// follow makes g take its commands from w, unless w is nil.
func (g *commands) follow(w *workload.Workload, from Position) {
	if w != nil {
		g.source = &source{workload: w, inserts: from.Inserts,
			client: workload.Client{Number: g.client, Seq: from.Seq, Groups: len(g.numbers), Rand: rand.New(g.rng)}}
	}
}

// nextOperation implements next for a workload.
func (g *commands) nextOperation() bool {
	s := g.source
	if s.err != nil {
		return false
	}
	if n := len(s.free); n > 0 {
		s.current, s.free = s.free[n-1], s.free[:n-1]
	} else {
		s.current = &operation{}
	}
	if s.err = s.workload.Begin(&s.client, &s.current.Op); s.err != nil {
		return false
	}
	if s.current.Name == ycsbInsert {
		s.inserts++
	}
	g.take(s.current)
	return true
}

// take makes op the current command. In a KV load, op is a get, a scan or a put without its value, and its tag holds the
// key. The put gets a stamped value, so that the audit and the history cover it.
func (g *commands) take(op *operation) {
	g.group = int(op.Group) - 1
	g.read = op.Read
	g.inLog = !op.Read
	g.key = noKey
	if g.sm == KV && op.Name != ycsbScan {
		g.key = uint32(op.Tag)
	}
	if !op.Read {
		g.number()
	}
	g.bytes = op.Request
	if g.sm == KV && !op.Read {
		op.stamped = g.values.Append(append(op.stamped[:0], op.Request...), g.stamp)
		g.bytes = op.stamped
	}
}

// copyResults keeps the results for Check, which runs on the worker's goroutine.
func (f *submission) copyResults(r *Reply) {
	results := r.Results
	for _, op := range f.operations {
		result, ok := results.Next()
		if !ok {
			result = r.Result
		}
		op.result = append(op.result[:0], result...)
	}
}

// hasLookups reports whether the submission's results come from gets and puts.
func (f *submission) hasLookups() bool {
	if len(f.operations) > 0 {
		return f.driver.cmds.sm == KV && f.operations[0].Name != ycsbScan
	}
	return f.query || len(f.keys)+f.reads > 0
}

// check passes the results in a list of completed submissions to the workload. It returns the list without those that the
// workload has continued.
func (w *worker) check(first *submission) *submission {
	for link := &first; *link != nil; {
		f, next := *link, (*link).next
		if f.outcome == Done && f.driver.check(f) {
			*link = next
		} else {
			link = &f.next
		}
	}
	return first
}

var errUnfinished = errors.New("the load ended before the operation's next step")

// check reports whether it has sent f again.
func (d *driver) check(f *submission) (again bool) {
	r := d.worker.run
	for _, op := range f.operations {
		var err error
		if again, err = r.workload.End(&op.Op, op.result); errors.Is(err, workload.ErrInvalidOp) {
			d.cmds.source.err = err
		} else if err != nil {
			r.ledgerMu.Lock()
			r.ledger.reject(1, err.Error())
			r.ledgerMu.Unlock()
		}
	}
	if again && (r.giveUp.Load() || await.Closed(r.aborted)) {
		f.outcome, f.err = Failed, errUnfinished
		return false
	}
	if again {
		d.worker.historyRecorder.record(f)
		d.resend(f)
	}
	return again
}

// resend sends the next step of the read in f, which keeps the times at which it was due and sent.
func (d *driver) resend(f *submission) {
	step := d.cmds // a copy, because the current command may still be waiting to be sent
	step.take(f.operations[0])
	f.count, f.reads = 0, 0
	f.ops = f.ops[:0]
	f.query = step.read
	d.describe(f, &step)
	f.state.Store(inFlight)
	var err error
	if target := d.groups[step.group].target; step.read {
		err = target.Query(step.bytes, d.worker.run.config.ReadMode, f)
	} else {
		d.queries--
		d.blocks++
		f.continued = true
		err = target.Call(step.bytes, f)
	}
	if err != nil {
		d.refuse(f, err)
	}
}

// workloadErr returns the first error that stopped a client.
func (r *run) workloadErr() error {
	for _, w := range r.workers {
		for _, d := range w.drivers {
			if s := d.cmds.source; s != nil && s.err != nil {
				return s.err
			}
		}
	}
	return nil
}
