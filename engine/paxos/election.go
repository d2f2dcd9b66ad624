package paxos

import (
	"cmp"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// election tracks the current leader and decides when to elect a new one (Paxos Made Simple, section 2.4). The proposer
// then runs the election. Safety depends only on ballots and quorums, not on anything in this file.
type election struct {
	*env
	members *membership
	lease   *grantor

	role            Role
	leader          wire.NodeID // the current leader, or 0 if unknown
	ballot          wire.Ballot // our own ballot in a pre-vote, in phase 1 or as leader; otherwise the leader's
	resigned        wire.Ballot // the last ballot whose leader has named a successor
	successor       wire.NodeID // that successor, until its election has begun or any node leads; otherwise 0
	candidate       wire.NodeID // the successor or the last node that we promised, until we campaign or any node leads
	heard           uint64      // tick of the last message from the leader
	deadline        uint64      // tick at which the election timeout expires
	beat            uint64      // tick at which we last sent a heartbeat or a pre-vote request
	leaderUncertain bool        // the leader may have stepped down, so keep ticking until it is heard from again
	retired         bool        // this replica has resigned because it will soon stop
	fruitless       bool        // an election has begun since a slot was last chosen or the timeout last expired
	failures        int         // how often the timeout has doubled since a slot was last chosen
	adaptiveTimeout adaptiveTimeout
	balancing       balancing
}

// HasLeader reports whether the replica leads or follows a leader. It is cheaper than Status.
func (r controls) HasLeader() bool { return r.election.leader != 0 }

// due reports whether the election timeout has expired.
func (e *election) due() bool { return e.now >= e.deadline && !e.leaderExcused() }

// leaderExcused reports whether the leader's messages may be waiting behind its data.
func (e *election) leaderExcused() bool {
	return e.leader != 0 && e.excused(e.index(e.leader), e.heard)
}

// failuresMax is how often the election timeout can double.
const failuresMax = 4

// ticks returns the longest election timeout, before randomization. It doubles with every election that gets nothing
// chosen, whatever the cause, so that it is eventually long enough.
func (e *election) ticks() uint64 { return uint64(e.c.ElectionTicks) << e.failures }

// timedOut is called when the election timeout has expired.
func (e *election) timedOut() {
	if e.fruitless {
		e.fruitless, e.failures = false, min(e.failures+1, failuresMax)
	}
}

// progressed is called when the chosen prefix has grown.
func (e *election) progressed() { e.fruitless, e.failures = false, 0 }

// beatDue reports whether it is time to send the next heartbeat or pre-vote request.
func (e *election) beatDue() bool { return e.now-e.beat >= uint64(e.c.HeartbeatTicks) }

// restart resets the election timer. The timeout is randomized so that two followers of a dead leader do not keep
// starting competing elections. A candidate is silent until its promise is durable, so while there is no leader the
// timeout allows for slow writes, and for the round trips of an election.
func (e *election) restart() {
	ticks := e.ticks()
	if e.leader == 0 {
		ticks += 2 * (e.slowWrite(e.disk.took) + e.farthest(e.members.voters))
	} else if i := e.index(e.leader); i >= 0 { // a lost packet delays the leader's messages by a round trip
		ticks += uint64(e.peers[i].link.RoundTrip)
	}
	e.waitFor(ticks, ticks)
}

// waitFor sets the election deadline to now + ticks, plus a random delay in [0, jitter).
func (e *election) waitFor(ticks, jitter uint64) { e.deadline = e.now + ticks + e.rng.below(jitter) }

// letOthersLead delays our next election, so that another node wins first.
func (e *election) letOthersLead() { e.deadline += 4 * uint64(e.c.ElectionTicks) }

// follow notes a message from the leader of ballot b, and reports whether the leader or its ballot has changed.
func (e *election) follow(leader wire.NodeID, b wire.Ballot) (changed bool) {
	if e.leader == leader {
		e.recordGap(e.leaderGap())
	} else {
		e.adaptiveTimeout.since = e.now
	}
	if changed = e.leader != leader || e.ballot != b; changed {
		e.leader, e.ballot = leader, b
		e.noteLeader(leader)
		e.event(Event{Kind: EventFollowing, Peer: leader, Ballot: b})
	}
	e.heard, e.leaderUncertain = e.now, false
	if p := e.timeout(); p < uint64(e.c.ElectionTicks) {
		e.waitFor(p, p/2+1)
	} else {
		e.restart()
	}
	return changed
}

// giveUpLeader stops following a leader that has timed out.
func (e *election) giveUpLeader() {
	if e.leader != 0 {
		e.adaptiveTimeout.timedOut, e.leader = e.leader, 0
	}
}

// grantsPreVote reports whether this replica would support an election by node n. It would if it has not heard from a
// leader recently, no lease forbids it, and it is not waiting for the preferred leader.
func (e *election) grantsPreVote(n wire.NodeID) bool {
	silent := e.now - e.heard
	quiet := e.leader == 0 || silent+2*uint64(e.c.HeartbeatTicks) >= uint64(e.c.ElectionTicks) || silent >= e.timeout()
	return quiet && !e.leaderExcused() && e.role != Leader && !e.leasedFrom(n) && !e.defersToPreferred(n)
}

// leasedFrom reports whether a lease that we granted forbids a promise to node n.
func (e *election) leasedFrom(n wire.NodeID) bool {
	if plant.Is(plant.GrantOutwaited) && e.now-e.heard >= e.timeout() {
		return false
	}
	return e.lease.blocks(n)
}

// leaderGone schedules an early election if this replica follows node n, or waits for its election.
func (e *election) leaderGone(n wire.NodeID) {
	if e.role != Follower || n == 0 || cmp.Or(e.leader, e.candidate) != n {
		return
	}
	e.leader = 0
	soon := e.now + 1 + e.rng.below(uint64(2*e.c.HeartbeatTicks))
	e.deadline = min(e.deadline, soon)
}

// checkCandidate schedules an early election if the node that we expect to win cannot be reached. The hint that it has
// exited is not enough, because it may come before the message that makes us wait for the node.
func (e *election) checkCandidate() {
	if e.candidateDown() {
		e.leaderGone(e.candidate)
	}
}

func (e *election) candidateDown() bool {
	i := e.index(e.candidate)
	return i >= 0 && e.peers[i].link.dialed.Down()
}

// onResign handles a leader's announcement that it no longer leads at m.Ballot. It reports whether this replica is the
// successor, and so should start its election at once.
func (e *election) onResign(m *wire.Message) (succeeds bool) {
	e.lease.release(m.From, m.Ballot)
	if m.Ballot != e.ballot || e.leader != m.From {
		return false
	}
	e.leaderGone(m.From)
	if m.Slot == 0 { // the leader names no successor, so the preferred leader goes first
		if f := e.members.preferredLeader(); f != 0 && f != m.From && f != e.c.Self {
			e.deadline += 4 * uint64(e.c.HeartbeatTicks)
		}
		return false
	}
	e.resigned = m.Ballot
	e.successor = wire.NodeID(m.Slot)
	e.candidate = e.successor
	e.noteSuccessor(e.successor)
	if e.successor == e.c.Self {
		return true
	}
	e.restart() // followers do not measure their distance to each other, so the successor gets a full timeout
	return false
}

// notePreVote gives a successor the time for one more round trip. It does so only once, because that node may never win.
func (e *election) notePreVote(from wire.NodeID) {
	if from == e.successor {
		e.successor = 0
		e.restart()
	}
}
