package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// startupCheck is the phase after a restart in which a replica asks its peers for the promises and votes they received
// from it.
//
// A replica cannot tell from its own log whether its data directory was rolled back to an older copy
// (docs/reference/faults.md F21), because such a log is valid and merely ends too early. Its peers may be able to tell,
// so it asks them. Until they reply it is passive, like a recovering replica: it learns and serves chosen values, but
// does not promise, vote, reject, grant or lead.
//
//	restarted node X      every other member Y
//	Back(number)      ->
//	                  <-  Seen(number, highest ballot X promised to Y, highest slot X acknowledged to Y)
//
// If X's log shows a lower promise or ends before that slot, X enters recovery (vote_recovery.go). Otherwise X becomes
// active when all voters have replied, which takes one round trip. It gives up on a silent voter
//
//   - after half of ElectionTicks, if no process listens at the voter's address, or if a leader and a quorum without X
//     have replied;
//   - otherwise after the time that connecting may take (SetConnectTicks), or connectedWaits times that once it is connected.
//
// X would not start an election before ElectionTicks anyway, so a stopped process does not delay the election in a
// restarted cluster. A replica skips the check if it has never run or is the only member.
//
// # Guarantees
//
// Everything that Y reports was durable on X before X sent it. A log that ends earlier is therefore an older copy, and
// there are no false positives. The check detects an older copy before it can vote or promise, provided that a peer
// with evidence replies before X gives up on it. A peer has evidence if it has received either of the following
// since it last started:
//
//   - a vote from X for a slot beyond the end of the copy's log (votes go to the leader at the time, and to other nodes
//     depending on Config.Learn);
//   - a promise or vote from X at a ballot above the copy's promise (ModeMulti only).
//
// In ModeMulti, a leader sends its own latest vote with its heartbeats (tellOwnVote). Its Accepts are no evidence,
// because they do not wait for its disk, so an ordinary crash can lose them too. For the same reason it sends no vote
// with Config.RelaxedSync: after an ordinary reboot, it would wait for all voters.
//
// Y cannot report a message from X that is still in flight when Y replies. That does not happen over connections that
// close with the process. A leader's later heartbeat can still reveal the rollback (see checkVote), but X may have
// voted by then. If every node that had evidence has restarted, the rollback goes undetected.
type startupCheck struct {
	until  uint64 // first tick at which the check may time out; 0 once the check is over
	number uint64 // identifies this start, so that replies to an earlier start are ignored
	asked  uint64 // tick of the last request

	connectTicks uint64 // see SetConnectTicks
	reachable    uint64 // tick from which the peers could answer; see HoldStartupCheck
}

func (c *startupCheck) waiting() bool { return c.until != 0 }

// SetConnectTicks tells a new replica how long the transport may need to connect to a peer that is running.
func (r controls) SetConnectTicks(ticks uint64) { r.recovery.startup.connectTicks = ticks }

// HoldStartupCheck tells the replica that its own node does not admit its peers yet. It restarts their deadline.
func (r controls) HoldStartupCheck() { r.recovery.startup.reachable = r.recovery.now }

// connectedWaits lengthens the wait for a peer that is evidently running. It replies over a connection of its own, and may
// first have to notice that its connection to our previous process is dead.
const connectedWaits = 3

// beginStartupCheck starts the startup check, unless this replica does not need one.
func (rc *recovery) beginStartupCheck() {
	if rc.c.Fresh || rc.lostVotes() || rc.members.voters.without(rc.self) == 0 || plant.Is(plant.BackAtOnce) {
		return
	}
	rc.startup = startupCheck{until: rc.now + uint64(rc.c.ElectionTicks+1)/2, number: 1 + rc.unique(roundPoll-1)}
	rc.askSeen()
}

// unanswered returns the other voters that have yet to answer the startup check.
func (rc *recovery) unanswered() nodeSet {
	silent := rc.members.voters.without(rc.self)
	for i := range rc.peers {
		if rc.peers[i].answered {
			silent = silent.without(i)
		}
	}
	return silent
}

func (rc *recovery) askSeen() {
	rc.startup.asked = rc.now
	silent := rc.unanswered()
	if rc.now >= rc.startup.until { // a voter that has missed our addition ignores the request
		rc.members.introduce(silent, silent)
	}
	rc.sendTo(silent, &wire.Message{Kind: wire.KindBack, Round: rc.startup.number, Incarnations: rc.incarnations.stamp}, 0)
}

// expectsWitness reports whether the startup check keeps waiting for a silent voter. A leader alone is no reason to stop,
// because it may be as outdated as this replica.
func (rc *recovery) expectsWitness() bool {
	silent := rc.unanswered()
	answered := rc.members.voters.without(rc.self) &^ silent
	leader := rc.index(rc.election.leader)
	led := leader >= 0 && answered.has(leader) && rc.members.canChoose(answered)
	// Only our own log counts, because a member that has missed our removal would still count our vote.
	member := rc.members.replicationTargets().has(rc.self)
	if led || !member {
		return false
	}
	for i := range rc.peers {
		if silent.has(i) && rc.now-rc.startup.reachable < rc.startup.ticksFor(rc.peers[i].link.dialed) {
			return true
		}
	}
	return false
}

// ticksFor returns how long a peer in the given state may take to answer.
func (c *startupCheck) ticksFor(s wire.DialState) uint64 {
	switch s {
	case wire.DialRefused:
		return 0
	case wire.DialConnected:
		return connectedWaits * c.connectTicks
	}
	return c.connectTicks
}

// startupTick repeats the request, and ends the startup check when it times out.
func (rc *recovery) startupTick() {
	switch {
	case rc.now >= rc.startup.until && !rc.expectsWitness():
		rc.startup.until = 0
	case rc.now-rc.startup.asked >= uint64(rc.c.HeartbeatTicks):
		rc.askSeen()
	}
}

// tellOwnVote acknowledges the leader's latest durable vote to peer i, which can then reveal a rollback of the leader's
// log. A peer that needs a heartbeat may have restarted, so it is told again. Every round of reads is a heartbeat too, so
// a peer is told at most once in a tick.
func (l *leader) tellOwnVote(i int) {
	f := &l.followers[i]
	if !l.owesOwnVote(i) || l.now < f.nextWitness {
		return
	}
	f.witnessed = l.voted
	f.nextWitness = l.now + 1
	l.send(l.nodes[i], &wire.Message{
		Kind: wire.KindAccepted, Ballot: l.election.ballot, Slot: l.voted, Count: 1, Incarnations: l.incarnations.stamp,
	}, 0)
}

// owesOwnVote reports whether peer i has yet to be told of the leader's latest durable vote.
func (l *leader) owesOwnVote(i int) bool {
	f := &l.followers[i]
	known := f.witnessed == l.voted && !f.needsHeartbeat
	return !known && l.voted != 0 && l.asks(i)
}

// witnessVotes notes the votes in m, if it has any, for a passive replica in ModeBasic or ModeFast.
func (rc *recovery) witnessVotes(m *wire.Message) {
	votes := m.Kind == wire.KindAccepted || m.Kind == wire.KindFastAccepted
	if from := rc.index(m.From); votes && rc.incarnations.isCurrent(m, from) {
		rc.peers[from].noteVotes(m)
	}
}

// isStartupCheck reports whether m is the request of a startup check.
func isStartupCheck(m *wire.Message) bool {
	return m.Kind == wire.KindBack && isStartupRound(m.Round)
}

// answersStartupCheck reports whether m is the reply to such a request.
func answersStartupCheck(m *wire.Message) bool {
	return m.Kind == wire.KindSeen && isStartupRound(m.Round)
}

// isStartupRound tells a startup check from polls and wake-ups, whose messages have the same kinds.
func isStartupRound(round uint64) bool { return round != 0 && round&roundPoll == 0 }

// sendSeen answers a restarted peer that is checking whether its data was rolled back. The reply holds the highest
// promised ballot and voted slot that we have received from the peer. We reply even while recovering, because this
// information is kept in memory and does not come from our disk.
func (rc *recovery) sendSeen(to wire.NodeID, round uint64) {
	p := new(peer) // for a former member that we have forgotten
	if i := rc.index(to); i >= 0 {
		p = &rc.peers[i]
	}
	rc.send(to, &wire.Message{
		Kind: wire.KindSeen, Ballot: p.promised, Slot: p.voted, Round: round, Incarnations: rc.incarnations.stamp,
	}, 0)
}

// checkSeen compares our log with the highest promise and vote that a peer has received from this replica. It returns
// false if the peer is unaware of our latest recovery, because promises and votes from before a recovery no longer count.
func (rc *recovery) checkSeen(m *wire.Message) (current bool) {
	if incarnationOf(m, rc.c.Self) < rc.incarnations.own() {
		return false
	}
	if m.Ballot > rc.acceptor.promised {
		rc.lacksRecords(fmt.Sprintf("node %d received a promise of ballot %v from this node, but this node's log only has %v",
			m.From, m.Ballot, rc.acceptor.promised))
	}
	rc.checkVote(m)
	return true
}

// onSeen handles a peer's answer to the startup check, which ends once all voters have answered.
func (rc *recovery) onSeen(m *wire.Message, from int) {
	if !rc.startup.waiting() || m.Round != rc.startup.number || !rc.checkSeen(m) {
		return
	}
	rc.peers[from].answered = true
	if rc.unanswered() == 0 {
		rc.startup.until = 0
	}
}
