package paxos

// Slack returns how many ticks the caller may let pass before it calls Tick, which is at least 1. The ticks are only
// postponed: the caller must make up for those that have passed before it gives the replica any other input, and then
// ask again. A healthy leader thus wakes up only to send heartbeats, and its followers only to receive them.
func (r *Replica) Slack() int {
	switch {
	case r.Steady():
		return int(max(r.proposer.leading.nextHeartbeat(), r.now+1) - r.now)
	case !r.steadyFollower() || len(r.followerReads.tokens) > 0:
		return 1
	}
	if _, upTo := r.mode.source(); upTo > r.learner.chosen {
		return 1
	}
	// Keep the last ticks of the election timeout out of the slack. A process that is paused while it waits then has
	// time to read its messages after it has made up for the other ticks.
	reserve := 2 * uint64(r.c.HeartbeatTicks)
	return int(max(r.election.deadline, r.now+reserve+1) - r.now - reserve)
}

// Steady reports whether this replica is a leader that uses its ticks only for heartbeats and retransmissions.
func (r *Replica) Steady() bool { return r.proposer.leading != nil && r.proposer.leading.steady() }

// steadyFollower reports whether this replica is an ordinary follower of a known leader.
func (r *Replica) steadyFollower() bool {
	return r.c.Mode == ModeMulti && r.election.role == Follower && r.election.leader != 0 && !r.passive()
}

// AwaitsDurable reports whether a call to Durable may cause any output. If not, the caller may leave that call until it
// has another input for the replica. A follower's votes need no such call, because the caller sends the gated replies.
// A leader's own vote matters only once a peer has voted too.
func (r *Replica) AwaitsDurable() bool {
	switch {
	case !r.disk.busy():
		return false
	case r.c.Learn != LearnOne || r.disk.stalled || r.disk.durable == 0:
		return true
	case r.Steady():
		s := r.learner.chosen + 1
		e := r.log.get(s)
		return e != nil && (e.votes.nodes.without(r.self) != 0 || r.members.configOf(s).accept == 1)
	}
	return !r.steadyFollower()
}
