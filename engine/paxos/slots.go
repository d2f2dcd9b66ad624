package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// perSlot holds the code shared by ModeBasic and ModeFast, in which any node may propose. No leader knows all chosen
// slots in these modes, so nodes announce chosen slots individually and ask each other for their progress.
type perSlot struct {
	*Replica

	used      wire.Slot // highest slot that any node is known to have used
	tag       uint64    // counter from which tagValue builds a unique ID for each value that we propose
	readRound uint64    // number of our last request for the peers' highest voted slots
	announced ackRun    // queued announcement of chosen slots, for the nodes that do not count votes themselves
}

func newPerSlot(r *Replica) perSlot {
	r.members.fixed = true
	return perSlot{Replica: r}
}

// tagBits is the width of the counter in a tag, the unique ID of a proposed value. The counter starts at a random
// value, so that a restarted process does not reuse earlier tags.
const tagBits = 56

// roundBits is the number of random bits in the initial value of readRound, which numbers read requests. With a random
// start, a late reply to a request from before a restart cannot match a new request and cause a stale read. (In
// ModeMulti the leader's ballot prevents this.)
const roundBits = 60

// randomizeCounters starts tags and read rounds at random values, so that a restarted process does not reuse them.
func (r *perSlot) randomizeCounters() {
	r.tag = r.unique(1 << tagBits)
	r.readRound = r.unique(1 << roundBits)
}

// tagValue gives our value a tag that no other proposal has.
func (r *perSlot) tagValue(accept *wire.Buffer) {
	r.tag++
	wire.TagBatch(accept, uint64(r.self+1)<<tagBits|r.tag&(1<<tagBits-1))
}

// displaced tells the caller that our value lost its slot and was proposed again in another slot.
func (r *perSlot) displaced(from, to wire.Slot) {
	r.out.Moved = append(r.out.Moved, Moved{from, to})
	r.event(Event{Kind: EventDisplaced, Slot: from, To: to})
}

// outcomeUnknown tells the caller that we have stopped tracking our value in slot s. The value may or may not be
// chosen.
func (r *perSlot) outcomeUnknown(s wire.Slot) { r.out.Moved = append(r.out.Moved, Moved{From: s}) }

// markUsed notes that some node has used slot s.
func (r *perSlot) markUsed(s wire.Slot) { r.used = max(r.used, s) }

// announce tells the nodes that do not count votes that slot s was chosen at ballot b.
func (r *perSlot) announce(s wire.Slot, b wire.Ballot) {
	owner := r.index(b.Node())
	if !r.members.learners(owner).has(r.self) {
		return
	}
	r.tellChosen(r.members.learners(owner), b, s, 0)
}

// tellChosen queues an announcement that slot s was chosen. It goes to all voters except the given learners, which
// count the votes themselves.
func (r *perSlot) tellChosen(learners nodeSet, b wire.Ballot, s wire.Slot, tag uint64) {
	to := r.members.voters &^ learners
	if t := &r.announced; !t.add(to, b, s, tag) {
		r.flushChosen()
		*t = ackRun{to, b, s, 1, tag}
	}
}

// flushChosen sends the queued announcement of chosen slots, if there is one.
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

// onChosen handles an announcement that slots were chosen at m.Ballot. This replica knows a slot's value if it voted
// there at that ballot or a higher one. Otherwise it fetches the value once all earlier slots are learned.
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

// reach returns how far above the chosen prefix a new slot may be started. It allows one window per node, because every
// node may propose.
func (r *perSlot) reach() wire.Slot {
	return wire.Slot(min(r.c.Window*len(r.nodes), wire.SlotsAheadMax/2))
}

// readSlot returns the highest slot in which this replica or any replying peer has voted. That slot covers every write
// that completed before the read round began: a quorum voted for the write, and at least one node of that quorum is
// among those that replied (Paxos quorum reads: Charapko, Ailijiang, Demirbas, 2019).
func (r *perSlot) readSlot() wire.Slot {
	s := r.acceptor.lastVoted()
	for i := range r.peers {
		s = max(s, r.peers[i].upTo)
	}
	r.markUsed(s)
	return s
}

// confirms reports whether the nodes that answered form a phase 1 quorum, which intersects every phase 2 quorum.
func (r *perSlot) confirms(answered nodeSet) bool { return r.members.canPromise(answered) }

// source returns the leader if it has slots that we lack, and otherwise any node that is ahead of us.
func (r *perSlot) source() (from wire.NodeID, upTo wire.Slot) {
	if from, upTo = r.learner.fromLeader(); from != 0 && upTo > r.learner.chosen {
		return from, upTo
	}
	return r.peerAhead()
}

// peerAhead returns a live peer that knows chosen slots which this replica lacks, and that peer's chosen prefix. It
// rotates among such peers, because one of them may not be receiving our messages.
func (r *perSlot) peerAhead() (from wire.NodeID, upTo wire.Slot) {
	n := len(r.peers)
	for k := range n {
		i := (int(r.now/uint64(r.c.RetransmitTicks)) + k) % n
		if p := &r.peers[i]; i != r.self && p.prefix > r.learner.chosen && r.now-p.heard < uint64(r.c.ElectionTicks) {
			return r.nodes[i], p.prefix
		}
	}
	return 0, 0
}

// onVoted notes a peer's highest voted slot and confirms the reads that were waiting for this reply.
func (r *perSlot) onVoted(m *wire.Message, from int) {
	if p := &r.peers[from]; m.Round > p.round && m.Round <= r.readRound &&
		m.Slot <= r.learner.chosen+wire.SlotsAheadMax {
		p.round, p.upTo = m.Round, m.Slot
		r.reads.confirm()
	}
}

// countVotes counts the votes in a peer's Accepted message.
func (r *perSlot) countVotes(m *wire.Message, from int) {
	for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
		r.learner.countVote(s, m.Ballot, from)
	}
	r.learner.advance()
}

// Leases, quiescence and leadership transfer require a leader that is the only proposer, so these modes do not support
// them.

func (r *perSlot) heldLease() Lease { return Lease{} }

func (r *perSlot) canQuiesce([]wire.NodeID) bool { return false }

func (r *perSlot) transfer(wire.NodeID) (Outcome, error) {
	return Busy, &TransferError{fmt.Sprintf("mode %v does not support leadership transfer, because any node may propose", r.c.Mode)}
}

// exceedsAhead reports whether peers probably have no space for a value in slot s, judging by this replica's log.
func (r *perSlot) exceedsAhead(s wire.Slot) bool {
	return s > r.learner.chosen+1 && r.log.ahead() > r.c.AheadBytesMax
}
