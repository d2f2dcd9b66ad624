package replica

import (
	"cmp"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// reads holds linearizable queries until a quorum has confirmed their read index. All queries of an iteration share one
// request to the core.
type reads struct {
	requests *request.Tracker

	arrived []*request.Query              // in the current iteration
	pending map[uint64]*request.ReadBatch // by token; bounded by Limits.ClientBytes
	token   uint64                        // of the last request
	ended   bool                          // the replica is stranded, and has failed its confirmed reads
}

// add takes a query, or fails it and returns false if it has expired.
func (r *reads) add(q *request.Query, now int64) bool {
	if q.Expired(now) {
		r.requests.Count.Expired.Inc()
		q.Fail(r.requests, wire.StatusExpired)
		return false
	}
	if !plant.Is(plant.ReadJoinsEarlier) {
		q.Seal()
	}
	q.Since = now
	r.arrived = append(r.arrived, q)
	return true
}

// ask requests a read index for the queries that have arrived, by calling readIndex. They fail with the status that it
// returns, unless that is StatusOK.
func (r *reads) ask(epoch wire.Ballot, readIndex func(token uint64) wire.Status) {
	if len(r.arrived) == 0 || r.plantReadJoinsEarlier() {
		return
	}
	r.token++
	if status := readIndex(r.token); status != wire.StatusOK {
		r.failArrived(status)
		return
	}
	b := request.GetReadBatch()
	b.Queries = append(b.Queries, r.arrived...)
	b.Epoch = epoch
	r.pending[r.token] = b
	r.forgetArrived()
}

// answered takes the core's answer to a request. It returns the confirmed queries, or fails them with the status
// notLeading and returns nil.
func (r *reads) answered(answer paxos.ReadReady, now int64, notLeading wire.Status) *request.ReadBatch {
	b := r.pending[answer.Token]
	if b == nil {
		panic("BUG: engine: answer to a read that was not asked")
	}
	delete(r.pending, answer.Token)
	if !answer.OK {
		b.Fail(r.requests, notLeading)
		return nil
	}
	b.Slot = answer.Slot
	b.Epoch = cmp.Or(answer.Ballot, b.Epoch)
	for _, q := range b.Queries {
		q.Confirming = now - q.Since
		q.Since = now
	}
	return b
}

// close fails all queries.
func (r *reads) close() {
	r.failArrived(wire.StatusClosed)
	for _, token := range slices.Sorted(maps.Keys(r.pending)) { // sorted, to keep simulations deterministic
		r.pending[token].Fail(r.requests, wire.StatusClosed)
	}
}

func (r *reads) failArrived(status wire.Status) {
	for _, q := range r.arrived {
		q.Fail(r.requests, status)
	}
	r.forgetArrived()
}

func (r *reads) forgetArrived() {
	clear(r.arrived)
	r.arrived = r.arrived[:0]
}

// admitQuery queues a query, or fails it.
func (l *Loop) admitQuery(q *request.Query) {
	if !l.leading() && !q.Anywhere {
		q.Fail(l.requests, l.notLeading())
		return
	}
	if l.leading() && l.cluster.AwaitsInit() { // in the modes without a leader, a read may write to the log
		q.Fail(l.requests, wire.StatusBusy)
		return
	}
	if l.reads.add(q, l.now) {
		l.streak.arrived += max(q.Count, 1)
	}
}

// endStrandedReads fails the confirmed reads of a replica that may never get the slots that they wait for. Once is enough,
// because its core confirms no further reads while that lasts.
func (l *Loop) endStrandedReads() {
	stranded := l.stranded()
	if stranded && !l.reads.ended {
		l.applier.Reader.StopWaiting(l.notLeading())
	}
	l.reads.ended = stranded
}

// stranded reports whether this replica has been removed, or has lost its leader before it has become a member. The next
// leader might not resume the addition.
func (l *Loop) stranded() bool {
	if l.core.Last() != wire.SlotMax {
		return true
	}
	if l.controls.HasLeader() { // Leader lags by an iteration, and a quiescent group runs no further one
		return false
	}
	newest := l.Members().Newest()
	return !newest.Has(l.c.Node) && !newest.HasReadReplica(l.c.Node)
}

// readIndex asks the core for a read index.
func (l *Loop) readIndex(token uint64) wire.Status {
	var outcome paxos.Outcome
	if l.leading() {
		outcome = l.core.Read(token)
	} else { // admitQuery has admitted only queries for any node
		outcome = l.core.ReadIndex(token)
	}
	switch outcome {
	case paxos.Taken:
		return wire.StatusOK
	case paxos.Busy:
		return wire.StatusBusy
	}
	return l.notLeading()
}
