package paxos

import (
	"fmt"
	"math"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// recovery restores the promises and votes that this replica may have lost, and helps peers to restore theirs.
//
// A replica enters recovery if it may have lost a promise or a vote: either the damaged tail of its log may have been
// durable, or a peer proves that the replica once knew more. While recovering, it still learns and serves chosen
// values, but does not promise, vote, reject, grant or lead (see docs/internals/node-identity.md). Exported names call
// such a replica "suspect" and its recovery "healing".
//
//	recovering node X                    every other node Y
//	HealRequest(number, first slot)  ->  records that X is now in incarnation number,
//	                                     and replies once that record is durable
//	collects the parts from each Y   <-  HealReply(number, highest promise, all votes from the first slot on)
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
//   - If Y voted before it replied to X, then X adopts that vote or one at a higher ballot, which has the same value if
//     the slot was chosen (P2c). Every later phase 1 quorum that includes X sees the vote.
//   - If Y voted afterwards, its Accepted carries X's new incarnation, and P drops X's earlier vote before it counts
//     Y's.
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
// # When recovery cannot finish
//
// Only nodes that are not recovering themselves can reply. If those nodes are fewer than a majority of the cluster, X
// stays in recovery and emits EventCannotHeal. This happens if two of three nodes are recovering, if one is recovering
// and one is down (no event is emitted then), and always in a cluster of two. A value that the remaining nodes lack may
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

	state   recoveryState
	startup startupCheck
}

// recoveryHost forwards the effects of recovery to the proposer and the mode.
type recoveryHost interface {
	becomePassive(why string) // called when this replica stops voting
	peerForgot(i int)         // called when node i has started a new incarnation
}

// recoveryState holds the reason why a replica is recovering and the progress of its recovery.
type recoveryState struct {
	on      bool
	why     string
	attempt uint64   // the incarnation that we are requesting, or 0 before the first request
	others  nodeSet  // peers known to be recovering too
	stuck   bool     // EventCannotHeal has been emitted
	lsn     wire.LSN // LSN of the record that completes recovery, or 0 while collecting replies

	gate       wire.LSN // LSN of the record that the requests wait for, or 0
	tornTail   bool     // all that is missing looks like an unfinished write; see torn_tail.go
	copied     bool     // with tornTail: the log is a copy, which may lack more than its last write
	bestEffort nodeSet  // peers whose reply does not count toward a recovery quorum
}

// start decides whether the state loaded from disk can be trusted, and starts recovery if it cannot.
func (rc *recovery) start(st *State) {
	if rc.incarnations.own() != 0 && !plant.Is(plant.LeftOutBallotsReused) {
		rc.skipBallots(0) // the counter that the last recovery advanced may never have reached the disk
	}
	switch {
	case st.vouched:
		rc.vouched()
	case st.tornTail && rc.c.Self != bestEffortEntry.Node:
		rc.startAfterTornTail(st)
	case st.recoveryReason != "" && !plant.Is(plant.SuspectVotes):
		rc.startRecovering(st.recoveryReason)
	}
}

// skipBallots advances the ballot counter, from at least seen, past any ballots that this replica might have used and
// forgotten. It skips once for each past recovery, because the records of those recoveries may be lost too.
func (rc *recovery) skipBallots(seen uint32) {
	for range min(max(recoveryCount(rc.incarnations.own()), 1), recoveryCountMax) {
		rc.ballots.skipAhead(seen)
	}
}

// vouchJump is added to the incarnation number when an operator asserts that the disk has lost nothing. The result must
// exceed every number that the replica requested in earlier recovery attempts. Each attempt raises the number by only
// about 1<<32, so this jump covers 1<<16 of them.
const vouchJump = 1 << 16 << 32

// recoveryCount returns an upper bound on how many times a replica has recovered, given its incarnation number. The
// high 32 bits of that number are a counter, which every recovery attempt increments. Multiples of vouchJump are left
// out, because they come from an operator's assertion and not from a recovery.
func recoveryCount(incarnation uint64) uint64 { return incarnation % vouchJump >> 32 }

// recoveryCountMax limits how many times skipBallots advances the ballot counter. Without the limit, our next ballot
// could be so high that peers would drop it as invalid.
const recoveryCountMax = wire.BallotJumpMax / recoverySkipPairs / 16

// vouched acts on an operator's assertion that the disk has lost nothing. The replica keeps its state, picks a new
// incarnation without asking its peers, and votes again once that incarnation is durable.
//
// A new incarnation is needed because the replica may have sent recovery requests that it no longer remembers. Peers
// that received one know a higher incarnation and would ignore messages from the current one.
func (rc *recovery) vouched() {
	rc.incarnations.set(rc.self, rc.incarnations.own()+vouchJump)
	rc.state = recoveryState{on: true,
		why: "an operator has vouched for this node's disk, and the record of that is not durable yet",
		lsn: rc.acceptor.renew()}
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
}

// onOwnIncarnation is called when a peer knows a higher incarnation number for this replica than the replica itself
// does. This replica must have requested that number and then forgotten it, so it may have lost other records too.
func (rc *recovery) onOwnIncarnation(number uint64, m *wire.Message) {
	own, counter := rc.incarnations.own(), number>>32
	switch {
	case own != 0 && counter == own>>32 && (!rc.state.on || rc.state.lsn != 0):
		rc.adoptIncarnation(number)
	case rc.c.Join && !rc.state.on && !rc.members.voters.has(rc.self):
		// A read replica that has started over on an empty directory simply adopts its earlier incarnation number,
		// because it has no votes to lose. A voter that runs on a copy from before its promotion also gets here, but
		// the identity handshake detects that case by its start count.
		rc.adoptIncarnation(number)
	case rc.state.on && number != rc.state.attempt && counter >= rc.state.attempt>>32 &&
		(m.Kind == wire.KindHealReply || number >= vouchJump): // case 4 does not cover the number of a vouch
		rc.beginAttempt(counter + 1)
	case rc.state.on && counter > rc.state.attempt>>32:
		// The sender may not have recorded this number yet, so ask with the same counter. If both nodes crashed, a request
		// with a higher counter could arrive after a recovery with this one, and would start another recovery.
		rc.beginAttempt(counter)
	case !rc.state.on:
		rc.startRecovering(fmt.Sprintf("node %d knows a later incarnation of this node, so this data directory is an older copy", m.From))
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
	if rc.state.on {
		rc.state.lsn = lsn
	}
}

// checkVote compares our log with the highest slot in which the sender of m has received a vote from us. If the log
// ends earlier, the data directory is an older copy (docs/reference/faults.md F21) or empty (F32), and recovery starts.
// Only a recovery moves the end of the log back, so a delayed message is conclusive unless it predates our incarnation.
func (rc *recovery) checkVote(m *wire.Message) {
	if last := max(rc.log.last(), rc.learner.chosen); m.Slot > last &&
		incarnationOf(m, rc.c.Self) >= rc.incarnations.own() {
		rc.startRecovering(fmt.Sprintf("node %d received a vote for slot %d from this node, but this node's log ends at slot %d", m.From, m.Slot, last))
	}
}

// Doubt tells the replica that it may have lost votes even though its own disk shows no damage. The replica starts
// recovery.
func (r *Replica) Doubt(why string) {
	r.begin()
	if !r.recovery.lostVotes() {
		r.recovery.startRecovering(why)
	}
}

// startRecovering stops this replica from promising and voting until it has recovered.
func (rc *recovery) startRecovering(why string) {
	rc.host.becomePassive("it may have lost votes")
	rc.state, rc.startup = recoveryState{on: true, why: why}, startupCheck{}
	rc.event(Event{Kind: EventSuspect, Reason: why})
}

// quorum returns the number of peers that must reply to a recovery request. They must include a node of every quorum
// that this replica belongs to, and any two recovery quorums must share a node.
func (rc *recovery) quorum() int {
	c := rc.members.current()
	return recoveryQuorum(c.nodes.size(), Quorums{c.prepare, c.accept, c.fast}, rc.c.Mode)
}

// HealQuorum returns the size of a recovery quorum: the number of other initial members that must reply to guarantee
// that one of them knows of any vote that this replica has lost.
func (c Config) HealQuorum() int {
	return recoveryQuorum(len(c.Nodes), c.Quorums.of(len(c.Nodes)), c.Mode)
}

func recoveryQuorum(n int, q Quorums, m Mode) int {
	need := max(majority(n), n-min(q.Prepare, q.Accept)+1)
	if m == ModeFast { // require enough replies to identify the one value that a fast quorum may have chosen
		need = max(need, 2*(n-q.Fast)+1)
	}
	return need
}

// mayAnswer reports whether this replica may reply to a recovery request. There are two conditions:
//
//   - As far as it knows, the members are still the initial ones.
//   - It knows the configuration of every slot that it has voted in.
//
// The reason is that the safety argument on the recovery type covers only one configuration, and a recovering replica
// may have forgotten others. After a membership change, a node that may have lost votes must be replaced instead.
//
// This is safe even if some replying nodes are unaware of a change. Let C be the configuration after the first change,
// and suppose that the recovering node X lost a vote in a slot that C decides. C differs from the initial configuration
// by one node, so some other node Y in that vote's quorum is also in the recovery quorum. If Y voted before the
// recovery request arrived, it knew of C and did not reply. If Y votes afterwards, case 2 of the safety argument
// applies. A second change must be chosen by a quorum of C, so the same reasoning covers it. Adding read replicas does
// not change the quorums. If voters were added and removed again, a node that replies has either learned every slot
// that they decided, and X learns those slots from it, or has voted in none of them.
//
// In ModeBasic, in ModeFast and with auxiliary nodes, the membership never changes, so the replica may always reply,
// however far above the chosen prefix it has voted.
func (rc *recovery) mayAnswer() bool {
	if rc.members.fixed || len(rc.c.Auxiliary) > 0 {
		return true
	}
	return !rc.members.changed() && rc.log.last() <= rc.learner.chosen+wire.Slot(rc.c.Alpha)
}

// checkStuck emits EventCannotHeal once if the membership has changed or too few peers are able to reply.
func (rc *recovery) checkStuck() {
	if !rc.lostVotes() {
		return
	}
	if rc.members.changed() && !rc.state.stuck {
		rc.state.stuck = true
		rc.event(Event{Kind: EventCannotHeal, Reason: "the membership has changed since bootstrap, " +
			"so this node cannot recover its votes and must be replaced by a new one"})
	}
	members := rc.members.current().nodes
	if left := (members &^ rc.state.others).without(rc.self).size(); left < rc.quorum() && !rc.state.stuck {
		rc.state.stuck = true
		rc.event(Event{Kind: EventCannotHeal, Reason: fmt.Sprintf("%d of %d nodes may have lost votes, "+
			"but recovery needs %d other nodes with intact logs",
			members.size()-left, members.size(), rc.quorum())})
	}
}

// tick starts the first recovery attempt, or resends requests that have had no reply.
func (rc *recovery) tick() {
	if rc.state.tornTail && rc.now%uint64(rc.c.HeartbeatTicks) == 0 {
		rc.learnWithoutLeader()
	}
	switch {
	case rc.state.lsn != 0: // all replies are in, and we are waiting for the disk
	case rc.state.attempt == 0:
		rc.beginAttempt(0)
		rc.checkStuck()
	case rc.answered() >= rc.quorum() || rc.allReplied():
		// The replies had already arrived, but they could not be counted until this replica learned who the members are.
		rc.adoptReplies()
	default:
		for i := range rc.peers {
			if (rc.members.voters.has(i) || rc.nodes[i] == rc.election.leader) &&
				rc.now-rc.promises.parts[i].asked >= uint64(rc.c.RetransmitTicks) {
				rc.ask(i)
			}
		}
	}
}

// beginAttempt sends a recovery request to all peers, with a counter that exceeds all of our own that we remember, and
// is at least the given one.
func (rc *recovery) beginAttempt(counter uint64) {
	counter = max(counter, max(rc.state.attempt, rc.incarnations.own(), rc.incarnations.requested)>>32+1)
	rc.state.attempt = counter<<32 | rc.unique(math.MaxUint32)
	rc.state.lsn, rc.state.bestEffort = 0, 0
	if rc.state.tornTail {
		// A forgotten request could later make the directory look like an older copy, from which not every node can recover.
		rc.incarnations.requested = rc.state.attempt
		rc.state.gate = rc.acceptor.renew()
	}
	rc.promises.restart()
	rc.askAll()
}

// askAll immediately sends the recovery request to every peer, if this replica is collecting replies.
func (rc *recovery) askAll() {
	if rc.state.on && rc.state.attempt != 0 && rc.state.lsn == 0 {
		for i := range rc.peers {
			rc.ask(i)
		}
	}
}

// ask asks peer i for its promise and for its votes in the slots that its reply does not cover yet. It skips slots that
// we have learned in the meantime. A peer whose complete reply was best-effort is asked for an ordinary one.
func (rc *recovery) ask(i int) {
	p := &rc.promises.parts[i]
	if i == rc.self || p.complete && !rc.state.bestEffort.has(i) {
		return
	}
	if !p.complete && p.need <= rc.learner.chosen {
		p.restart(rc.learner.chosen + 1)
	}
	p.asked = rc.now
	m := wire.Message{Kind: wire.KindHealRequest, Slot: p.need, Incarnations: rc.incarnations.encode(nil, rc.state.attempt)}
	if p.complete {
		m.Slot = rc.learner.chosen + 1
	} else if rc.state.tornTail {
		m.Incarnations = bestEffortStamp(rc.c.Self, rc.state.attempt)
	}
	rc.send(rc.nodes[i], &m, rc.state.gate)
}

// serve reports whether the recovering sender of m is nearly caught up. If it is not, serve sends it chosen values so
// that it can catch up first.
func (rc *recovery) serve(m *wire.Message) (near bool) {
	if rc.near(m) {
		return true
	}
	rc.learner.onFetch(&wire.Message{Kind: wire.KindFetch, From: m.From, Slot: m.Slot, Chosen: m.Chosen,
		Until: rc.learner.chosen}, rc.index(m.From))
	return false
}

// near reports whether the recovering sender of m is nearly caught up, so that the slots it lacks fit into a recovery
// reply.
func (rc *recovery) near(m *wire.Message) bool {
	return m.Slot > rc.learner.trimmed && m.Slot+2*wire.WindowMax >= rc.learner.chosen
}

// onHealRequest replies to a recovering peer. The reply waits until the peer's new incarnation is durable here. From
// then on, even after a crash, our messages tell every node that the peer's earlier promises and votes no longer count.
func (rc *recovery) onHealRequest(m *wire.Message, from int) {
	if incarnationOf(m, m.From) == 0 {
		rc.count.ignored++
		return
	}
	rc.election.notePassive(m.From)
	rc.reply(m, from, rc.mayAnswer())
}

// reply answers the recovery request m. Unless intact is set, it does so only if the sender accepts a best-effort reply.
func (rc *recovery) reply(m *wire.Message, from int, intact bool) {
	near, stamp := rc.serve(m), rc.incarnations.stamp
	if !near && !rc.skipsTrimmed(m) {
		return
	}
	if !intact || !near {
		if !isBestEffort(m) || rc.incarnations.numbers[from] == 0 || m.From == bestEffortEntry.Node {
			return
		}
		stamp = bestEffortStamp(m.From, rc.incarnations.numbers[from])
	}
	if !rc.incarnations.recorded {
		rc.acceptor.renew()
	}
	// Our later votes carry the new incarnation (case 2), so the replies end where the log did at the first one. Under load,
	// a reply that takes several requests would otherwise never reach the end.
	if p := &rc.peers[from]; p.recovering != rc.incarnations.numbers[from] {
		p.recovering, p.votesUntil = rc.incarnations.numbers[from], rc.log.last()
	}
	rc.acceptor.report(wire.KindHealReply, from, rc.acceptor.highestPromise(), m.Slot, stamp)
}

// onRequestWhileRecovering handles a recovery request while this replica's own state cannot be trusted either. At
// best, the sender gets a best-effort reply.
func (rc *recovery) onRequestWhileRecovering(m *wire.Message, from int) {
	rc.state.others = rc.state.others.with(from)
	rc.reply(m, from, false)
	rc.checkStuck()
}

// onHealReply handles one message of a peer's reply to our recovery request. Once a quorum has replied in full, this
// replica adopts the reported promises and votes.
func (rc *recovery) onHealReply(m *wire.Message, from int) {
	p, bestEffort := &rc.promises.parts[from], isBestEffort(m)
	if !rc.state.on || rc.state.lsn != 0 || incarnationOf(m, rc.c.Self) != rc.state.attempt ||
		bestEffort && !rc.state.tornTail || !bestEffort && !rc.incarnations.isCurrent(m, from) {
		return
	}
	if !bestEffort && p.complete && rc.state.bestEffort.has(from) {
		rc.state.bestEffort = rc.state.bestEffort.without(from)
		p.restart(rc.learner.chosen + 1)
	}
	switch {
	case p.complete:
		return
	case bestEffort:
		rc.state.bestEffort = rc.state.bestEffort.with(from)
	default:
		rc.state.others, rc.state.stuck = rc.state.others.without(from), false
	}
	if m.Trimmed >= p.need && !(bestEffort && (rc.aux.self || rc.aux.nodes.has(from))) {
		if m.Trimmed > rc.learner.chosen {
			rc.learner.ask(m.From, m.Trimmed)
		}
		p.restart(rc.learner.chosen + 1)
		p.asked = rc.now
		return
	}
	if !p.add(m) {
		return
	}
	switch {
	case rc.promises.bytes() > rc.c.PromiseTotalMax: // catch up first, which makes the replies smaller
		rc.promises.drop()
		rc.learner.catchUpWith(m)
	case p.complete:
		if rc.answered() >= rc.quorum() || rc.allReplied() {
			rc.adoptReplies()
		}
	case p.ended:
		rc.ask(from)
	}
}

// answered returns the number of members whose reply is complete, and not best-effort. It is 0 on a joining node that does not know the
// members yet.
func (rc *recovery) answered() (n int) {
	for i := range rc.peers {
		if rc.members.current().nodes.has(i) && rc.promises.parts[i].complete && !rc.state.bestEffort.has(i) {
			n++
		}
	}
	if plant.Is(plant.HealCountsSelf) {
		n++
	}
	return n
}

// adoptReplies adopts the highest promise and the votes that the recovery quorum has reported.
func (rc *recovery) adoptReplies() {
	rc.promises.from = rc.learner.chosen + 1
	for i := range rc.peers {
		if rc.state.bestEffort.has(i) && rc.answered() >= rc.quorum() { // its missing votes would count in ModeFast
			rc.promises.reset(i)
		}
	}
	found, ok := rc.promises.merge(false)
	if !ok { // some votes are too far ahead to store, so we must learn the earlier slots first
		rc.promises.drop()
		return
	}
	promised := max(rc.acceptor.promised, rc.promises.highest())
	for i := range found {
		v := &found[i]
		s := rc.promises.from + wire.Slot(i)
		if v.chosen {
			rc.learner.learn(s, &v.Vote)
		} else if v.Ballot != 0 && v.must {
			rc.acceptor.adopt(s, v.Vote)
		}
	}
	rc.incarnations.set(rc.self, rc.state.attempt)
	rc.skipBallots(promised.Counter())
	rc.state.lsn = rc.acceptor.promise(rc.mode.rejoin(promised))
	rc.promises.drop()
	known := rc.members.voters
	rc.learner.advance()
	if rc.state.tornTail && rc.members.voters&^known != 0 {
		// The replies have revealed new voters, perhaps this replica. A copy from before they were added may lack votes.
		rc.beginAttempt(0)
	}
}

// checkDurable completes recovery once all adopted promises and votes are durable.
func (rc *recovery) checkDurable() {
	if rc.state.on && rc.state.lsn != 0 && rc.disk.durable >= rc.state.lsn {
		rc.state = recoveryState{}
		rc.election.restart()
		rc.event(Event{Kind: EventHealed, Ballot: rc.acceptor.promised})
	}
}

func (rc *recovery) status(st *Status) {
	st.Incarnation = rc.incarnations.own()
	if rc.state.on {
		st.Suspect, st.HealQuorum = rc.state.why, rc.quorum()
		st.Healing = rc.answered()
	}
	if rc.state.tornTail {
		st.TornTail, st.HealQuorum = true, rc.members.voters.without(rc.self).size()
		st.Healing = st.HealQuorum - rc.awaited().size()
	}
}
