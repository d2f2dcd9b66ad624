package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// perSlot is what the modes share in which any node proposes, basic and fast. No leader knows all that is chosen. So
// nodes announce single slots, and ask each other how far they have come.
type perSlot struct {
	*Replica

	used      wire.Slot // highest slot that anybody is known to have begun
	tag       uint64    // of our last value
	question  uint64    // number of our last question how far the others have voted
	announced ackRun    // in the current output: chosen slots to announce to the nodes that count no votes
}

func newPerSlot(r *Replica) perSlot {
	r.members.fixed = true
	return perSlot{Replica: r}
}

// tagBits is how many bits of a tag count a node's proposals. The count starts at random, so tags differ from those of
// an earlier life.
const tagBits = 56

// roundBits bounds the random number from which questions count. An answer to a question of an earlier life knows
// nothing of what was done since, and must not pass for an answer to a present one. (A leader has its ballot for that.)
const roundBits = 60

// drawNumbers makes this life's tags and questions differ from those of earlier ones.
func (r *perSlot) drawNumbers() {
	r.tag = r.rng.below(1 << tagBits)
	r.question = r.rng.below(1 << roundBits)
}

// tagValue gives our value a tag that no other proposal has.
func (r *perSlot) tagValue(accept *wire.Buffer) {
	r.tag++
	wire.TagBatch(accept, uint64(r.self+1)<<tagBits|r.tag&(1<<tagBits-1))
}

// displaced tells the caller that our value has lost its slot, and is proposed in another.
func (r *perSlot) displaced(from, to wire.Slot) {
	r.out.Moved = append(r.out.Moved, Moved{from, to})
	r.event(Event{Kind: EventDisplaced, Slot: from, To: to})
}

// outcomeUnknown tells the caller that we no longer follow our value in slot s. It may be chosen or not.
func (r *perSlot) outcomeUnknown(s wire.Slot) { r.out.Moved = append(r.out.Moved, Moved{From: s}) }

// markUsed notes that somebody has begun slot s.
func (r *perSlot) markUsed(s wire.Slot) { r.used = max(r.used, s) }

// announce tells the nodes that count no votes that slot s was chosen at ballot b.
func (r *perSlot) announce(s wire.Slot, b wire.Ballot) {
	owner := r.index(b.Node())
	if !r.members.learners(owner).has(r.self) {
		return
	}
	r.tellChosen(r.members.learners(owner), b, s, 0)
}

// tellChosen queues word, for all nodes but the learners, that slot s was chosen.
func (r *perSlot) tellChosen(learners nodeSet, b wire.Ballot, s wire.Slot, tag uint64) {
	to := r.members.voters &^ learners
	if t := &r.announced; !t.add(to, b, s, tag) {
		r.flushChosen()
		*t = ackRun{to, b, s, 1, tag}
	}
}

// flushChosen sends what tellChosen has queued.
func (r *perSlot) flushChosen() {
	t := r.announced
	if t.count == 0 {
		return
	}
	r.announced = ackRun{}
	kind := wire.KindChosen
	if t.tag != 0 {
		kind = wire.KindFastChosen
	}
	r.sendTo(t.to, &wire.Message{Kind: kind, Ballot: t.ballot, Slot: t.first, Count: t.count, Tag: t.tag}, 0)
}

// onChosen notes that slots were chosen at a ballot. This replica knows the value if it voted at that ballot or a
// higher one. Otherwise it asks for the value once the slot is the next one.
func (r *perSlot) onChosen(m *wire.Message) {
	for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
		if s <= r.learner.trimmed {
			continue
		}
		if e := r.log.ensure(s); !e.chosen {
			e.votes = tally{ballot: m.Ballot, nodes: r.members.configOf(s).nodes}
			e.told, e.sent = true, r.now
			if plant.Is(plant.ChosenTakenForAnyVote) && e.frame != nil {
				e.votes.ballot = e.ballot
			}
			r.learner.checkQuorum(s, e, e.votes.nodes.size())
		}
		r.markUsed(s)
	}
	r.learner.advance()
}

// reach is how far above the chosen prefix slots may be begun: a window for each node, as all of them propose.
func (r *perSlot) reach() wire.Slot {
	return wire.Slot(min(r.c.Window*len(r.nodes), wire.SlotsAheadMax/2))
}

// readSlot is a slot whose applied state shows everything that was done before the question of these reads. A quorum
// voted for whatever was done, and one of its nodes has answered (Paxos quorum reads: Charapko, Ailijiang, Demirbas,
// 2019).
func (r *perSlot) readSlot() wire.Slot {
	s := r.acceptor.lastVoted()
	for i := range r.peers {
		s = max(s, r.peers[i].upTo)
	}
	r.markUsed(s)
	return s
}

// confirms asks for a quorum of promises, which shares a node with every quorum of votes.
func (r *perSlot) confirms(answered nodeSet) bool { return r.members.canPromise(answered) }

// source is the leader if it has slots that we lack, and else any node that is ahead.
func (r *perSlot) source() (from wire.NodeID, upTo wire.Slot) {
	if from, upTo = r.learner.fromLeader(); from != 0 && upTo > r.learner.chosen {
		return from, upTo
	}
	return r.whoIsAhead()
}

// whoIsAhead is a live node that knows of chosen slots which this replica lacks. Such nodes take turns, as one of them
// may hear nothing.
func (r *perSlot) whoIsAhead() (from wire.NodeID, upTo wire.Slot) {
	n := len(r.peers)
	for k := range n {
		i := (int(r.now/uint64(r.c.RetransmitTicks)) + k) % n
		if p := &r.peers[i]; i != r.self && p.prefix > r.learner.chosen && r.now-p.heard < uint64(r.c.ElectionTicks) {
			return r.nodes[i], p.prefix
		}
	}
	return 0, 0
}

// onVoted notes how far a peer has voted, and answers the reads that waited for it.
func (r *perSlot) onVoted(m *wire.Message, from int) {
	if p := &r.peers[from]; m.Round > p.round && m.Round <= r.question && m.Slot <= r.learner.chosen+wire.SlotsAheadMax {
		p.round, p.upTo = m.Round, m.Slot
		r.reads.confirm()
	}
}

// countVotes counts a peer's votes, which are for single slots.
func (r *perSlot) countVotes(m *wire.Message, from int) {
	for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
		r.learner.countVote(s, m.Ballot, from)
	}
	r.learner.advance()
}

// Leases, rest and hand-overs need a leader that is the only proposer.

func (r *perSlot) heldLease() Lease { return Lease{} }

func (r *perSlot) restful([]wire.NodeID) bool { return false }

func (r *perSlot) transfer(wire.NodeID) (Outcome, error) {
	return Busy, &TransferError{fmt.Sprintf("in mode %v any node proposes", r.c.Mode)}
}
