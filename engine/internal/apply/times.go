package apply

import (
	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/internal/request"
)

// stopwatch divides the time within Applier.Step among the calls of the state machine.
type stopwatch struct {
	running bool
	last    int64 // the latest reading of the clock
	nanos   [len(callNames)]aligned.Uint64
}

// lap charges the time since the previous lap to the current call.
func (a *Applier) lap() {
	if w := &a.watch; w.running {
		now := a.host.Now()
		w.nanos[a.calling.Load()].Add(uint64(now - w.last))
		w.last = now
	}
}

// Times holds an applier's busy time since its start, in nanoseconds.
type Times struct{ Apply, Query, Commit, Snapshot, Other uint64 }

// Times returns the time spent so far, without the call that is running.
func (a *Applier) Times() Times {
	of := func(c userCall) uint64 { return a.watch.nanos[c].Load() }
	return Times{of(callApply) + of(callMigrate), of(callQuery), of(callCommit), of(callSnapshot) + of(callRestore),
		of(callNone) + of(callHash) + of(callCheck)}
}

// countAnswered counts the queries that q has just had answered, and their time in each stage.
func (a *Applier) countAnswered(q *request.Query) {
	n := q.Served()
	a.Count.Queries.Add(n)
	a.Count.ConfirmNanos.Add(n * uint64(q.Confirming))
	a.Count.AnswerNanos.Add(n * uint64(max(a.watch.last-q.Since, 0)))
}

// putQuery queues a query that needs no quorum.
func (a *Applier) putQuery(kind itemKind, q *request.Query) {
	q.Since = a.host.Now()
	q.Confirming = 0
	a.put(item{kind: kind, query: q})
}
