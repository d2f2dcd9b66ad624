package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// This file ends the recovery of a replica whose log has lost only what looks like an unfinished write. A replica on a
// copy of its last run's log is treated alike, because the copy may lack the end of that log.
//
// Such a replica recovers like any other if it can (vote_recovery.go). But after a power loss, too many nodes may be
// recovering, and some clusters never have a recovery quorum. So the replica also accepts best-effort replies, from peers
// that may not answer an ordinary request. It adopts what they have reported and votes again once every other voter has
// replied in one way or the other.
//
// If the write really was unfinished, the replica has lost nothing that it had acknowledged. Adopting more is then safe:
// a higher promise only refuses more, and an adopted vote completes no quorum. If the disk has erased an acknowledged
// write instead, any one voter may hold the only other copy. So the replica waits for all of them, however long that takes,
// and only an operator can end the wait (State.Vouch). The same goes for a copy of a log, because any one voter may be the
// only one that has seen a later run.
//
// Only a reboot under relaxed fsync, whose risk the user has chosen, has a deadline. After tornTailWait, the replies of a
// quorum are enough, counting the replica itself.
//
// Evidence that acknowledged records are lost makes it an ordinary recovery. That evidence can come from Replica.Doubt, or
// from the startup check and the poll, which therefore come first: a peer forgets its evidence at our request.

// bestEffortEntry ends the incarnations of a request that accepts a best-effort reply, and of such a reply. No recovery picks its
// number.
var bestEffortEntry = wire.Incarnation{Node: noNode, Number: 1}

func isBestEffort(m *wire.Message) bool {
	return incarnationOf(m, noNode) == bestEffortEntry.Number
}

// bestEffortStamp returns the incarnations of a message about the given recovery attempt of a node.
func bestEffortStamp(of wire.NodeID, attempt uint64) []byte {
	return wire.AppendIncarnation(wire.AppendIncarnation(nil, wire.Incarnation{Node: of, Number: attempt}), bestEffortEntry)
}

// neverRequested reports whether an incarnation of this recovering replica is missing from its log. A replica with a
// torn tail records each request before it sends it, so an unfinished write cannot have made it forget one.
func (rc *recovery) neverRequested(number uint64) bool {
	switch {
	case rc.state.verdict >= remedy.Damaged, plant.Is(plant.TornTailHidesRollback):
		return false
	case rc.state.attempt == 0:
		return number>>32 > rc.incarnations.own()>>32
	}
	return number != rc.state.attempt && number>>32 >= rc.state.attempt>>32
}

// learnWithoutLeader fetches the chosen slots that peers have. Those may remove a voter that will never reply.
func (rc *recovery) learnWithoutLeader() {
	if rc.election.leader != 0 {
		return
	}
	for i := range rc.peers {
		// A removed peer's reply would be ignored, so the request would repeat for ever.
		if prefix := rc.peers[i].prefix; prefix > rc.learner.chosen && rc.members.hears(i) {
			rc.learner.ask(rc.nodes[i], min(prefix, rc.learner.chosen+fetchSlots))
		}
	}
}

// skipsTrimmed reports whether the request m gets a best-effort reply although it asks for trimmed slots. An auxiliary
// neither takes nor sends a snapshot, so the sender would otherwise wait for a leader that may need its vote.
func (rc *recovery) skipsTrimmed(m *wire.Message) bool {
	i := rc.index(m.From)
	return (rc.aux.self || i >= 0 && rc.aux.nodes.has(i)) && m.Slot <= rc.learner.trimmed && isBestEffort(m)
}

// lacksLog reports whether the best-effort reply m shows that its sender has no log to report from. That voter may only have
// started without its volume, which may hold the write that this replica has discarded, so the reply does not count. A
// voter that has merely torn its first promise accepts every reply itself, and so recovers first.
func (rc *recovery) lacksLog(m *wire.Message, from int) bool {
	if rc.state.verdict != remedy.UnfinishedWrite || rc.aux.nodes.has(from) { // an auxiliary may never have promised
		return false
	}
	return m.Ballot == 0 && rc.acceptor.highestPromise() != 0
}

// checkAbsent emits EventCannotHeal once if a replica that has discarded a write has waited for tornTailWait.
func (rc *recovery) checkAbsent() {
	if rc.state.verdict != remedy.UnfinishedWrite || rc.state.stuck || !rc.timedOut(rc.state.lastReply) {
		return
	}
	absent := rc.awaited()
	if rc.polling() {
		answering, _ := rc.polled()
		absent &^= answering
	}
	var ids []wire.NodeID
	for i, id := range rc.nodes {
		if absent.has(i) {
			ids = append(ids, id)
		}
	}
	if len(ids) > 0 {
		rc.state.stuck = true
		rc.event(Event{Kind: EventCannotHeal,
			Reason: fmt.Sprintf("it has discarded its last write, and has yet to get the votes of nodes %v", ids)})
	}
}

// awaited returns the voters that a replica with a torn tail has yet to hear from.
func (rc *recovery) awaited() nodeSet { return rc.members.voters.without(rc.self) &^ rc.replied() }

// needsNoReply reports whether a replica with a torn tail has no votes to lose. One that runs on a copy may have become a
// voter since the copy was made. Once peers know of an attempt, it must end with that attempt's number.
func (rc *recovery) needsNoReply() bool {
	return rc.state.onlyUnfinished() && rc.state.attempt == 0 && !rc.members.voters.has(rc.self)
}

// tornTailWait is how long a replica waits for further replies, in election timeouts. It then goes on if its verdict has a
// deadline, and otherwise reports the absent voters.
const tornTailWait = 10

// waitedEnough reports whether a replica with a torn tail may vote without a recovery quorum.
func (rc *recovery) waitedEnough() bool {
	switch ms := rc.members; {
	case !rc.state.tornTail():
		return false
	case !ms.voters.has(rc.self) && (rc.state.onlyUnfinished() || ms.removed):
		return true
	case (ms.voters | ms.replicas).has(rc.self):
		return rc.awaited() == 0 || rc.pastDeadline()
	}
	// Only a leader knows a joining node, because it is adding the node or has added it. In the second case
	// its reply reveals new voters, and the recovery starts again.
	i := rc.index(rc.election.leader)
	if i >= 0 && rc.promises.parts[i].complete {
		return true
	}
	noLeader := i < 0 || rc.timedOut(rc.peers[i].heard)
	return !rc.state.onCopy() && noLeader && rc.timedOut(rc.state.lastReply)
}

// pastDeadline reports whether the replica gives up on the voters that have not replied. A quorum must have stored its new
// incarnation all the same, so that a later recovery picks a higher one.
func (rc *recovery) pastDeadline() bool {
	return rc.state.verdict.HasDeadline() && rc.timedOut(rc.state.lastReply) && rc.formsQuorumWith(rc.replied())
}

// formsQuorumWith reports whether this replica and the given peers form a quorum of either phase.
func (rc *recovery) formsQuorumWith(peers nodeSet) bool {
	c := rc.members.current()
	informed := peers.with(rc.self)
	return c.prepared(informed) || c.chooses(informed)
}

// timedOut reports whether tornTailWait has passed since the given tick.
func (rc *recovery) timedOut(since uint64) bool {
	return rc.now-since >= tornTailWait*rc.election.ticks()
}
