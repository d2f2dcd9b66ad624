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
// values, but does not promise, vote, reject, grant or lead (see docs/faults.md). Exported names call such a replica
// "suspect" and its recovery "healing".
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
// Any quorum that includes X also has quorum-1 other nodes. The recovery quorum H has quorum nodes other than X, so it
// contains at least one of them, Y. (With 3 nodes, H is both peers and the quorum has 1 of them. With 5 nodes, H is 3
// of the 4 peers and the quorum has 2 of them.)
//
//  1. Suppose that X lost a promise of ballot m that proposer P counts in a phase 1 quorum. Some Y in both that quorum
//     and H also promised m. (Y may be P, whose promise is durable before it sends Prepare.)
//
//     - If Y promised before it replied to X, then X adopts a promise >= m and so keeps the promise that it lost.
//     - If Y promised afterwards, its Promise carries X's new incarnation. P sees that before it counts Y, and drops X's
//     earlier promise (peerForgot). This also works if P is not in H (with 5 nodes: P, X and Y promise, and H is Y and
//     the other two).
//
//  2. Suppose that X lost a vote in slot s at ballot b that leader P counts in a phase 2 quorum. Some Y in both that
//     quorum and H also voted.
//
//     - If Y voted before it replied to X, then X adopts that vote or one at a higher ballot, which has the same value if
//     the slot was chosen (P2c). Every later phase 1 quorum that includes X sees the vote.
//     - If Y voted afterwards, its Accepted carries X's new incarnation, and P drops X's earlier vote before it counts
//     Y's.
//
//  3. X's earlier messages may still be in flight. By 1 and 2, they are dropped wherever it matters. If none of the
//     nodes that P counts has reported a new incarnation of X, counting X's messages is correct.
//
//     - HeartbeatAck needs no incarnation. It states that X had promised no higher ballot when it was sent, which was
//     true. If a leader with a higher ballot had X's promise in its quorum by then, case 1 applies.
//     - Accept, Prepare and Heartbeat may come from X's earlier leadership at ballot b. A quorum had promised b, so by 1,
//     X adopts a promise >= b and never proposes at its old ballots again.
//
//  4. X never reuses the number of an earlier incarnation, or the counter in the number's high half. A recovery quorum
//     has recorded that number, and any two recovery quorums share a node. If X asks with the same counter, that node
//     replies with the recorded number (counterTaken), and X retries with a higher counter. The low half of a number is
//     random, so X cannot mistake a reply to a forgotten attempt for a reply to a later one.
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
// have been chosen, and filling its slot with a no-op would lose it (docs/faults.md F25).
type healing struct {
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
	host         healingHost

	suspect suspicion
	back    comeback
}

// recoveryHost forwards the effects of recovery to the proposer and the mode.
type healingHost interface {
	standAside(why string) // called when this replica stops voting
	peerForgot(i int)      // called when node i has started a new incarnation
}

// recoveryState holds the reason why a replica is recovering and the progress of its recovery.
type suspicion struct {
	on      bool
	why     string
	attempt uint64   // the incarnation that we are requesting, or 0 before the first request
	others  nodeSet  // peers known to be recovering too
	stuck   bool     // EventCannotHeal has been emitted
	lsn     wire.LSN // LSN of the record that completes recovery, or 0 while collecting replies
}

// start decides whether the state loaded from disk can be trusted, and starts recovery if it cannot.
func (h *healing) start(st *State) {
	if h.incarnations.own() != 0 && !plant.Is(plant.LeftOutBallotsReused) {
		// This replica has recovered before and skipped ballots then. The skip is on disk only if the replica has used
		// a higher ballot since, so repeat it. Each recovery skipped a further range, above the ballots that may have
		// been used since the previous one.
		for range min(max(heals(h.incarnations.own()), 1), healsMost) {
			h.ballots.leaveOut(h.ballots.counter)
		}
	}
	switch {
	case st.vouched:
		h.vouched()
	case st.suspect != "" && !plant.Is(plant.SuspectVotes):
		h.becomeSuspect(st.suspect)
	}
}

// vouchJump is added to the incarnation number when an operator vouches for the disk. It raises the counter by far more
// than the number of attempts that a recovering replica makes.
const vouchJump = 1 << 16 << 32

// recoveryCount returns an upper bound on how often a replica in this incarnation has recovered. Each recovery raises
// the counter in the incarnation number.
func heals(incarnation uint64) uint64 { return incarnation % vouchJump >> 32 }

// recoveryCountMax limits the number of past recoveries for which start skips ballots. Skipping more would make the
// next ballot so high that peers would drop it as invalid.
const healsMost = wire.BallotJumpMax / healSkip / 4

// vouched acts on an operator's assertion that the disk has lost nothing. The replica keeps its state and picks a new
// incarnation by itself. It needs a new one because it may have requested recovery in incarnations that it no longer
// remembers, in which case its peers would ignore messages from the current one. It votes again once the new
// incarnation is durable.
func (h *healing) vouched() {
	h.incarnations.set(h.self, h.incarnations.own()+vouchJump)
	h.suspect = suspicion{on: true, why: "an operator vouches for its disk; the record of it is not durable yet", lsn: h.acceptor.renew()}
}

// noteIncarnations processes the incarnations listed in m. If a peer has a higher incarnation than we knew, its
// promises and votes are removed from all open tallies.
func (h *healing) hear(m *wire.Message) {
	for it := wire.IterIncarnations(m.Incarnations); ; {
		in, ok := it.Next()
		if !ok {
			return
		}
		switch i := h.index(in.Node); {
		case i < 0 || in.Number <= h.incarnations.numbers[i] || h.incarnations.spokenFor(m, in):
		case i == h.self:
			h.hearOf(in.Number, m.From)
		default:
			h.incarnations.set(i, in.Number)
			h.host.peerForgot(i)
		}
	}
}

// onOwnIncarnation is called when a peer reports a higher incarnation of this replica than our own. We once requested
// that incarnation and have forgotten doing so, which means that we may have lost other records too.
func (h *healing) hearOf(number uint64, from wire.NodeID) {
	own := h.incarnations.own()
	switch {
	case own != 0 && number>>32 == own>>32 && (!h.suspect.on || h.suspect.lsn != 0):
		h.liveOnAs(number)
	case h.suspect.on && number != h.suspect.attempt && number>>32 >= h.suspect.attempt>>32:
		h.beginHeal(number)
	case !h.suspect.on:
		h.becomeSuspect(fmt.Sprintf("node %d knows of a later incarnation of it: its data directory is an older copy", from))
	}
}

// adoptIncarnation switches to another incarnation number with the same counter as ours. This replica requested that
// number in a process run before the one in which it recovered, and the request arrived late at a node that did not
// know our current number. No recovery ever completed with that number, because any two recovery quorums share a node
// and that node keeps the first number it saw (counterTaken). So nothing was lost and the number is safe to use. We
// must use it, because peers that know it no longer count the lower one.
func (h *healing) liveOnAs(number uint64) {
	h.incarnations.set(h.self, number)
	lsn := h.acceptor.renew()
	if h.suspect.on {
		h.suspect.lsn = lsn
	}
}

// checkVote compares our log with the highest slot in which the sender of m has received a vote from us. If the log
// ends earlier, the data directory is an older copy (docs/faults.md F21) or empty (F32), and recovery starts. The end
// of the log never moves back, so a delayed message is just as conclusive as a recent one.
func (h *healing) checkVote(m *wire.Message) {
	if last := max(h.log.last(), h.learner.chosen); m.Slot > last {
		h.becomeSuspect(fmt.Sprintf("node %d has its vote for slot %d, its log ends at slot %d", m.From, m.Slot, last))
	}
}

// Doubt tells the replica that it may have lost votes even though its own disk shows no damage. The replica starts
// recovery.
func (r *Replica) Doubt(why string) {
	r.begin()
	if !r.healing.suspect.on {
		r.healing.becomeSuspect(why)
	}
}

// startRecovering stops this replica from promising and voting until it has recovered.
func (h *healing) becomeSuspect(why string) {
	h.host.standAside("it is suspect")
	h.suspect, h.back = suspicion{on: true, why: why}, comeback{}
	h.event(Event{Kind: EventSuspect, Reason: why})
}

// quorum returns the number of peers that must reply to a recovery request. They must include a node of every quorum
// that this replica belongs to, and any two recovery quorums must share a node.
func (h *healing) quorum() int {
	c := h.members.current()
	return healQuorum(c.nodes.size(), Quorums{c.prepare, c.accept, c.fast}, h.c.Mode)
}

// HealQuorum returns the size of a recovery quorum: the number of other initial members that must reply to guarantee
// that one of them knows of any vote that this replica has lost.
func (c Config) HealQuorum() int {
	return healQuorum(len(c.Nodes), c.Quorums.of(len(c.Nodes)), c.Mode)
}

func healQuorum(n int, q Quorums, m Mode) int {
	need := max(majority(n), n-min(q.Prepare, q.Accept)+1)
	if m == ModeFast { // enough replies that at most one value could have been chosen with the lost vote
		need = max(need, 2*(n-q.Fast)+1)
	}
	return need
}

// mayAnswer reports whether this replica may reply to a recovery request. To its knowledge the members must still be
// the initial ones, and it must know the configuration of every slot that it has voted in. The safety argument for
// recovery covers the quorums of only one configuration, and a recovering replica may have forgotten others. After a
// membership change, a node that may have lost votes must be replaced instead.
//
// It is sufficient for each replying node to go by its own knowledge. Suppose that X lost a vote in a slot decided by
// the first changed configuration. That configuration has one node more or less than the initial one, so X's quorum in
// it still shares another node Y with the recovery quorum. If Y voted before the recovery request arrived, it knew the
// configuration and did not reply. If Y votes afterwards, case 2 of the safety argument applies. A second change is
// chosen by a quorum of the first changed configuration, so the same reasoning covers it. A configuration that only
// adds read replicas has the same quorums.
//
// In ModeBasic, in ModeFast and with auxiliary nodes, the membership never changes, so the replica may always reply,
// however far above the chosen prefix it has voted.
func (h *healing) mayHeal() bool {
	if h.members.fixed || len(h.c.Auxiliary) > 0 {
		return true
	}
	return !h.members.changed() && h.log.last() <= h.learner.chosen+wire.Slot(h.c.Alpha)
}

// checkStuck emits EventCannotHeal once if the membership has changed or too few peers are able to reply.
func (h *healing) checkStuck() {
	if h.members.changed() && !h.suspect.stuck {
		h.suspect.stuck = true
		h.event(Event{Kind: EventCannotHeal, Reason: "the membership was changed since the founding: such a node is replaced by a new one, not healed"})
	}
	members := h.members.current().nodes
	if left := (members &^ h.suspect.others).without(h.self).size(); left < h.quorum() && !h.suspect.stuck {
		h.suspect.stuck = true
		h.event(Event{Kind: EventCannotHeal, Reason: fmt.Sprintf("%d of %d nodes are suspect or alone, %d others that are not are needed",
			members.size()-left, members.size(), h.quorum())})
	}
}

// tick starts the first recovery attempt, or resends requests that have had no reply.
func (h *healing) tick() {
	switch {
	case h.suspect.lsn != 0: // all replies are in, and we are waiting for the disk
	case h.suspect.attempt == 0:
		h.beginHeal(0)
		h.checkStuck()
	default:
		for i := range h.peers {
			if h.members.voters.has(i) && h.promises.overdue(i) {
				h.ask(i)
			}
		}
	}
}

// beginAttempt sends a recovery request to all peers, with an incarnation above all known ones. above is an incarnation
// of ours that a peer has reported, or 0.
func (h *healing) beginHeal(above uint64) {
	counter := max(above, h.suspect.attempt, h.incarnations.own())>>32 + 1
	h.suspect.attempt = counter<<32 | h.rng.below(math.MaxUint32)
	h.suspect.lsn = 0
	h.promises.restart()
	h.askAll()
}

// askAll immediately sends the recovery request to every peer, if this replica is collecting replies.
func (h *healing) askAll() {
	if h.suspect.on && h.suspect.attempt != 0 && h.suspect.lsn == 0 {
		for i := range h.peers {
			h.ask(i)
		}
	}
}

// ask asks peer i for its promise and for its votes in the slots that its reply does not cover yet. It skips slots that
// we have learned in the meantime.
func (h *healing) ask(i int) {
	p := &h.promises.parts[i]
	if i == h.self || p.whole {
		return
	}
	if p.need <= h.learner.chosen {
		p.restart(h.learner.chosen + 1)
	}
	p.asked = h.now
	h.send(h.nodes[i], &wire.Message{
		Kind: wire.KindHealRequest, Slot: p.need, Incarnations: h.incarnations.encode(nil, h.suspect.attempt),
	}, 0)
}

// serve reports whether the recovering sender of m is nearly caught up. If it is not, serve sends it chosen values so
// that it can catch up first.
func (h *healing) serve(m *wire.Message) (near bool) {
	if h.near(m) {
		return true
	}
	h.learner.onFetch(&wire.Message{Kind: wire.KindFetch, From: m.From, Slot: m.Slot, Until: h.learner.chosen}, h.index(m.From))
	return false
}

// near reports whether the sender of m lacks few enough slots that they can be reported as votes in a recovery reply.
func (h *healing) near(m *wire.Message) bool {
	return m.Slot > h.learner.trimmed && m.Slot+2*wire.WindowMax >= h.learner.chosen
}

// onHealRequest replies to a recovering peer. The reply waits until the peer's new incarnation is durable here. From
// then on, even after a crash, our messages tell every node that the peer's earlier promises and votes no longer count.
func (h *healing) onHealRequest(m *wire.Message, from int) {
	if number(m, m.From) == 0 {
		h.count.ignored++
		return
	}
	h.election.abstains(m.From)
	if !h.serve(m) || !h.mayHeal() {
		return
	}
	if !h.incarnations.recorded {
		h.acceptor.renew()
	}
	h.acceptor.report(wire.KindHealReply, from, h.acceptor.highestPromise(), m.Slot)
}

// onRequestWhileRecovering handles a recovery request while this replica's own state cannot be trusted either. Neither
// replica can help the other to recover its votes.
func (h *healing) onFellowSuspect(m *wire.Message, from int) {
	h.suspect.others = h.suspect.others.with(from)
	h.serve(m)
	h.checkStuck()
}

// onHealReply adds one part of a recovery reply, just as onPromise adds one part of a promise.
func (h *healing) onHealReply(m *wire.Message, from int) {
	p := &h.promises.parts[from]
	if !h.suspect.on || h.suspect.lsn != 0 || number(m, h.c.Self) != h.suspect.attempt || !h.incarnations.fresh(m, from) || p.whole {
		return
	}
	h.suspect.others, h.suspect.stuck = h.suspect.others.without(from), false
	if m.Trimmed >= p.need {
		if m.Trimmed > h.learner.chosen {
			h.learner.ask(m.From, m.Trimmed)
		}
		p.restart(h.learner.chosen + 1)
		p.asked = h.now
		return
	}
	if !p.add(m) {
		return
	}
	switch {
	case h.promises.bytes() > h.c.PromiseTotalMax: // catch up first, which makes the replies smaller
		h.promises.drop()
		h.learner.catchUpWith(m)
	case p.whole:
		if h.answered() >= h.quorum() {
			h.heal()
		}
	case p.ended:
		h.ask(from)
	}
}

// answered returns the number of peers whose reply is complete.
func (h *healing) answered() (n int) {
	for i := range h.peers {
		if h.promises.parts[i].whole {
			n++
		}
	}
	if plant.Is(plant.HealCountsSelf) {
		n++
	}
	return n
}

// adoptReplies adopts the highest promise and the votes that the recovery quorum has reported.
func (h *healing) heal() {
	h.promises.from = h.learner.chosen + 1
	found, ok := h.promises.merge(false)
	if !ok { // some votes are too far ahead to store, so we must learn the earlier slots first
		h.promises.drop()
		return
	}
	promised := max(h.acceptor.promised, h.promises.highest())
	for i := range found {
		v := &found[i]
		s := h.promises.from + wire.Slot(i)
		if v.chosen {
			h.learner.learn(s, &v.Vote)
		} else if v.Ballot != 0 && v.must {
			h.acceptor.adopt(s, v.Vote)
		}
	}
	h.incarnations.set(h.self, h.suspect.attempt)
	h.ballots.leaveOut(promised.Counter())
	h.suspect.lsn = h.acceptor.promise(h.mode.rejoin(promised))
	h.promises.drop()
	h.learner.advance()
}

// checkDurable completes recovery once all adopted promises and votes are durable.
func (h *healing) checkDurable() {
	if h.suspect.on && h.suspect.lsn != 0 && h.disk.durable >= h.suspect.lsn {
		h.suspect = suspicion{}
		h.election.restart()
		h.event(Event{Kind: EventHealed, Ballot: h.acceptor.promised})
	}
}

func (h *healing) status(st *Status) {
	st.Incarnation = h.incarnations.own()
	if h.suspect.on {
		st.Suspect, st.HealQuorum = h.suspect.why, h.quorum()
		st.Healing = h.answered()
	}
}
