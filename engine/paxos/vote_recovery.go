package paxos

import (
	"fmt"
	"math"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// recovery restores the promises and votes that this replica may have lost, and helps peers to restore theirs.
//
// A replica enters recovery if it may have lost a promise or a vote: either the damaged tail of its log may have been
// durable, or a peer proves that the replica once knew more. While recovering, it still learns and serves chosen
// values, but does not promise, vote, reject, grant or lead (see docs/internals/node-identity.md). Exported names call
// such a replica "suspect" and its recovery "healing".
//
//	recovering node X                    every other node Y
//	HealRequest(number, first slot)  ->  records that X is now in incarnation number, notes the end of its log
//	                                     as X's goal, and replies once that record is durable
//	collects the parts from each Y   <-  HealReply(number, highest promise, the votes from the first slot to the goal)
//
// X sends that request only once a poll has shown that enough peers can reply (recovery_poll.go). The first slot follows
// X's chosen prefix, and Y replies only once X has learned nearly all chosen slots up to the goal (recovery_reply.go).
//
// Once X has complete replies from a majority of the cluster, not counting itself, it adopts the highest promise and
// the highest vote in each slot. It records them with its new incarnation number, and votes again when those records
// are durable.
//
// X reports an adopted vote to later proposers like one of its own. It records the vote as RecVote rather than Accept,
// because it never cast the vote, so the vote must not complete a quorum at its ballot.
//
// # Why it is safe
//
// Let H be the recovery quorum, the nodes that replied to X. H is a full quorum even without X, so any quorum that
// includes X also includes some node Y of H. (With 3 nodes, H is both peers, and a quorum with X needs 1 of them. With
// 5 nodes, H is 3 of the 4 peers, and a quorum with X needs 2 of the 4.)
//
// Case 1: Suppose that X lost a promise of ballot m that proposer P counts in a phase 1 quorum. Some Y in both that
// quorum and H also promised m. (Y may be P, whose promise is durable before it sends Prepare.)
//
//   - If Y promised before it replied to X, then X adopts a promise >= m and so keeps the promise that it lost.
//   - If Y promised afterwards, its Promise carries X's new incarnation. P sees that before it counts Y, and drops X's
//     earlier promise (peerForgot). This also works if P is not in H (with 5 nodes: P, X and Y promise, and H is Y and
//     the other two).
//
// Case 2: Suppose that X lost a vote in slot s at ballot b that leader P counts in a phase 2 quorum. Some Y in both
// that quorum and H also voted.
//
//   - If Y voted before it noted X's goal, then s is not beyond that goal. X learns the chosen value of s, or adopts that
//     vote or one at a higher ballot, which has the same value if the slot was chosen (P2c). Every later phase 1 quorum
//     that includes X sees the value.
//   - If Y voted afterwards, its Accepted carries X's new incarnation, and P drops X's earlier vote before it counts
//     Y's. So X needs nothing beyond the goal, and may vote again while it lags.
//
// A Y that restarts, or recovers votes of its own, notes the goal again.
//
// Case 3: X's earlier messages may still be in flight. By cases 1 and 2, they are dropped wherever it matters.
// P may safely count them as long as none of the other nodes that it counts has reported a new incarnation of X.
//
//   - HeartbeatAck needs no incarnation. It states that X had promised no higher ballot when it was sent, which was
//     true. If a leader with a higher ballot had X's promise in its quorum by then, case 1 applies.
//   - Accept, Prepare and Heartbeat may come from X's earlier leadership at ballot b. A quorum had promised b, so by
//     case 1, X adopts a promise >= b and never proposes at its old ballots again.
//   - Prepare may come from an election that X never won. No node of H need have heard of it, so X may prepare the same
//     ballot again. That is harmless: X has proposed nothing at that ballot, and a Promise means the same whichever of
//     the two Prepares it answers.
//
// Case 4: X never recovers with an earlier incarnation's number, or the counter in that number's high half. A recovery
// quorum has recorded that number, and any two recovery quorums share a node. If X asks with the same counter, that
// node replies with the recorded number (counterTaken), and X retries with a higher counter. The low half of a number
// is random, so X cannot mistake a reply to a forgotten attempt for a reply to a later one.
//
// (The incarnation numbers in messages are the crash vectors of Michael, Ports, Sharma and Szekeres, Recovering Shared
// Objects Without Stable Storage, DISC 2017. In that paper nothing is durable. Here each node's vector is durable, so
// only a damaged disk starts a new incarnation.)
//
// recovery_quorum.go extends the argument to membership changes, and recovery_joiner.go covers a node that was never added.
//
// # When recovery cannot finish
//
// Only nodes that are not recovering themselves can reply. If those nodes are fewer than a majority of the cluster, X
// stays in recovery and emits EventCannotHeal. This happens if two of three nodes are recovering, if one is recovering
// and one is down (no event is emitted then). A value that the remaining nodes lack may
// have been chosen, and filling its slot with a no-op would lose it (docs/reference/faults.md F25). torn_tail.go
// has the one exception.
type recovery struct {
	*env
	log          *slotLog
	ballots      *ballots
	members      *membership
	incarnations *incarnations
	election     *election
	learner      *learner
	acceptor     *acceptor
	promises     *promises
	mode         interface{ rejoin(wire.Ballot) wire.Ballot }
	host         recoveryHost

	state        recoveryState
	startup      startupCheck
	newlyInvited bool // see Replica.SetNewlyInvited
	neverMember  bool // NeverMember has ended a recovery since the start
}

// recoveryHost forwards the effects of recovery to the proposer and the mode.
type recoveryHost interface {
	becomePassive(why string) // called when this replica stops voting
	peerForgot(i int)         // called when node i has started a new incarnation
}

// recoveryState holds the reason why a replica is recovering and the progress of its recovery.
type recoveryState struct {
	doubts
	poll    poll
	attempt uint64   // the incarnation that we are requesting, or 0 before the first request
	others  nodeSet  // peers known to be recovering too
	stuck   bool     // EventCannotHeal has been emitted
	lsn     wire.LSN // LSN of the record that completes recovery, or 0 while collecting replies

	configs   configSlots // the configurations when the attempt began, or the poll was sent
	future    nodeSet     // voters of an undecided change, if their replies are needed
	lastReply uint64      // tick at which the attempt began or a reply last made progress
	learned   wire.Slot   // the chosen prefix at the last tick

	gate       wire.LSN // LSN of the record that the requests wait for, or 0
	bestEffort nodeSet  // peers whose reply does not count toward a recovery quorum
}

// vouchJump is added to the incarnation number when an operator asserts that the disk has lost nothing. The result must
// exceed every number that the replica requested in earlier recovery attempts. Each attempt raises the number by only
// about 1<<32, so this jump covers 1<<16 of them.
const vouchJump = 1 << 16 << 32

// vouched acts on an operator's assertion that the disk has lost nothing. The replica keeps its state, picks a new
// incarnation without asking its peers, and votes again once that incarnation is durable.
//
// A new incarnation is needed because the replica may have sent recovery requests that it no longer remembers. Peers
// that received one know a higher incarnation and would ignore messages from the current one.
func (rc *recovery) vouched() {
	rc.incarnations.set(rc.self, max(rc.incarnations.own(), rc.incarnations.retried)+vouchJump)
	rc.state.lsn = rc.acceptor.renew()
}

// noteIncarnations processes the incarnations listed in m. If a peer has a higher incarnation than we knew, its
// promises and votes are removed from all open tallies.
func (rc *recovery) noteIncarnations(m *wire.Message) {
	for in := range wire.IterIncarnations(m.Incarnations).All() {
		switch i := rc.index(in.Node); {
		case i < 0 || in.Number <= rc.incarnations.numbers[i] || rc.incarnations.counterTaken(m, in):
		case i == rc.self:
			rc.onOwnIncarnation(in.Number, m)
		default:
			rc.incarnations.set(i, in.Number)
			rc.host.peerForgot(i)
		}
	}
	if !rc.incarnations.recorded { // a Promise must show what we have stored; see storedIncarnations
		rc.acceptor.renew()
	}
}

// onOwnIncarnation is called when a peer knows a higher incarnation number for this replica than the replica itself
// does. This replica must have requested that number and then forgotten it, so it may have lost other records too.
func (rc *recovery) onOwnIncarnation(number uint64, m *wire.Message) {
	own, counter := rc.incarnations.own(), number>>32
	isNew := rc.c.Fresh || rc.newlyInvited || rc.neverMember
	switch {
	case own != 0 && counter == own>>32 && (!rc.state.on() || rc.state.lsn != 0):
		rc.adoptIncarnation(number)
	case rc.c.Join && !rc.state.on() && !rc.members.voters.has(rc.self) && isNew:
		// A read replica that has started over on an empty directory simply adopts its earlier incarnation number,
		// because it has no votes to lose. It knows that only if it has created the directory or was invited since it
		// started. Otherwise it could be a voter that was rolled back to before its promotion.
		rc.adoptIncarnation(number)
	case !rc.state.on(), rc.neverRequested(number):
		rc.lacksRecords(fmt.Sprintf("node %d knows a later incarnation of this node, so this data directory is an older copy", m.From))
		if rc.state.tornTail() { // the same recovery goes on
			rc.raiseCounter(counter + 1)
		}
	case number != rc.state.attempt && counter >= rc.state.attempt>>32 &&
		(m.Kind == wire.KindHealReply || number >= vouchJump): // case 4 does not cover the number of a vouch
		rc.raiseCounter(counter + 1)
	case counter > rc.state.attempt>>32:
		// The sender may not have recorded this number yet, so ask with the same counter. If both nodes crashed, a request
		// with a higher counter could arrive after a recovery with this one, and would start another recovery.
		rc.raiseCounter(counter)
	}
}

// raiseCounter makes the recovery use at least the given counter.
func (rc *recovery) raiseCounter(counter uint64) {
	if rc.polling() {
		rc.state.poll.counter = max(rc.state.poll.counter, counter)
	} else {
		rc.beginAttempt(counter)
	}
}

// adoptIncarnation switches to an incarnation number that is higher than ours but has the same counter (high 32 bits).
// We must switch, because peers that know the higher number no longer count our messages.
//
// Such a number comes from a recovery attempt that an earlier run of this process never finished. The attempt's request
// was delayed, and then reached a node that did not know our current number.
//
// Switching is safe because no recovery can have completed with that number. It would have needed a reply from some
// node that also took part in our own recovery, and a node accepts only one number per counter (see counterTaken).
func (rc *recovery) adoptIncarnation(number uint64) {
	rc.incarnations.set(rc.self, number)
	lsn := rc.acceptor.renew()
	if rc.state.on() {
		rc.state.lsn = lsn
	}
}

// checkVote compares our log with the highest slot in which the sender of m has received a vote from us. If the log
// ends earlier, the data directory is an older copy (docs/reference/faults.md F21) or empty (F32), and recovery starts.
// Only a recovery moves the end of the log back, so a delayed message is conclusive unless it predates our incarnation.
func (rc *recovery) checkVote(m *wire.Message) {
	if last := max(rc.log.last(), rc.learner.chosen); m.Slot > last &&
		incarnationOf(m, rc.c.Self) >= rc.incarnations.own() {
		rc.lacksRecords(fmt.Sprintf("node %d received a vote for slot %d from this node, but this node's log ends at slot %d", m.From, m.Slot, last))
	}
}

// SetNewlyInvited records whether a leader's invitation, which confirms that this replica is not a voter, has arrived
// since the replica started. A read replica that has started over then needs no recovery, even if an earlier run created
// its directory.
func (r *Replica) SetNewlyInvited(invited bool) { r.recovery.newlyInvited = invited }

// tick polls the peers, or resends requests that have had no reply.
func (rc *recovery) tick() {
	if rc.now%uint64(rc.c.HeartbeatTicks) == 0 {
		rc.learnWithoutLeader()
	}
	switch {
	case rc.state.lsn != 0: // all replies are in, and we are waiting for the disk
	case rc.needsNoReply():
		rc.state.lsn = rc.acceptor.renew()
	case rc.polling():
		rc.pollTick()
	case rc.outdated():
		rc.beginAttempt(0)
	default:
		rc.noteCatchUp()
		rc.tryFinish()
		rc.askAgain()
	}
	if rc.learner.chosen > 0 && rc.state.lsn == 0 { // a node without data does not know the members
		rc.checkStuck()
	}
	if rc.state.lsn == 0 {
		rc.checkAbsent()
	}
}

// noteCatchUp counts newly learned slots as progress while a voter may be holding its reply back until we have them. A
// deadline could otherwise give up on a voter that is up.
func (rc *recovery) noteCatchUp() {
	awaited := rc.awaited()
	if rc.learner.chosen > rc.state.learned && rc.notAhead(awaited) != awaited {
		rc.state.lastReply = rc.now
	}
	rc.state.learned = rc.learner.chosen
}

// askAgain repeats the requests that have had no reply in time. It sends none while the first ones wait for the disk,
// because they would pile up behind a disk that hangs.
func (rc *recovery) askAgain() {
	if rc.state.lsn != 0 || rc.disk.durable < rc.state.gate {
		return
	}
	for i := range rc.peers {
		if ((rc.members.voters | rc.state.future).has(i) || rc.nodes[i] == rc.election.leader) &&
			rc.now-rc.promises.parts[i].asked >= uint64(rc.c.RetransmitTicks) {
			rc.ask(i)
		}
	}
}

// beginAttempt sends a recovery request to all peers, with a counter that exceeds all of our own that we remember, and
// is at least the given one.
//
// A request may arrive after a crash has made us forget it. If a later run has meanwhile recovered with a lower counter,
// its directory looks like an older copy. The request therefore waits until it is recorded. An ordinary request with the
// next counter does not wait, because no later run picks a lower one.
func (rc *recovery) beginAttempt(counter uint64) {
	ins := rc.incarnations
	counter = max(counter, max(rc.state.attempt, ins.own(), ins.requested, ins.retried)>>32+1)
	rc.state.attempt = counter<<32 | rc.unique(math.MaxUint32)
	rc.state.lsn = 0
	rc.state.bestEffort = 0
	rc.state.configs = rc.members.slots()
	rc.state.lastReply = rc.now
	switch {
	case rc.state.tornTail():
		// Recorded as our own number, because a later run may end this recovery without a request (needsNoReply).
		ins.requested = rc.state.attempt
		rc.state.gate = rc.acceptor.renew()
	case counter > ins.own()>>32+1:
		// Not recorded as our own number: a later run must still notice that peers know a higher one.
		ins.retried = rc.state.attempt
		rc.state.gate = rc.acceptor.renew()
	}
	rc.promises.restart()
	rc.askAll()
}

// askAll immediately sends the recovery request to every peer, if this replica is collecting replies.
func (rc *recovery) askAll() {
	if rc.state.attempt != 0 && rc.state.lsn == 0 {
		for i := range rc.peers {
			rc.ask(i)
		}
	}
}

// ask asks peer i for its promise and for its votes in the slots that its reply does not cover yet. It skips slots that
// we have learned in the meantime. A peer whose complete reply was best-effort is asked for an ordinary one. Every
// peer is asked again while the initial members are missing, because their message may have been lost.
func (rc *recovery) ask(i int) {
	p := &rc.promises.parts[i]
	if i == rc.self || p.complete && !rc.state.bestEffort.has(i) && !rc.lacksInitialMembers() {
		return
	}
	if !p.complete && p.need <= rc.learner.chosen {
		p.restart(rc.learner.chosen + 1)
	}
	p.asked = rc.now
	m := wire.Message{Kind: wire.KindHealRequest, Slot: p.need, Incarnations: rc.incarnations.encode(nil, rc.state.attempt)}
	if p.complete {
		m.Slot = rc.learner.chosen + 1
	} else if rc.state.tornTail() {
		m.Incarnations = bestEffortStamp(rc.c.Self, rc.state.attempt)
	}
	rc.send(rc.nodes[i], &m, rc.state.gate)
}

// onHealReply handles one message of a peer's reply to our recovery request. Once a quorum has replied in full, this
// replica adopts the reported promises and votes.
func (rc *recovery) onHealReply(m *wire.Message, from int) {
	p, bestEffort := &rc.promises.parts[from], isBestEffort(m)
	if rc.state.attempt == 0 || rc.state.lsn != 0 || incarnationOf(m, rc.c.Self) != rc.state.attempt ||
		bestEffort && !rc.state.tornTail() || !bestEffort && !rc.incarnations.isCurrent(m, from) {
		return
	}
	if bestEffort && rc.lacksLog(m, from) {
		return
	}
	replaces := !bestEffort && p.complete && rc.state.bestEffort.has(from)
	if replaces {
		rc.state.bestEffort = rc.state.bestEffort.without(from)
		p.restart(rc.learner.chosen + 1)
	}
	switch {
	case p.complete:
		return
	case bestEffort:
		rc.state.bestEffort = rc.state.bestEffort.with(from)
	default:
		rc.noteIntact(from)
	}
	if m.Trimmed >= p.need && !(bestEffort && (rc.aux.self || rc.aux.nodes.has(from))) {
		if m.Trimmed > rc.learner.chosen && !rc.learner.fetchesFromOther(m.From) {
			rc.learner.ask(m.From, m.Trimmed)
		}
		p.restart(rc.learner.chosen + 1)
		p.asked = rc.now
		return
	}
	if len(p.frames) == 0 && m.First < p.need && p.need <= m.Last {
		// This answers an earlier request, and also covers slots that we have learned since. Under load on a long link, every
		// reply does, because ask repeats the request before it arrives.
		p.need = m.First
	}
	if !rc.promises.collect(m, from) {
		return
	}
	if !replaces || !p.complete { // a peer that has meanwhile recovered must not put off our deadline
		rc.state.lastReply = rc.now
	}
	switch supplier := rc.promises.supplier(from); {
	case rc.promises.bytes() > rc.c.PromiseTotalMax: // catch up first, which makes the replies smaller
		rc.promises.drop()
		rc.learner.catchUpWith(m)
	case supplier >= 0:
		p.restart(rc.learner.chosen + 1)
		p.asked = rc.now
		rc.promises.catchUpWith(supplier)
	case p.complete:
		rc.tryFinish()
	case p.ended:
		rc.ask(from)
	}
}

// replied returns the nodes whose reply is complete.
func (rc *recovery) replied() (set nodeSet) {
	for i := range rc.peers {
		if rc.promises.parts[i].complete {
			set = set.with(i)
		}
	}
	return set
}

// answered returns the number of members whose reply is complete, and not best-effort. It is 0 on a joining node that does
// not know the members yet.
func (rc *recovery) answered() int { return rc.countMembers(rc.replied() &^ rc.state.bestEffort) }

// countMembers returns how many of the given peers count toward a recovery quorum.
func (rc *recovery) countMembers(peers nodeSet) int {
	n := (rc.members.current().nodes & peers).size()
	if plant.Is(plant.HealCountsSelf) {
		n++
	}
	return n
}

// tryFinish adopts the highest promise and the votes in the replies, if enough peers have replied.
func (rc *recovery) tryFinish() {
	rc.promises.from = rc.learner.chosen + 1
	var found []foundVote
	ok, enough := true, false
	if rc.answered() >= rc.quorum() {
		// The sender of a best-effort reply may have diverged, and its missing votes would count in ModeFast.
		found, ok = rc.promises.mergeWithout(rc.state.bestEffort, false)
		enough = rc.coversChanges(found)
	}
	if !enough && rc.waitedEnough() {
		found, ok = rc.promises.merge(false)
		enough = true
	}
	if !ok { // some votes are too far ahead to store, so we must learn the earlier slots first
		rc.promises.drop()
		return
	}
	if enough || found != nil {
		rc.adoptVotes(found)
	}
	if rc.outdated() {
		rc.beginAttempt(0)
		return
	}
	if !enough {
		return
	}
	promised := max(rc.acceptor.promised, rc.promises.highest())
	rc.ballots.use(promised)
	rc.incarnations.set(rc.self, rc.state.attempt)
	rc.state.lsn = rc.acceptor.promise(rc.mode.rejoin(promised))
	if rc.acceptor.promised < promised {
		panic(fmt.Sprintf("BUG: paxos: recovery found the promise %v, but made only %v", promised, rc.acceptor.promised))
	}
	rc.promises.drop()
}

// adoptVotes stores the merged replies.
func (rc *recovery) adoptVotes(found []foundVote) {
	for i := range found {
		v := &found[i]
		s := rc.promises.from + wire.Slot(i)
		if v.chosen {
			rc.learner.learn(s, &v.Vote)
		} else if v.Ballot != 0 && v.must {
			rc.acceptor.adopt(s, v.Vote)
		}
	}
	// The votes that we have recovered predate the peers' new incarnations, so our replies must not end before them.
	for i := range rc.peers {
		rc.peers[i].goal = recoveryGoal{}
	}
	rc.learner.advance()
}

// checkDurable completes recovery once all adopted promises and votes are durable.
func (rc *recovery) checkDurable() {
	if rc.state.lsn != 0 && rc.disk.durable >= rc.state.lsn {
		rc.state = recoveryState{}
		rc.election.restart()
		rc.event(Event{Kind: EventHealed, Ballot: rc.acceptor.promised})
	}
}

func (rc *recovery) status(st *Status) {
	st.Incarnation = rc.incarnations.own()
	if !rc.state.on() {
		return
	}
	answering := rc.replied()
	intact := answering &^ rc.state.bestEffort
	if rc.polling() {
		answering, intact = rc.polled()
	}
	st.Suspect = rc.state.why
	st.HealQuorum = rc.quorum()
	st.Healing = rc.countMembers(intact)
	if rc.state.future != 0 && rc.state.lsn == 0 { // see coversChanges
		st.HealQuorum = max(st.HealQuorum, st.Healing+1)
	}
	if rc.state.tornTail() {
		st.TornTail, st.HealQuorum = true, rc.members.voters.without(rc.self).size()
		st.Healing = (rc.members.voters.without(rc.self) & answering).size()
	}
}
