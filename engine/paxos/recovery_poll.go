package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// A recovery request cannot be taken back. A peer that stores its incarnation forgets which votes it has seen from this
// node, and takes every other log of this node for an older copy. If the node has only started without its disk, that
// outdates an intact log. So a recovering replica first polls its peers, which changes nothing, much as a candidate holds
// a pre-vote. It sends its request once those that answer could complete the recovery.
//
// The poll repeats the question of the startup check (startup.go), with flags in Round.
const (
	roundPoll    = 1 << 63 // the sender of the Back is recovering
	roundDoubted = 1 << 62 // with roundPoll: the sender of the Seen does not count toward a recovery quorum
)

// poll is the part of a recovery before its first request.
type poll struct {
	round   uint64 // identifies this poll; it is 0 until the poll is sent
	sent    uint64 // tick at which it was last sent
	counter uint64 // the lowest counter that the request may have
}

// pollAnswer is a peer's latest answer to a poll.
type pollAnswer struct {
	round  uint64
	at     uint64 // tick
	intact bool
}

// polling reports whether this replica is recovering, and has yet to send a request.
func (rc *recovery) polling() bool {
	return rc.state.on() && rc.state.attempt == 0 && rc.state.lsn == 0
}

// pollTick ends the poll, or sends it if that is due.
func (rc *recovery) pollTick() {
	p := &rc.state.poll
	switch {
	case rc.couldFinish(), plant.Is(plant.RecoveryWithoutPoll):
		rc.beginAttempt(p.counter)
	case p.round == 0:
		p.round = roundPoll | rc.unique(roundDoubted)
		rc.sendPoll()
	case rc.outdated(), rc.now-p.sent >= uint64(rc.c.RetransmitTicks):
		rc.sendPoll()
	}
}

func (rc *recovery) sendPoll() {
	rc.state.poll.sent = rc.now
	rc.state.configs = rc.members.slots()
	for i, node := range rc.nodes {
		if i != rc.self && rc.members.hears(i) {
			rc.send(node, &wire.Message{Kind: wire.KindBack, Round: rc.state.poll.round, Incarnations: rc.incarnations.stamp}, 0)
		}
	}
}

// onPoll answers a recovering peer. passive says that this replica does not vote either.
func (rc *recovery) onPoll(m *wire.Message, from int, passive bool) {
	if rc.state.on() {
		rc.noteRecovering(from)
	}
	// A peer that has yet to learn the members could count a quorum of an earlier, smaller configuration.
	missedChange := m.Chosen+1 < rc.members.current().From
	round := m.Round
	if passive || missedChange {
		round |= roundDoubted
	} else {
		rc.sendInitialMembers(from)
	}
	rc.sendSeen(m.From, round)
}

// onPollAnswer notes a peer's answer, and sends the request if it was the last one needed.
func (rc *recovery) onPollAnswer(m *wire.Message, from int) {
	round := m.Round &^ roundDoubted
	if !rc.polling() || round != rc.state.poll.round {
		return
	}
	intact := m.Round == round
	rc.peers[from].polled = pollAnswer{round: round, at: rc.now, intact: intact}
	rc.checkSeen(m)
	if intact {
		rc.noteIntact(from)
	} else {
		rc.learner.catchUpWith(m)
	}
	if rc.couldFinish() {
		rc.beginAttempt(rc.state.poll.counter)
	}
}

// isRecent reports whether an answer belongs to the current poll, and its sender is probably still up.
func (rc *recovery) isRecent(a *pollAnswer) bool {
	current := a.round != 0 && a.round == rc.state.poll.round
	return current && rc.now-a.at <= uint64(rc.c.RetransmitTicks)+rc.election.ticks()
}

// polled returns the peers that answer the poll, and the intact ones among them.
func (rc *recovery) polled() (answering, intact nodeSet) {
	for i := range rc.peers {
		if a := &rc.peers[i].polled; rc.isRecent(a) {
			answering = answering.with(i)
			if a.intact {
				intact = intact.with(i)
			}
		}
	}
	return answering, intact
}

// couldFinish reports whether replies from the peers that answer the poll would complete the recovery.
func (rc *recovery) couldFinish() bool {
	answering, intact := rc.polled()
	if rc.state.tornTail() && rc.enoughAtBestEffort(answering, intact) {
		return true
	}
	return rc.countMembers(intact) >= rc.quorum()
}

// enoughAtBestEffort reports whether waitedEnough would accept the replies of the given peers, now or after its deadline.
func (rc *recovery) enoughAtBestEffort(answering, intact nodeSet) bool {
	switch voters := rc.members.voters; {
	case !voters.has(rc.self):
		// A copy may date from before a promotion.
		return !rc.state.onCopy() || rc.members.removed || intact|rc.notAhead(answering) != 0
	case voters.without(rc.self)&^answering == 0:
		return true
	}
	return rc.state.verdict.HasDeadline() && rc.formsQuorumWith(answering)
}

// notAhead returns those of the given peers that know no more chosen slots than this replica.
func (rc *recovery) notAhead(peers nodeSet) nodeSet {
	for i := range rc.peers {
		if rc.peers[i].prefix > rc.learner.chosen {
			peers = peers.without(i)
		}
	}
	return peers
}
