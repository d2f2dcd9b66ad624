// Package request defines what clients submit to a group and what they get back: blocks of commands, queries,
// subscriptions, results and errors. The server, the replication loop and the applier pass these values to each other.
//
// Every request is completed exactly once, by the stage that holds it last.
package request

import (
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// Host is the interface that a Tracker needs from its group. Its methods must not block.
type Host interface {
	Leader() wire.NodeID        // the node that clients are redirected to, or 0
	Epoch() wire.Ballot         // the highest ballot known to have won an election
	Addr(id wire.NodeID) string // the address at which clients reach a node, or ""
	Missing() uint32            // the resource that the log lacks: wire.MissingRoom or wire.MissingFiles

	// Route passes an admitted query to the stage that answers it.
	Route(q *Query, mode wire.QueryMode)
	// Resume passes confirmed queries back to the applier.
	Resume(b *ReadBatch)
}

const (
	// ItemBytes is the least amount that a request is charged, which bounds the number of pending requests.
	ItemBytes = 2 << 10

	// refusalBytesMax bounds the length of the reason sent with a rejected block.
	refusalBytesMax = 1 << 10
)

// Tracker bounds the memory of a group's pending requests, and rejects requests on behalf of every stage. It is safe
// for concurrent use.
type Tracker struct {
	host  Host
	limit int64
	bytes budget.Account // total charge of the pending requests

	// Count holds the numbers of rejected requests.
	Count struct{ Busy, Expired aligned.Uint64 }

	queryBatchers       [3]queryBatcher // indexed by wire.QueryMode
	barriers            queryBatcher
	reads, readBarriers queryBatcher // their queries have Anywhere set
}

// NewTracker returns a Tracker that admits up to limit bytes, as far as the node's pool has room.
func NewTracker(h Host, limit int64, part *budget.Part) *Tracker {
	return &Tracker{host: h, limit: limit, bytes: budget.Account{Part: part}}
}

// Admit charges cost bytes. If that would exceed the limit, it charges nothing, counts a busy request and returns false.
func (t *Tracker) Admit(cost int64) bool {
	if !t.take(cost) {
		t.Count.Busy.Inc()
		return false
	}
	return true
}

func (t *Tracker) take(cost int64) bool { return t.Bytes()+cost <= t.limit && t.bytes.Take(cost) }

// Release undoes Admit.
func (t *Tracker) Release(cost int64) { t.bytes.Release(cost) }

// Bytes returns the total charge of the pending requests.
func (t *Tracker) Bytes() int64 { return t.bytes.Used() }

// FailInflight completes every block of an in-flight batch with status s.
func (t *Tracker) FailInflight(f *Inflight, s wire.Status) {
	for _, c := range f.Waiters {
		t.Refuse(c, s)
	}
	PutInflight(f)
}

// Refuse completes a block with status s and no results.
func (t *Tracker) Refuse(c api.Completion, s wire.Status) {
	r := api.Result{}
	r.Status, r.Epoch = s, t.host.Epoch()
	if s == wire.StatusNotLeader {
		r.Leader = t.host.Leader()
		r.Addr = t.host.Addr(r.Leader)
	}
	if s == wire.StatusDiskFull {
		r.Index = t.host.Missing()
	}
	c.Complete(&r)
}

// RefuseLogFull rejects a block because the log is full. The client sees ErrLogFull with the given reason.
func (t *Tracker) RefuseLogFull(c api.Completion, why string) {
	t.Count.Busy.Inc()
	t.explain(c, 0, why)
}

// RefuseDiverged rejects a block because no majority has the same state. The client sees ErrDiverged with the given reason.
func (t *Tracker) RefuseDiverged(c api.Completion, why string) {
	t.explain(c, wire.RefusedDiverged, why)
}

func (t *Tracker) explain(c api.Completion, index uint32, why string) {
	r := api.Result{}
	r.Status, r.Epoch = wire.StatusBusy, t.host.Epoch()
	r.Index = index
	r.Count, r.Results = 1, []byte(why[:min(len(why), refusalBytesMax)])
	c.Complete(&r)
}

// Deadline converts a timeout in nanoseconds to a deadline. It returns 0, meaning no deadline, if the timeout is 0.
func Deadline(now int64, timeout uint64) int64 {
	if timeout == 0 {
		return 0
	}
	return now + int64(min(timeout, wire.PatienceMax))
}

// StatusError returns the error for status s, or nil for StatusOK.
func StatusError(s wire.Status, leader wire.NodeID, addr string) error {
	return (&api.Result{Reply: wire.Reply{Status: s, Leader: leader}, Addr: addr}).Err()
}
