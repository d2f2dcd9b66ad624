package paxos

import (
	"fmt"
	"math"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// healing restores the promises and votes that a replica may have forgotten, and helps others to restore theirs.
//
// A replica is suspect if it may have forgotten a promise or a vote: its log ended in something that may have been
// durable, or another node proves that it once knew more. It still learns and serves what is chosen. It does not
// promise, vote, refuse, grant or lead until it has been healed (docs/faults.md, "Three rules behind this").
//
//	suspect X                                   every other node Y
//	HealRequest(number, from slot)          ->  record that X lives in incarnation `number` now
//	                                            and, once that is durable,
//	collect the parts of each Y             <-  HealReply(number, highest promise, every vote from slot on)
//	a majority of the cluster without X whole:
//	adopt the highest promise and the highest vote of each slot, record them with our own number; durable: vote again
//
// An adopted vote is reported to later proposers like one's own. It is recorded as RecVote and not as Accept, because it
// was not cast: at its ballot it must not complete a quorum.
//
// # Why it is safe
//
// Call a quorum's members other than X its rest; it has quorum-1 of the other nodes. The healing quorum H has quorum of
// them, so it meets every rest in at least one node Y (3 nodes: rest 1, H 2 of 2; 5 nodes: rest 2, H 3 of 4).
//
// 1. X's forgotten promise of ballot m, counted by proposer P in a quorum of promises. Y of its rest promised m (or is P,
// whose promise is durable before its Prepare leaves).
//
//   - Y promised before it answered X: X adopts a promise >= m, and keeps what it forgot that it had promised.
//   - Y promised after: its Promise carries X's new number, P hears of it before it counts Y, and drops X's earlier
//     promise (peerForgot). Also when P is not in H (5 nodes: P, X and Y promise, H is Y and the two others).
//
// 2. X's forgotten vote in slot s at ballot b, counted by leader P in a quorum of votes. Y of its rest voted.
//
//   - Y voted before it answered X: X adopts that vote, or one of a higher ballot, which has the same value if the slot
//     was chosen (P2c). Every later quorum of promises with X in it hears of it.
//   - Y voted after: Y's Accepted carries X's new number, and P drops X's earlier vote before it counts Y's.
//
// 3. X's earlier messages may still be under way. By 1 and 2 they are dropped wherever that matters. If P has heard no
// new number from any node that it counts, counting them is right.
//
//   - HeartbeatAck needs no number. It says that X had promised nothing higher when it was sent, which was true. A
//     leader of a higher ballot by then had X's promise in a quorum, which 1 covers.
//   - Accept, Prepare and Heartbeat come from X's former life as the leader of ballot b. A quorum had promised b, so
//     by 1 X adopts a promise >= b, and never proposes at its old ballots again.
//
// 4. X never uses the number of a former life again, nor its counter. A healing quorum has recorded that number, and
// any two healing quorums share a node. That node names the number when X asks with the same counter (spokenFor), and
// X begins again above it. The low half of a number is random, so X cannot mistake an answer to a forgotten attempt
// for an answer to a later one.
//
// (Numbers carried by messages are the crash vectors of Michael, Ports, Sharma and Szekeres, Recovering Shared Objects
// Without Stable Storage, DISC 2017; there nothing is durable, here a node's vector is, so that only a damaged disk
// starts one.)
//
// # When it does not end
//
// Answers come from nodes that are not suspect themselves. If fewer than a majority of the cluster is left without X
// (two of three suspect, or one suspect and one gone; always with two nodes), X stays suspect: what the others lack may
// have been chosen, and inventing a no-op would lose it (docs/faults.md F25). EventCannotHeal says so.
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

// healingHost passes findings on to the proposer and the mode.
type healingHost interface {
	standAside(why string) // this replica becomes passive
	peerForgot(i int)      // node i is in a new incarnation
}

// suspicion is why a replica is suspect, and how far its healing has got.
type suspicion struct {
	on      bool
	why     string
	attempt uint64   // the incarnation in which it wants to live on; 0: not drawn yet
	others  nodeSet  // nodes that said that they are suspect themselves
	stuck   bool     // EventCannotHeal was told
	lsn     wire.LSN // the record that ends it; 0: answers are still collected
}

// start decides whether the recovered state can be trusted.
func (h *healing) start(st *State) {
	if h.incarnations.own() != 0 && !plant.Is(plant.LeftOutBallotsReused) {
		// This replica was healed before, and left out ballots. They are on record only if it has used a higher one since. It left
		// out more each time, above those that it may have used in between.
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

// vouchJump is far more incarnations than a suspect replica asks to be healed in.
const vouchJump = 1 << 16 << 32

// heals is how often a replica in this incarnation may have been healed: each time raises the counter in the number.
func heals(incarnation uint64) uint64 { return incarnation % vouchJump >> 32 }

// healsMost is for how many heals a start leaves out ballots. With more, the next ballot would be so high that others
// drop it as senseless.
const healsMost = wire.BallotJumpMax / healSkip / 4

// vouched trusts an operator's word that the disk has lost nothing. The replica keeps all its memory, and lives on in a
// new incarnation of its own choice. It needs a new one: it may have asked others to heal it in incarnations that it
// doesn't know, and they would ignore what it says in the present one. It votes once the record is durable.
func (h *healing) vouched() {
	h.incarnations.set(h.self, h.incarnations.own()+vouchJump)
	h.suspect = suspicion{on: true, why: "an operator vouches for its disk; the record of it is not durable yet", lsn: h.acceptor.renew()}
}

// hear notes the incarnations in a message. If a node lives in a higher one than was known, its promises and votes
// leave every open tally.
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

// hearOf is called when node from says that this replica lives in an incarnation that it doesn't know. It once asked to
// be healed in it, and has forgotten that. So it may have forgotten other things as well.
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

// liveOnAs continues in another incarnation with the same counter. This replica asked for it in an earlier life, before
// the one that it was healed in, and the request came late to a node that didn't know the other. Nobody was ever healed
// in it: two healing quorums share a node, and that node goes by the first number that it knew (spokenFor). So nothing
// was forgotten, and the number is as good as any. Others count no other one any more.
func (h *healing) liveOnAs(number uint64) {
	h.incarnations.set(h.self, number)
	lsn := h.acceptor.renew()
	if h.suspect.on {
		h.suspect.lsn = lsn
	}
}

// checkVote compares the highest vote that a leader knows of this replica with our log. If the log ends earlier, the
// data directory is an older copy (docs/faults.md F21) or empty (F32). Slots only grow, so an old message proves no
// less than a new one.
func (h *healing) checkVote(m *wire.Message) {
	if last := max(h.log.last(), h.learner.chosen); m.Slot > last {
		h.becomeSuspect(fmt.Sprintf("node %d has its vote for slot %d, its log ends at slot %d", m.From, m.Slot, last))
	}
}

// Doubt tells the replica that it may have forgotten votes, although its own disk shows nothing of it.
func (r *Replica) Doubt(why string) {
	r.begin()
	if !r.healing.suspect.on {
		r.healing.becomeSuspect(why)
	}
}

// becomeSuspect ends this replica's part in votes and promises.
func (h *healing) becomeSuspect(why string) {
	h.host.standAside("it is suspect")
	h.suspect, h.back = suspicion{on: true, why: why}, comeback{}
	h.event(Event{Kind: EventSuspect, Reason: why})
}

// quorum is how many others have to answer. One of them has to be in every quorum without this replica, and any two
// healing quorums have to share a node.
func (h *healing) quorum() int {
	c := h.members.current()
	return healQuorum(c.nodes.size(), Quorums{c.prepare, c.accept, c.fast}, h.c.Mode)
}

// HealQuorum is how many other founding members have to answer until one of them surely knows of any vote that this
// replica forgot.
func (c Config) HealQuorum() int {
	return healQuorum(len(c.Nodes), c.Quorums.of(len(c.Nodes)), c.Mode)
}

func healQuorum(n int, q Quorums, m Mode) int {
	need := max(majority(n), n-min(q.Prepare, q.Accept)+1)
	if m == ModeFast { // and that at most one value may have been chosen with what was forgotten
		need = max(need, 2*(n-q.Fast)+1)
	}
	return need
}

// mayHeal reports whether this replica may answer a suspect one. As far as it knows, the members have to be the
// founding ones, and it has to know the configuration of every slot that it has voted in. The argument above is about
// the quorums of one configuration, and a suspect replica may have forgotten others. After a change of the members,
// such a node is replaced by a new one instead.
//
// It is enough that the nodes that answer go by what they know. Let X have forgotten a vote in a slot that the first
// changed configuration decides. That one has one node more than the founding one, or one less, so the rest of X's
// quorum there still meets the healing quorum in some Y. Either Y voted before it would have answered: then it knew the
// configuration, and did not answer. Or it votes later, and 2 above holds. A second change is chosen by a quorum of the
// first configuration, to which the same applies. A configuration that only adds read replicas has the same quorums.
//
// Where any node proposes, or some are auxiliary, the members never change. Slots may be in use however far above the
// chosen prefix.
func (h *healing) mayHeal() bool {
	if h.members.fixed || len(h.c.Auxiliary) > 0 {
		return true
	}
	return !h.members.changed() && h.log.last() <= h.learner.chosen+wire.Slot(h.c.Alpha)
}

// checkStuck tells once that too few others are left to heal this replica.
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

// tick begins the healing, or repeats questions that have had no answer.
func (h *healing) tick() {
	switch {
	case h.suspect.lsn != 0: // it knows all it needs; the disk has to finish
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

// beginHeal asks everybody, in an incarnation above all that are known. above is one that somebody has named.
func (h *healing) beginHeal(above uint64) {
	counter := max(above, h.suspect.attempt, h.incarnations.own())>>32 + 1
	h.suspect.attempt = counter<<32 | h.rng.below(math.MaxUint32)
	h.suspect.lsn = 0
	h.promises.restart()
	h.askAll()
}

// askAll asks every peer at once, if this replica is collecting answers.
func (h *healing) askAll() {
	if h.suspect.on && h.suspect.attempt != 0 && h.suspect.lsn == 0 {
		for i := range h.peers {
			h.ask(i)
		}
	}
}

// ask asks peer i for its promise, and for its votes in the slots that its answer doesn't cover yet. Slots learned
// meanwhile are not needed any more.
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

// serve sends a suspect replica what is chosen, and reports whether it is near. If it isn't, it has to catch up first.
func (h *healing) serve(m *wire.Message) (near bool) {
	if h.near(m) {
		return true
	}
	h.learner.onFetch(&wire.Message{Kind: wire.KindFetch, From: m.From, Slot: m.Slot, Until: h.learner.chosen}, h.index(m.From))
	return false
}

// near reports whether the sender of m lacks few enough slots to be told of them as votes.
func (h *healing) near(m *wire.Message) bool {
	return m.Slot > h.learner.trimmed && m.Slot+2*wire.WindowMax >= h.learner.chosen
}

// onHealRequest answers a suspect replica. The answer waits for the record of its new incarnation. From then on this
// replica tells everybody, even after a crash, that what the other said in earlier ones is void.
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

// onFellowSuspect handles a HealRequest while this replica cannot be trusted either. Neither can heal the other.
func (h *healing) onFellowSuspect(m *wire.Message, from int) {
	h.suspect.others = h.suspect.others.with(from)
	h.serve(m)
	h.checkStuck()
}

// onHealReply adds a part of an answer, as onPromise adds a part of a promise.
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
	case h.promises.bytes() > h.c.PromiseTotalMax: // catch up first: the answers are then shorter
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

// answered is the number of peers whose answer is complete.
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

// heal adopts the highest promise and the votes that the healing quorum has reported.
func (h *healing) heal() {
	h.promises.from = h.learner.chosen + 1
	found, ok := h.promises.merge(false)
	if !ok { // votes too far up to be held: what is chosen below has to be learned first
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

// checkDurable ends the suspicion once everything adopted is durable.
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
