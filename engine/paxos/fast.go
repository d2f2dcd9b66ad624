package paxos

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// fast is Fast Paxos (Lamport, 2006). The leader, also called coordinator, runs phase 1 once for all slots. Then it
// lets any node's value into any slot above those that it had to finish (Any). Proposers send their values straight to
// the acceptors, and an acceptor votes for the first value that comes. A fast quorum of equal votes chooses it: two
// message delays after the proposal, on any node.
//
//	fast.go       what each message means; the proposer
//	fastvote.go   the acceptor and the learner
//	recovery.go   the coordinator, and what it does about slots that stay open
//
// docs/protocol.md, "Mode fast", says what makes it safe.
type fast struct {
	perSlot

	// Proposer.
	open     opening
	offering wire.Ballot // the fast ballot at which proposals are taken here; 0: none are
	offers   []offer     // own values under way, by slot
	asked    uint64      // tick at which askVoted last asked

	noted wire.Slot    // the chosen prefix that notePrefix has recorded last
	spare []*fastVotes // tallies for reuse
	kept  int64        // bytes of the frames that tallies keep for the coordinator
	stats FastStats
}

// opening is what the coordinator of a fast ballot has announced with Any: slots from here on are open to any node's
// value.
type opening struct {
	ballot wire.Ballot
	from   wire.Slot
}

// offer is our own value that was sent to the acceptors.
type offer struct {
	slot   wire.Slot
	ballot wire.Ballot
	frame  *wire.Buffer // as sent; one reference
	at     uint64       // tick of the last transmission
	tight  bool         // others probably had no room for it, as its slot was not the next one
}

func newFast(r *Replica) *fast {
	r.ballots.pairs = true
	f := &fast{perSlot: newPerSlot(r)}
	f.drawNumbers()
	return f
}

func (r *fast) start() {}

func (r *fast) step(m *wire.Message, from int) {
	switch all := isFast(m.Ballot); {
	// Phase 1 for all slots, at a fast ballot.
	case m.Kind == wire.KindPrepare && all:
		r.onPrepare(m, from)
	case m.Kind == wire.KindPromise && all:
		if r.incarnations.fresh(m, from) {
			r.proposer.onPromise(m, from)
		}
	case m.Kind == wire.KindAny:
		r.onAny(m)

	// Any node's value, at the fast ballot.
	case m.Kind == wire.KindAccept:
		r.onAccept(m, from)
	case m.Kind == wire.KindFastAccepted:
		r.onFastAccepted(m, from)
	case m.Kind == wire.KindFastChosen:
		r.onFastChosen(m)

	// The recovery of a single slot, at the classic ballot.
	case m.Kind == wire.KindPrepare:
		if r.fromCoordinator(m) {
			r.acceptor.onPrepareSlot(m)
		}
	case m.Kind == wire.KindPromise:
		r.onRecoveryPromise(m, from)
	case m.Kind == wire.KindAccepted:
		r.onAccepted(m, from)
	case m.Kind == wire.KindChosen:
		r.onChosen(m)

	// Reads.
	case m.Kind == wire.KindHeartbeat && m.Ballot.Counter() == 0:
		r.acceptor.tellVoted(m.From, m.Ballot, m.Round)
	case m.Kind == wire.KindHeartbeatAck && m.Ballot.Counter() == 0:
		if m.Ballot.Node() == r.c.Self && m.Slot <= r.learner.chosen+wire.SlotsAheadMax {
			r.markUsed(m.Slot)
			r.onVoted(m, from)
		}
	default:
		r.leadershipStep(m, from)
	}
}

// onAny joins the fast round of a coordinator whose phase 1 has ended.
func (r *fast) onAny(m *wire.Message) {
	if !r.acceptor.admits(m, m.Ballot) {
		return
	}
	r.promiseAndFollow(m.From, m.Ballot)
	r.open = opening{m.Ballot, m.Slot}
	r.learner.noteChosen(classicOf(m.Ballot), m.Chosen)
	r.acceptor.tellVoted(m.From, wire.NewBallot(0, m.From), 0) // the coordinator may not know of these slots
}

// openNow is the fast ballot at which this replica may offer values now; 0: none. Its coordinator has to be alive,
// because slots that collide or stay open wait for it.
func (r *fast) openNow() wire.Ballot {
	o := r.open
	follows := r.election.role == Follower && r.election.leader == o.ballot.Node()
	if o.ballot == 0 || o.ballot != r.acceptor.promised || r.passive() || r.disk.stalled || !follows && r.proposer.leading == nil {
		return 0
	}
	return o.ballot
}

// qualify decides whether this replica takes proposals. When a fast ballot ends, what was offered at it may be chosen or
// not, as when a leader loses its place.
func (r *fast) qualify() {
	now := r.openNow()
	if now == r.offering {
		return
	}
	if r.offering != 0 {
		r.offering = 0
		for _, o := range r.offers {
			r.outcomeUnknown(o.slot)
			o.frame.Release()
		}
		r.offers = r.offers[:0]
		r.reads.fail()
		r.event(Event{Kind: EventResting, Reason: "its fast round has ended"})
	}
	if r.offering = now; now != 0 {
		r.used = max(r.open.from-1, r.learner.chosen)
		r.event(Event{Kind: EventProposing, Ballot: now})
	}
}

func (r *fast) output() {
	r.qualify()
	r.flushChosen()
}

// propose offers a value to the acceptors, in a slot that nobody uses yet.
func (r *fast) propose(accept *wire.Buffer) (wire.Slot, Outcome) {
	r.qualify()
	if r.offering == 0 {
		return 0, NotLeader
	}
	if len(r.offers) >= r.c.Window || r.learner.applyLags() {
		return 0, Busy
	}
	s := r.unusedSlot()
	if s-r.learner.chosen > r.reach() || r.learner.full(s) {
		return 0, Busy
	}
	r.tagValue(accept)
	r.offer(s, accept)
	return s, Taken
}

// unusedSlot is the slot after all that anybody is known to have used. So no slot is left out, unless a message is lost
// or late. Two proposers that don't know of each other yet pick the same slot, and collide.
func (r *fast) unusedSlot() wire.Slot {
	s := max(r.used, r.learner.chosen) + 1
	for e := r.log.get(s); e != nil && (e.chosen || e.ballot >= r.offering || e.promised > r.offering); e = r.log.get(s) {
		s++
	}
	return s
}

// offer sends a value for slot s to the acceptors, this replica among them.
func (r *fast) offer(s wire.Slot, accept *wire.Buffer) {
	b := r.offering
	wire.SealAcceptIn(accept, r.c.Cluster, r.c.Group, r.c.Self, b, s, r.learner.chosen, wire.ScopeAny)
	i, _ := r.find(s)
	r.offers = slices.Insert(r.offers, i, offer{slot: s, ballot: b, frame: accept, at: r.now}) // it keeps the reference
	r.markUsed(s)
	e := r.log.ensure(s)
	r.voteFast(e, s, b, accept, r.learner.chosen)
	r.offers[i].tight = s > r.learner.chosen+1 && r.log.ahead() > r.c.AheadBytesMax
	r.sendFrameTo(accept, 0, r.members.configOf(s).nodes)
	r.acceptor.acknowledge(r.self, b, s, e.tag())
}

// learned ends the count of votes in slot s. The coordinator tells those who count no votes what it has recovered.
func (r *fast) learned(s wire.Slot, e *entry, by wire.Ballot) {
	r.dropVotes(e)
	r.dropRecoveries(s, s)
	r.endOffer(s, e)
	if by != 0 && r.proposer.leading != nil && by == classicOf(r.election.ballot) {
		r.announce(s, by)
	}
}

// endOffer ends our offer in slot s, which is chosen. If another value has won, ours goes to another slot.
func (r *fast) endOffer(s wire.Slot, e *entry) {
	i, ok := r.find(s)
	if !ok {
		return
	}
	o := r.offers[i]
	r.offers = slices.Delete(r.offers, i, i+1)
	if e.own = bytes.Equal(e.value().Bytes(), batchOf(o.frame)); e.own {
		r.stats.Won++
		o.frame.Release()
		return
	}
	r.displace(o)
}

// displace offers a value again that has lost its slot for good. It must not happen before the slot is learned: until
// then a later coordinator may find a vote for the value there, and have it chosen.
func (r *fast) displace(o offer) {
	defer o.frame.Release()
	if r.openNow() == 0 || r.openNow() != r.offering {
		r.outcomeUnknown(o.slot)
		return
	}
	r.stats.Displaced++
	to := r.unusedSlot()
	r.displaced(o.slot, to)
	r.offer(to, copyAccept(batchOf(o.frame)))
}

// tick repeats our offers. Like every leader, the coordinator sends heartbeats; it also recovers slots that stay open.
func (r *fast) tick() {
	r.notePrefix(noteAlone)
	l := r.proposer.leading
	if l == nil {
		r.resendOffers()
		r.proposer.campaign()
		return
	}
	if !r.members.canPromise(l.alive()) {
		r.proposer.stepDown("no quorum answers")
		return
	}
	if !l.tick() {
		return
	}
	if r.election.beat == r.now { // with each heartbeat
		r.sendAny()
	}
	r.learner.fetchTick()
	r.recoverOpen()
	r.resendOffers()
}

// resendOffers repeats offers and questions that have had no answer.
func (r *fast) resendOffers() {
	for i := range r.offers {
		o := &r.offers[i]
		e := r.log.get(o.slot)
		if next := o.tight && o.slot == r.learner.chosen+1; !next && r.now-o.at < uint64(r.c.RetransmitTicks) || e.ballot > o.ballot {
			continue
		}
		// Every node has room for the next slot's value, so it is sent at once. After a timeout, the slot would have been recovered
		// without it, and the same would happen in the next slot.
		o.at, o.tight = r.now, o.tight && o.slot > r.learner.chosen+1
		r.resendFrame(o.frame, r.members.configOf(o.slot).nodes&^e.votersAt(o.ballot))
	}
	if len(r.reads.queue) > 0 && r.now-r.asked >= uint64(r.c.HeartbeatTicks) {
		r.askVoted()
	}
}

// read asks a quorum how far it has voted.
func (r *fast) read(token uint64) Outcome {
	r.qualify()
	if r.offering == 0 && r.proposer.leading == nil {
		return NotLeader
	}
	if !r.reads.roundOpen {
		r.reads.roundOpen = true
		r.question++
		r.askVoted()
	}
	q := pendingRead{token: token, round: r.question}
	if plant.Is(plant.FastReadByAcks) {
		q.slot = r.learner.chosen
	}
	r.reads.await(q)
	return Taken
}

// askVoted asks everybody how far it has voted, for the reads that wait. Heartbeats can't confirm these: they show that
// the leader still leads, but values are chosen without its knowing.
func (r *fast) askVoted() {
	r.asked = r.now
	r.members.broadcast(&wire.Message{
		Kind: wire.KindHeartbeat, Ballot: wire.NewBallot(0, r.c.Self), Round: r.question,
		Chain: r.audit.sums.last, Incarnations: r.incarnations.stamp,
	}, 0)
}

// fromCoordinator reports whether a Prepare for one slot comes from the coordinator that this replica has promised, or
// from a later one.
func (r *fast) fromCoordinator(m *wire.Message) bool {
	base := fastOf(m.Ballot)
	if !r.acceptor.admits(m, base) {
		return false
	}
	r.promiseAndFollow(m.From, base)
	r.markUsed(m.Slot)
	return true
}

// skipTo drops our offers in slots that a snapshot holds. Whether their values are in it is unknown.
func (r *fast) skipTo(s wire.Slot) {
	for k := r.learner.chosen + 1; k <= min(s, r.log.last()); k++ {
		e := r.log.get(k)
		r.dropVotes(e)
		if e.own {
			r.outcomeUnknown(k)
		}
	}
	for len(r.offers) > 0 && r.offers[0].slot <= s {
		r.outcomeUnknown(r.offers[0].slot)
		r.offers[0].frame.Release()
		r.offers = slices.Delete(r.offers, 0, 1)
	}
	r.dropRecoveries(0, s)
	r.markUsed(s)
	if r.election.role == Preparing {
		r.proposer.stepDown("a snapshot overtook its prepare")
	}
}

func (r *fast) suspend() {} // its offers end with the fast ballot

func (r *fast) listen(m *wire.Message) {
	switch {
	case m.Kind == wire.KindChosen:
		r.onChosen(m)
	case m.Kind == wire.KindFastChosen:
		r.onFastChosen(m)
	case m.Kind == wire.KindHeartbeat && m.Ballot.Counter() != 0:
		r.hearLeader(m)
	}
}

// rejoin promises more than the fast ballot of now: this replica may have voted at it, and must not vote again.
func (r *fast) rejoin(promised wire.Ballot) wire.Ballot {
	if b := r.ballots.next(); b != 0 {
		promised = b
	}
	r.ballots.use(promised)
	return promised
}

// sensible checks that ballots keep to the rule of pairs, and that the scope fits the ballot.
func (r *fast) sensible(m *wire.Message) bool {
	for _, b := range [...]wire.Ballot{m.Ballot, m.Promised} {
		asks := b.Counter() == 0 && (m.Kind == wire.KindHeartbeat || m.Kind == wire.KindHeartbeatAck)
		if b != 0 && !asks && (!pairOwner(b) || b.Counter() == 0) {
			return false
		}
	}
	switch m.Kind {
	case wire.KindAccept:
		return isFast(m.Ballot) == (m.Scope == wire.ScopeAny) && m.Scope != wire.ScopeRange && (m.Scope != wire.ScopeAny || m.Value.Tag() != 0)
	case wire.KindPrepare:
		return isFast(m.Ballot) == (m.Scope == wire.ScopeRange)
	case wire.KindAny, wire.KindFastAccepted, wire.KindFastChosen, wire.KindHeartbeat, wire.KindProbe:
		return isFast(m.Ballot)
	case wire.KindAccepted, wire.KindChosen:
		return !isFast(m.Ballot)
	}
	return true
}

func (r *fast) status(st *Status) {
	st.InFlight, st.Last, st.Fast, st.Taking = len(r.offers), r.acceptor.lastVoted(), r.stats, r.offering != 0
}

// close releases the frames that fast rounds hold.
func (r *fast) close() {
	for _, o := range r.offers {
		o.frame.Release()
	}
	r.offers = nil
	for s := r.learner.chosen + 1; s <= r.log.last(); s++ {
		r.dropVotes(r.log.get(s))
	}
}

// find returns the place of slot s in offers, and whether it is there.
func (r *fast) find(s wire.Slot) (int, bool) {
	return slices.BinarySearchFunc(r.offers, s, func(o offer, s wire.Slot) int { return cmp.Compare(o.slot, s) })
}
