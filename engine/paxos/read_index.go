package paxos

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// This file lets a follower or a read replica serve linearizable reads. It asks the leader for a read index (ReadIndex).
// The leader treats the request like a read of its own, and replies once a quorum has confirmed its leadership
// (ReadIndexAck). The follower serves the read when it has applied that slot.
//
// A reply covers only the reads that began before its request was first sent. Later reads wait for the next request.

// followerReads holds the reads of a replica that does not lead. One request is in flight at a time, and all reads that
// arrive meanwhile share the next one.
type followerReads struct {
	*env

	tokens []uint64    // the pending reads, oldest first
	asked  int         // the request in flight covers tokens[:asked]; the last of those tokens identifies it
	leader wire.NodeID // the node that the pending reads rely on
	first  uint64      // tick at which the request was first sent
	sent   uint64      // tick at which it was last sent
}

// readIndexTimeouts is the number of election timeouts after which a request for a read index fails.
const readIndexTimeouts = 2

// ReadIndex starts a linearizable read on a replica that follows a leader in ModeMulti. The result appears in
// Output().Reads, as for Read. The read fails if the leader changes or does not reply.
//
// The token identifies the request to the leader. The caller must never use a token twice, even across restarts, or a
// delayed reply could confirm a later read. The caller must also know that the leader's build supports the request.
func (r *Replica) ReadIndex(token uint64) Outcome {
	r.begin()
	f := &r.followerReads
	r.checkFollowerReads()
	if !r.follows() {
		return NotLeader
	}
	f.tokens, f.leader = append(f.tokens, token), r.election.leader
	if plant.Is(plant.ReadIndexCoversLater) && f.asked > 0 {
		f.tokens[f.asked-1], f.tokens[f.asked] = token, f.tokens[f.asked-1]
		f.asked++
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
	late := f.asked > 0 && r.now-f.first >= readIndexTimeouts*uint64(r.c.ElectionTicks)
	if late || !r.follows() || r.election.leader != f.leader {
		f.finish(len(f.tokens), ReadReady{})
	}
}

// request sends the next request, or repeats the one in flight if it seems lost. It runs at the end of each Output.
func (f *followerReads) request() {
	switch {
	case len(f.tokens) == 0, f.asked > 0 && f.now-f.sent < uint64(f.c.RetransmitTicks):
		return
	case f.asked == 0:
		f.asked, f.first = len(f.tokens), f.now
	}
	f.sent = f.now
	f.send(f.leader, &wire.Message{Kind: wire.KindReadIndex, Round: f.tokens[f.asked-1]}, 0)
}

// finish reports the same result for the n oldest reads.
func (f *followerReads) finish(n int, result ReadReady) {
	for _, result.Token = range f.tokens[:n] {
		f.out.Reads = append(f.out.Reads, result)
	}
	f.tokens, f.asked = slices.Delete(f.tokens, 0, n), 0
}

// onReadIndexAck completes the reads that the request in flight covers. The reply also announces the leader's chosen
// prefix, so that the reads need not wait for the next heartbeat.
func (r multi) onReadIndexAck(m *wire.Message) {
	f := &r.followerReads
	if f.asked == 0 || m.From != f.leader || m.Round != f.tokens[f.asked-1] && !plant.Is(plant.ReadIndexAnyReply) {
		return
	}
	f.finish(f.asked, ReadReady{Slot: m.Slot, Ballot: m.Ballot, OK: true})
	r.learner.noteChosen(m.Ballot, m.Chosen)
}

// onReadIndex queues a follower's request with the leader's own reads. A follower has one request in flight, so a new
// one replaces the old, which bounds the queue.
func (r multi) onReadIndex(m *wire.Message) {
	if r.proposer.leading == nil {
		return
	}
	rs := &r.reads
	if i := slices.IndexFunc(rs.queue, func(q pendingRead) bool { return q.follower == m.From }); i >= 0 {
		if rs.queue[i].token == m.Round {
			return
		}
		rs.queue = slices.Delete(rs.queue, i, i+1)
	}
	r.confirmRead(pendingRead{token: m.Round, follower: m.From, ballot: r.election.ballot})
}
