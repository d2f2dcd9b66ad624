package paxos

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// fast implements Fast Paxos (Lamport, 2006). The leader, also called the coordinator, runs phase 1 once for all slots
// and finishes the slots in which it finds votes. It then sends Any, which opens all later slots to values from any
// node. Proposers send their values directly to the acceptors, and each acceptor votes for the first value that
// arrives. A value is chosen when a fast quorum has voted for it, which takes two message delays from any node.
//
//	fast.go         message dispatch and the proposer
//	fastvote.go     the acceptor and the learner
//	coordinator.go  the coordinator and its recovery of slots that stay open
//
// The section on mode fast in docs/internals/protocol.md explains why this is safe.
type fast struct {
	perSlot

	// Proposer state.
	open     opening
	offering wire.Ballot // fast ballot at which this replica accepts proposals, or 0 if it accepts none
	offers   []offer     // our values in flight, sorted by slot
	asked    uint64      // tick at which we last asked the peers for their highest voted slot

	spare []*fastVotes // free list of tallies
	kept  int64        // total bytes of the frames in fastVotes.kept
	stats FastStats
}

// opening holds the coordinator's permission for any node to propose: it applies at this fast ballot, in all slots >=
// from. The coordinator sends it in a KindAny message.
type opening struct {
	ballot wire.Ballot
	from   wire.Slot
}

// offer is one of our own values that has been sent to the acceptors at a fast ballot.
type offer struct {
	slot   wire.Slot
	ballot wire.Ballot
	frame  *wire.Buffer // the Accept frame as sent; holds one reference
	at     uint64       // tick of the last transmission
	tight  bool         // peers probably refused the value because their logs were full; resend it early
}

func newFast(r *Replica) *fast {
	r.ballots.pairs = true
	f := &fast{perSlot: newPerSlot(r)}
	f.randomizeCounters()
	return f
}

func (r *fast) start() {}

func (r *fast) step(m *wire.Message, from int) {
	switch all := isFast(m.Ballot); {
	// Phase 1 for all slots, at a fast ballot.
	case m.Kind == wire.KindPrepare && all:
		r.onPrepare(m, from)
	case m.Kind == wire.KindPromise && all:
		if r.incarnations.isCurrent(m, from) {
			r.proposer.onPromise(m, from)
		}
	case m.Kind == wire.KindAny:
		r.onAny(m)

	// Phase 2 at the fast ballot, with a value from any node.
	case m.Kind == wire.KindAccept:
		r.onAccept(m, from)
	case m.Kind == wire.KindFastAccepted:
		r.onFastAccepted(m, from)
	case m.Kind == wire.KindFastChosen:
		r.onFastChosen(m)

	// Recovery of a single slot, at the classic ballot.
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

// onAny handles the coordinator's announcement that any node may now propose at fast ballot m.Ballot, starting at slot
// m.Slot.
func (r *fast) onAny(m *wire.Message) {
	if !r.acceptor.admits(m, m.Ballot) {
		return
	}
	r.promiseAndFollow(m.From, m.Ballot)
	r.open = opening{m.Ballot, m.Slot}
	r.learner.noteChosen(classicOf(m.Ballot), m.Chosen)
	r.acceptor.tellVoted(m.From, wire.NewBallot(0, m.From), 0) // the coordinator may not know about our highest votes
}

// openNow returns the fast ballot at which this replica may currently offer values, or 0 if there is none. The ballot's
// coordinator must be alive, because only it can finish slots that collide or stay open.
func (r *fast) openNow() wire.Ballot {
	o := r.open
	follows := r.election.role == Follower && r.election.leader == o.ballot.Node()
	if o.ballot == 0 || o.ballot != r.acceptor.promised || r.passive() || r.disk.stalled ||
		(!follows || r.apply.yielded) && r.proposer.leading == nil {
		return 0
	}
	return o.ballot
}

// qualify decides whether this replica accepts proposals. When a fast ballot ends, the outcome of the values offered at
// that ballot is unknown, just as when a leader loses leadership.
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

// propose offers a value to the acceptors in a slot that is not known to be in use.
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

// unusedSlot returns the slot after the highest one that any node is known to have used. No slot is skipped unless a
// message is lost or delayed. Two proposers that have not yet seen each other's offers pick the same slot and collide.
func (r *fast) unusedSlot() wire.Slot {
	s := max(r.used, r.learner.chosen) + 1
	for e := r.log.get(s); e != nil &&
		(e.chosen || e.ballot >= r.offering || e.promised > r.offering); e = r.log.get(s) {
		s++
	}
	return s
}

// offer sends a value for slot s to all acceptors, including this replica.
func (r *fast) offer(s wire.Slot, accept *wire.Buffer) {
	b := r.offering
	wire.SealAcceptIn(accept, r.c.Cluster, r.c.Group, r.c.Self, b, s, r.learner.chosen, wire.ScopeAny)
	i, _ := r.find(s)
	// The offer takes over the caller's reference to accept.
	r.offers = slices.Insert(r.offers, i, offer{slot: s, ballot: b, frame: accept, at: r.now})
	r.markUsed(s)
	e := r.log.ensure(s)
	r.voteFast(e, s, b, accept, r.learner.chosen)
	r.offers[i].tight = r.exceedsAhead(s)
	r.sendValue(e, accept, r.members.configOf(s).nodes)
	r.acceptor.acknowledge(r.self, b, s, e.tag())
}

// learned is called when slot s is chosen, and discards our per-slot state for it. If this replica is the coordinator
// and decided the slot in a classic round, it also announces the result.
func (r *fast) learned(s wire.Slot, e *entry, by wire.Ballot) {
	r.dropVotes(e)
	r.dropRecoveries(s, s)
	r.endOffer(s, e)
	if by != 0 && r.proposer.leading != nil && by == classicOf(r.election.ballot) {
		r.announce(s, by)
	}
}

// endOffer stops tracking the value that we proposed in slot s, which is now chosen. If a different value won the slot,
// ours is proposed again in another slot.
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

// displace proposes o's value again in a new slot. The caller must already know that another value was chosen in
// o.slot. Until then, a later coordinator could still get our value chosen there, and it would be chosen twice.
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

// tick resends our unanswered proposals. On the coordinator it also sends heartbeats and runs classic Paxos rounds for
// slots that stay undecided.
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
	if r.election.beat == r.now { // a heartbeat was just sent
		r.sendAny()
	}
	r.learner.fetchTick()
	r.recoverOpen()
	r.resendOffers()
}

// resendOffers resends unanswered offers and read requests.
func (r *fast) resendOffers() {
	for i := range r.offers {
		o := &r.offers[i]
		e := r.log.get(o.slot)
		to := r.members.configOf(o.slot).nodes &^ e.votersAt(o.ballot)
		early := o.tight && o.slot == r.learner.chosen+1 && !r.onItsWayToAll(e, to)
		if e.ballot > o.ballot || !early && !r.resendDue(e, o.at, to) {
			continue
		}
		// o.tight means that the peers probably refused the value because their logs were full. That limit does not
		// apply to the first undecided slot, so resend as soon as o.slot is that slot. If we waited, the coordinator
		// would decide the slot without the value, and the value could lose every later slot in the same way.
		o.at, o.tight = r.now, o.tight && o.slot > r.learner.chosen+1
		r.resendFrame(e, o.frame, to)
	}
	if len(r.reads.queue) > 0 && r.now-r.asked >= uint64(r.c.HeartbeatTicks) {
		r.askVoted()
	}
}

// read starts a linearizable read. It asks the peers for the highest slot in which each has voted, and queues the read
// until a quorum replies.
func (r *fast) read(token uint64) Outcome {
	r.qualify()
	if r.offering == 0 && r.proposer.leading == nil {
		return NotLeader
	}
	if !r.reads.roundOpen {
		r.reads.roundOpen = true
		r.readRound++
		r.askVoted()
	}
	q := pendingRead{token: token, round: r.readRound}
	if plant.Is(plant.FastReadByAcks) {
		q.slot = r.learner.chosen
	}
	r.reads.await(q)
	return Taken
}

// askVoted asks all members for their highest voted slot on behalf of the pending reads. Leader heartbeats cannot
// confirm reads in this mode. They show that the leader still leads, but values can be chosen without its knowledge.
func (r *fast) askVoted() {
	r.asked = r.now
	r.members.broadcast(&wire.Message{
		Kind: wire.KindHeartbeat, Ballot: wire.NewBallot(0, r.c.Self), Round: r.readRound,
		Chain: r.audit.checksums.last, Incarnations: r.incarnations.stamp,
	}, 0)
}

// fromCoordinator reports whether the single-slot Prepare m comes from a coordinator whose fast ballot is at least our
// promise. If so, this replica follows that coordinator.
func (r *fast) fromCoordinator(m *wire.Message) bool {
	base := fastOf(m.Ballot)
	if !r.acceptor.admits(m, base) {
		return false
	}
	r.promiseAndFollow(m.From, base)
	r.markUsed(m.Slot)
	return true
}

// skipTo drops our offers in the slots up to s, which a snapshot replaces. It is unknown whether their values are in
// the snapshot.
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
}

func (r *fast) suspend() {} // nothing to do: fast.qualify drops our proposals once we stop voting

func (r *fast) listen(m *wire.Message) {
	r.recovery.witnessVotes(m)
	switch {
	case m.Kind == wire.KindChosen:
		r.onChosen(m)
	case m.Kind == wire.KindFastChosen:
		r.onFastChosen(m)
	case m.Kind == wire.KindHeartbeat && m.Ballot.Counter() != 0:
		r.hearLeader(m)
	}
}

// rejoin returns a ballot above the current fast ballot. This replica may have voted at that ballot before it lost its
// votes, and must not vote at it again.
func (r *fast) rejoin(promised wire.Ballot) wire.Ballot {
	if b := r.ballots.next(); b != 0 {
		promised = b
	}
	r.ballots.use(promised)
	return promised
}

// valid reports whether m is well formed for ModeFast. Each ballot's counter must belong to the ballot's node (see
// pairOwner), and m's kind and scope must suit the type of its ballot, fast or classic.
func (r *fast) valid(m *wire.Message) bool {
	if m.Kind == wire.KindHealReply {
		return true // it reports the sender's promise, which after a restore is not a ballot that any node owns
	}
	for _, b := range [...]wire.Ballot{m.Ballot, m.Promised} {
		asks := b.Counter() == 0 && (m.Kind == wire.KindHeartbeat || m.Kind == wire.KindHeartbeatAck)
		if b != 0 && !asks && (!pairOwner(b) || b.Counter() == 0) {
			return false
		}
	}
	switch m.Kind {
	case wire.KindAccept:
		return isFast(m.Ballot) == (m.Scope == wire.ScopeAny) && m.Scope != wire.ScopeRange &&
			(m.Scope != wire.ScopeAny || m.Value.Tag() != 0)
	case wire.KindPrepare:
		return isFast(m.Ballot) == (m.Scope == wire.ScopeRange)
	case wire.KindAny, wire.KindFastAccepted, wire.KindFastChosen, wire.KindHeartbeat, wire.KindProbe:
		return isFast(m.Ballot)
	case wire.KindAccepted, wire.KindChosen:
		return !isFast(m.Ballot)
	}
	return true
}

func (r *fast) status(st Status) Status {
	st.InFlight, st.Last, st.Fast, st.Taking = len(r.offers), r.acceptor.lastVoted(), r.stats, r.offering != 0
	return st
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

// find returns the index in offers where slot s is or belongs, and whether it is present.
func (r *fast) find(s wire.Slot) (int, bool) {
	return slices.BinarySearchFunc(r.offers, s, func(o offer, s wire.Slot) int { return cmp.Compare(o.slot, s) })
}
