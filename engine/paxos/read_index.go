package paxos

import (
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file lets a follower or a read replica serve linearizable reads. It asks the leader for a read index (ReadIndex).
// The leader treats the request like a read of its own, and replies once a quorum has confirmed its leadership
// (ReadIndexAck). The follower serves the read when it has applied that slot.
//
// A reply covers only the reads that began before its request was first sent. Later reads wait for the next request.

// followerReads holds the reads of a replica that does not lead. Reads that arrive together share a request. Several
// requests may be in flight, spread over the round trip, so that a read does not wait for the reply to an earlier one.
type followerReads struct {
	*env

	tokens   []uint64       // the pending reads, oldest first
	requests []indexRequest // in flight, oldest first; at most ReadIndexWindow
	leader   wire.NodeID    // the node that the pending reads rely on
	sent     uint64         // tick at which a request was last sent or repeated
	trip     uint64         // ticks that the last request took to be answered, or to fail
}

type indexRequest struct {
	covers int    // the request covers tokens[:covers]; the last of those tokens identifies it
	first  uint64 // tick at which it was first sent
}

// ReadIndexWindow is the number of requests for a read index that a follower may have in flight.
const ReadIndexWindow = 16

// A request for a read index fails after twice followerReads.trip, but within these numbers of election timeouts.
const readIndexTimeoutsMin, readIndexTimeoutsMax = 2, 32

// ReadIndex starts a linearizable read on a replica that follows a leader in ModeMulti. The result appears in
// Output().Reads, as for Read. The read fails if the leader changes or does not reply.
//
// The token identifies the request to the leader. The caller must never use a token twice, even across restarts, or a
// delayed reply could confirm a later read.
func (r *Replica) ReadIndex(token uint64) Outcome {
	r.begin()
	f := &r.followerReads
	r.checkFollowerReads()
	if !r.follows() {
		return NotLeader
	}
	f.tokens, f.leader = append(f.tokens, token), r.election.leader
	if n := len(f.requests); plant.Is(plant.ReadIndexCoversLater) && n > 0 {
		last := &f.requests[n-1]
		f.tokens[last.covers-1], f.tokens[last.covers] = token, f.tokens[last.covers-1]
		last.covers++
	}
	return Taken
}

// follows reports whether this replica has a leader to ask, and a state that it may serve.
func (r *Replica) follows() bool {
	e := &r.election
	return r.c.Mode == ModeMulti && e.leader != 0 && e.leader != r.c.Self && !r.passive() && !r.onlyVotes() &&
		!r.members.removed
}

// checkFollowerReads fails the pending reads if their leader can no longer confirm them.
func (r *Replica) checkFollowerReads() {
	f := &r.followerReads
	if len(f.tokens) == 0 {
		return
	}
	timeout := uint64(r.c.ElectionTicks)
	timeout = min(max(2*f.trip, readIndexTimeoutsMin*timeout), readIndexTimeoutsMax*timeout)
	switch {
	case !r.follows() || r.election.leader != f.leader:
		f.finish(len(f.tokens), ReadReady{})
	case len(f.requests) > 0 && r.now-f.requests[0].first >= timeout:
		f.trip = timeout
		f.finish(len(f.tokens), ReadReady{})
	}
}

// request sends a request for the new reads, or repeats the last one if it seems lost. A reply to it covers the earlier
// requests too. It runs at the end of each Output.
func (f *followerReads) request() {
	n := len(f.requests)
	switch {
	case len(f.tokens) == 0:
		return
	case n == 0 || f.requests[n-1].covers < len(f.tokens) && n < ReadIndexWindow &&
		f.now-f.requests[n-1].first > f.trip/ReadIndexWindow:
		f.requests = append(f.requests, indexRequest{len(f.tokens), f.now})
	case f.now-f.sent < uint64(f.c.RetransmitTicks):
		return
	}
	f.sent = f.now
	f.send(f.leader, &wire.Message{Kind: wire.KindReadIndex, Round: f.tokens[f.requests[len(f.requests)-1].covers-1]}, 0)
}

// finish reports the same result for the n oldest reads.
func (f *followerReads) finish(n int, result ReadReady) {
	for _, result.Token = range f.tokens[:n] {
		f.out.Reads = append(f.out.Reads, result)
	}
	f.tokens = slices.Delete(f.tokens, 0, n)
	f.requests = slices.DeleteFunc(f.requests, func(q indexRequest) bool { return q.covers <= n })
	for i := range f.requests {
		f.requests[i].covers -= n
	}
}

// onReadIndexAck completes the reads that a request in flight covers. The reply also announces the leader's chosen
// prefix, so that the reads need not wait for the next heartbeat.
func (r multi) onReadIndexAck(m *wire.Message) {
	f := &r.followerReads
	i := slices.IndexFunc(f.requests, func(q indexRequest) bool {
		return m.Round == f.tokens[q.covers-1] || plant.Is(plant.ReadIndexAnyReply)
	})
	if i < 0 || m.From != f.leader {
		return
	}
	f.trip = f.now - f.requests[i].first
	f.finish(f.requests[i].covers, ReadReady{Slot: m.Slot, Ballot: m.Ballot, OK: true})
	r.learner.noteChosen(m.Ballot, m.Chosen)
}

// onReadIndex queues a follower's request with the leader's own reads. Beyond ReadIndexWindow, a follower's new request
// replaces its last one, which bounds the queue.
func (r multi) onReadIndex(m *wire.Message) {
	if r.proposer.leading == nil {
		return
	}
	rs, queued, last := &r.reads, 0, 0
	for i, q := range rs.queue {
		if q.follower == m.From && q.token == m.Round {
			return
		} else if q.follower == m.From {
			queued, last = queued+1, i
		}
	}
	if queued == ReadIndexWindow {
		rs.queue = slices.Delete(rs.queue, last, last+1)
	}
	r.confirmRead(pendingRead{token: m.Round, follower: m.From, ballot: r.election.ballot})
}
