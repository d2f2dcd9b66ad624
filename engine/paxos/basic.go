package paxos

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// basic implements ModeBasic, in which each slot is an independent Paxos instance. Any node may propose, and it runs
// both phases with a ballot that applies only to that slot (Paxos Made Simple, section 2, without the leader
// optimization of section 3).
//
// A value that loses its slot is proposed again in a later slot. If a proposer leaves a slot open, another node
// finishes it (beacon.go).
type basic struct {
	perSlot

	runs []*run    // instances in progress, sorted by slot
	ours int       // number of entries in runs that propose a value submitted through Propose
	next wire.Slot // lowest slot in which we may propose a value of our own

	// These fields detect a slot that its proposer has abandoned. open is the first undecided slot, and since is the
	// tick at which open last changed. If the slot is still undecided at since+timeout, this replica runs Paxos for it.
	open    wire.Slot
	since   uint64
	timeout uint64

	above uint32 // highest ballot counter in any Reject; our new ballots exceed it in every slot
	pace  uint64 // estimated ticks per round, used as the unit of back-off

	stats BasicStats
}

// run is the local proposer's state for the Paxos instance of one slot.
//
// Invariant: unless the phase is waiting, ballot is this replica's promise for the slot.
type run struct {
	slot   wire.Slot
	phase  phase
	ballot wire.Ballot
	grants tally        // promises received at ballot
	found  wire.Vote    // highest-ballot vote in the promises received and in our own log
	from   *wire.Buffer // the frame that holds found.Value (one reference), or nil if there is no vote
	value  *wire.Buffer // our proposed value (one reference); nil if the goal is only to get the slot decided
	sent   wire.Ballot  // ballot at which we last sent our value in this slot, or 0 if we never did
	above  uint32       // highest ballot counter seen in the slot; our next ballot exceeds it
	lost   int          // number of ballots abandoned
	at     uint64       // tick of the last transmission or, while waiting, of the next attempt
	start  uint64       // tick at which the round began
	hole   bool         // whether we took over a slot that another node left undecided
	began  uint64       // if hole is set, tick of the slot's last activity before we took it over
	lsn    wire.LSN     // LSN of our own promise
	tight  bool         // peers probably refused the value because their logs were full; see tick
}

type phase uint8

const (
	waiting   phase = iota // backing off
	preparing              // phase 1
	accepting              // phase 2
)

// start begins accepting proposals. It is called once the replica is set up.
func (r *basic) start() {
	r.randomizeCounters()
	r.qualify()
}

func (r *basic) step(m *wire.Message, from int) {
	switch m.Kind {
	case wire.KindPrepare:
		if r.acceptor.onPrepareSlot(m) {
			r.overtaken(m.Slot, m.Ballot)
		}
	case wire.KindPromise:
		r.onSlotPromise(m, from)
	case wire.KindAccept:
		r.onAccept(m, from)
	case wire.KindAccepted:
		r.onAccepted(m, from)
	case wire.KindReject:
		r.onSlotReject(m)
	case wire.KindChosen:
		r.onChosen(m)
	case wire.KindHeartbeat:
		r.onBeacon(m, from)
	case wire.KindHeartbeatAck:
		r.onVoted(m, from)
	default:
		r.count.ignored++
	}
}

// propose starts an instance for a value in a slot that is not known to be in use.
func (r *basic) propose(accept *wire.Buffer) (wire.Slot, Outcome) {
	if r.election.role != Proposer {
		return 0, NotLeader
	}
	if r.ours >= r.c.Window || r.learner.applyLags() {
		return 0, Busy
	}
	s := r.freeSlot()
	if s-r.learner.chosen > r.reach() || r.learner.full(s) {
		return 0, Busy // an earlier slot is still undecided, or this replica is far behind
	}
	r.tagValue(accept)
	r.startRun(s, accept)
	return s, Taken
}

// freeSlot returns the lowest slot that no node is known to have used. Another node may pick the same slot, in which
// case the losing value is proposed again in a later slot.
func (r *basic) freeSlot() wire.Slot {
	s := max(r.next, r.learner.chosen+1, min(r.chosenElsewhere(), r.learner.chosen+r.reach())+1)
	for e := r.log.get(s); e != nil && (e.frame != nil || e.promised != 0 || e.votes.ballot != 0); e = r.log.get(s) {
		s++
	}
	return s
}

// chosenElsewhere returns the highest chosen prefix that another node has reported.
func (r *basic) chosenElsewhere() (s wire.Slot) {
	for i := range r.peers {
		s = max(s, r.peers[i].prefix)
	}
	return s
}

// startRun starts the instance for slot s. value is nil if the run only finishes a slot that another node left open.
func (r *basic) startRun(s wire.Slot, value *wire.Buffer) {
	u := &run{slot: s, value: value}
	_, i := r.find(s)
	r.runs = slices.Insert(r.runs, i, u)
	if value != nil {
		r.ours++
		r.next = max(r.next, s+1)
	}
	r.markUsed(s)
	r.startRound(u)
}

// startRound begins phase 1 at a ballot above all ballots seen in the slot. The Prepare waits until our own promise is
// durable, so no ballot is used twice in a slot, even after a crash.
func (r *basic) startRound(u *run) {
	e := r.log.ensure(u.slot)
	counter := max(u.above, r.above, r.acceptor.promisedIn(e).Counter(), u.ballot.Counter()) + 1
	u.ballot = wire.NewBallot(counter, r.c.Self)
	r.ballots.use(u.ballot)
	u.phase, u.at, u.start = preparing, r.now, r.now
	u.grants.reset(u.ballot)
	u.forget()
	if e.frame != nil {
		u.see(e.vote(u.slot), e.frame)
	}
	u.lsn = r.acceptor.promiseOwn(u.slot, e, u.ballot)
	r.stats.Rounds++
	r.askSlot(u)
}

// askSlot sends Prepare to the nodes that have not promised.
func (r *basic) askSlot(u *run) {
	u.at = r.now
	r.sendTo(r.members.voters&^u.grants.nodes, &wire.Message{
		Kind: wire.KindPrepare, Scope: wire.ScopeSlot, Ballot: u.ballot, Slot: u.slot,
		Incarnations: r.incarnations.stamp,
	}, u.lsn)
}

// onSlotPromise counts a peer's promise for one slot.
func (r *basic) onSlotPromise(m *wire.Message, from int) {
	u, _ := r.find(m.Slot)
	if !r.incarnations.isCurrent(m, from) || u == nil || u.phase != preparing || u.ballot != m.Ballot ||
		m.First > m.Slot || m.Last < m.Slot {
		return
	}
	if m.Trimmed >= u.slot {
		// The peer has trimmed the slot, so its promise does not count. Ask for its snapshot, but keep the ballot going:
		// the peer may be unable to send the snapshot, and a quorum of the others can still decide the slot.
		r.learner.ask(m.From, max(m.Trimmed, r.learner.chosen+1))
		return
	}
	for v := range m.IterVotes().All() {
		if v.Slot == u.slot {
			u.see(v, m.Frame)
		}
	}
	r.countPromise(u, from)
}

// recorded counts our own promise or vote, which is now durable.
func (r *basic) recorded(o ownRecord) {
	if !o.promise {
		r.learner.countVote(o.slot, o.ballot, r.self)
	} else if u, _ := r.find(o.slot); u != nil && u.phase == preparing && u.ballot == o.ballot {
		r.countPromise(u, r.self)
	}
}

// countPromise counts node i's promise and starts phase 2 once a quorum has promised.
func (r *basic) countPromise(u *run, i int) {
	if u.grants.add(u.ballot, i) >= r.members.configOf(u.slot).prepare {
		r.startAccept(u)
	}
}

// startAccept begins phase 2. It proposes the highest-ballot vote found in phase 1 (P2c). If no vote was found, it
// proposes our own value, or a no-op if we have no value.
//
// If a vote was found, our own value needs another slot. A value that was never sent in this slot moves immediately. A
// value that was sent may still be chosen here, so it moves only after this slot is decided.
func (r *basic) startAccept(u *run) {
	var f *wire.Buffer
	switch {
	case u.from != nil:
		f = copyAccept(u.found.Value.Bytes())
		u.forget()
		if u.value != nil && u.sent == 0 {
			r.displace(u)
		}
	case u.value == nil:
		f = wire.NewNoopAccept()
	default:
		if u.sent != 0 { // copy, because the network and the log share the old buffer
			again := copyAccept(batchOf(u.value))
			u.value.Release()
			u.value = again
		}
		f, u.sent = u.value, u.ballot
	}
	e := r.log.ensure(u.slot)
	wire.SealAcceptIn(f, r.c.Cluster, r.c.Group, r.c.Self, u.ballot, u.slot, r.learner.chosen, wire.ScopeSlot)
	if f == u.value {
		f.Retain()
	}
	r.acceptor.cast(e, u.slot, u.ballot, wire.ScopeSlot, r.learner.chosen, f)
	u.phase, u.at = accepting, r.now
	u.tight = r.exceedsAhead(u.slot)
	e.resends = 0
	r.sendValue(e, f, r.members.configOf(u.slot).nodes)
	r.acceptor.acknowledge(r.self, u.ballot, u.slot, 0)
}

// onAccept handles phase 2: it votes unless a higher ballot was promised (P1a).
//
// An Accept for a trimmed slot gets no reply. The slot's promises and votes are gone, so a stale Accept for a value
// that lost cannot be told from an Accept for the value that won. (ModeMulti has no such problem, because the promise
// for all slots rejects stale Accepts.) The proposer is behind and will discover that by itself.
func (r *basic) onAccept(m *wire.Message, from int) {
	if m.Slot <= r.learner.trimmed {
		if plant.Is(plant.TrimmedSlotAcked) {
			r.acceptor.acknowledge(from, m.Ballot, m.Slot, 0)
		}
		return
	}
	e := r.log.ensure(m.Slot)
	if e.chosen {
		r.learner.sendChosen(m.From, m.Slot, e)
		return
	}
	if higher := e.accept(m.Ballot, r.acceptor.promised); higher != 0 {
		r.acceptor.reject(m, m.Ballot, higher)
		return
	}
	voted := r.acceptor.vote(m)
	if voted || plant.Is(plant.PromiseWithoutVote) {
		r.acceptor.raiseSlot(e, m.Ballot) // the vote's disk record also serves as the record of this promise
	}
	if voted {
		r.acceptor.acknowledge(from, m.Ballot, m.Slot, 0)
	}
	if plant.Is(plant.SlotBallotsAnnounce) {
		r.learner.noteChosen(m.Ballot, m.Chosen)
	}
	r.learner.checkQuorum(m.Slot, e, e.votes.nodes.size())
	r.overtaken(m.Slot, m.Ballot)
	r.learner.advance()
}

func (r *basic) onAccepted(m *wire.Message, from int) {
	if r.incarnations.isCurrent(m, from) {
		r.peers[from].noteVotes(m)
		r.countVotes(m, from)
	}
}

// learned is called when slot s is chosen. It stops our Paxos instance for the slot. If this replica counted the votes
// itself (by != 0), it also announces the result.
func (r *basic) learned(s wire.Slot, e *entry, by wire.Ballot) {
	r.endRun(s, e)
	if by != 0 {
		r.announce(s, by)
	}
}

func (r *basic) endRun(s wire.Slot, e *entry) {
	u, i := r.find(s)
	if u == nil {
		return
	}
	if u.phase == accepting {
		r.pace = (3*r.pace + r.roundTicks(u)) / 4
	}
	if u.hole {
		r.stats.Holes++
		r.stats.HoleTicks += r.now - u.began
	}
	if u.value != nil {
		if e.own = u.sent != 0 && bytes.Equal(e.value().Bytes(), batchOf(u.value)); e.own {
			r.stats.Won++ // our value was chosen, possibly after another node proposed it again
		} else {
			r.displace(u) // adds its entry to r.runs after index i, so i stays valid
		}
	}
	r.remove(u, i)
}

// displace moves u's value to another slot and proposes it there. u keeps running without a value until its own slot is
// decided.
//
// If this replica no longer accepts proposals, displace instead drops the value and reports its outcome as unknown. A
// retry would only open a slot that other nodes would then have to decide.
func (r *basic) displace(u *run) {
	f := u.value
	if r.election.role != Proposer {
		r.outcomeUnknown(u.slot)
		f.Release()
		u.value = nil
		r.ours--
		return
	}
	if u.sent != 0 {
		f = copyAccept(batchOf(f))
		u.value.Release()
	}
	u.value = nil
	r.ours--
	r.stats.Displaced++
	to := r.freeSlot()
	r.displaced(u.slot, to)
	r.startRun(to, f)
}

// onSlotReject ends a round that an acceptor rejected because of a higher ballot.
func (r *basic) onSlotReject(m *wire.Message) {
	if u, _ := r.find(m.Slot); u != nil && u.ballot == m.Ballot && m.Promised > m.Ballot {
		r.above = max(r.above, m.Promised.Counter())
		r.giveUp(u, m.Promised)
	}
}

// overtaken abandons our own round in slot s if the round's ballot is below b. It is called after this replica has
// promised or voted at ballot b in that slot.
func (r *basic) overtaken(s wire.Slot, b wire.Ballot) {
	if b.Node() == r.c.Self {
		return
	}
	r.markUsed(s)
	u, i := r.find(s)
	if u == nil || b <= u.ballot {
		return
	}
	if e := r.log.get(s); e.frame != nil && e.ballot == b && u.sent == 0 && !u.hole {
		// The other value is likely to win, and ours was never sent, so leave the slot to the other proposer. A run
		// that fills a hole stays, because it would soon start again without its back-off.
		if u.value != nil {
			r.displace(u)
		}
		r.remove(u, i)
		return
	}
	r.giveUp(u, b)
}

// giveUp ends a round that lost to ballot b and backs off before the next round.
func (r *basic) giveUp(u *run, b wire.Ballot) {
	u.above = max(u.above, b.Counter())
	if u.phase == waiting {
		return
	}
	u.lost++
	r.pace = max(r.pace, r.roundTicks(u)) // a complete round takes at least this long
	r.stats.Duels++
	r.event(Event{Kind: EventDuel, Ballot: b, Slot: u.slot})
	u.forget()
	u.phase = waiting
	if r.c.Backoff == BackoffNone {
		r.startRound(u)
		return
	}
	u.at = r.now + 1 + r.rng.below(r.backoffMax(u))
}

// backoffMax returns the longest back-off of u, in ticks.
func (r *basic) backoffMax(u *run) uint64 {
	doublings := backoffDoublings
	if r.distinguished() {
		doublings = distinguishedDoublings
	}
	return max(r.pace, 1) << min(u.lost, doublings)
}

// roundTicks returns how many ticks u's round has taken, capped so that retransmissions do not inflate it.
func (r *basic) roundTicks(u *run) uint64 { return min(r.now-u.start, r.roundTicksMax()) }

func (r *basic) roundTicksMax() uint64 {
	return 2*(uint64(r.c.RetransmitTicks)+r.farthest(r.members.voters)) + r.proposer.slowTicks()
}

// backoffDoublings is how many times the back-off may double, starting from the duration of one Paxos round. A proposer
// wins only if all others stay quiet for a full round, so the back-off must be able to grow to several rounds per
// proposer. With a lower limit, five competing proposers get nothing chosen.
const backoffDoublings = 6

// distinguishedDoublings is the limit for the distinguished proposer. Every later slot waits for it, so the others give way.
const distinguishedDoublings = backoffDoublings / 2

func (r *basic) distinguished() bool {
	return r.c.Backoff == BackoffDistinguished && r.election.role == Proposer
}

// skipTo stops our Paxos instances for the slots up to s, because a snapshot is replacing those slots. We cannot tell
// whether the values that we proposed in them were chosen, so their outcome is reported as unknown.
func (r *basic) skipTo(s wire.Slot) {
	for k := r.learner.chosen + 1; k <= min(s, r.log.last()); k++ {
		if e := r.log.get(k); e.own {
			r.outcomeUnknown(k)
		}
	}
	for len(r.runs) > 0 && r.runs[0].slot <= s {
		u := r.runs[0]
		switch {
		case u.value != nil && u.sent == 0:
			r.next = max(r.next, s+1)
			r.displace(u)
		case u.value != nil:
			r.outcomeUnknown(u.slot)
		}
		r.remove(u, 0)
	}
}

// suspend stops all of our Paxos instances, because this replica is about to stop voting, possibly for a long time.
func (r *basic) suspend() {
	for _, u := range r.runs {
		if u.value != nil {
			r.outcomeUnknown(u.slot)
		}
		u.release()
	}
	r.runs, r.ours, r.announced = nil, 0, ackRun{}
	if r.election.role == Proposer {
		r.retire("it does not vote")
	}
}

func (r *basic) listen(m *wire.Message) {
	r.recovery.witnessVotes(m)
	if m.Kind == wire.KindChosen {
		r.onChosen(m)
	}
}

// rejoin returns the ballot that this replica promises for all slots after it has recovered lost votes. The ballot is
// one of our own, above the one that the peers reported.
func (r *basic) rejoin(promised wire.Ballot) wire.Ballot {
	promised = max(promised, r.ballots.next())
	r.ballots.use(promised)
	return promised
}

func (r *basic) uncount(i int) {
	for _, u := range r.runs {
		u.grants.nodes = u.grants.nodes.without(i)
	}
}

func (r *basic) valid(m *wire.Message) bool {
	return m.Kind != wire.KindPrepare && m.Kind != wire.KindAccept || m.Scope == wire.ScopeSlot
}

func (r *basic) status(st Status) Status {
	st.InFlight, st.Last, st.Basic = r.ours, r.lastUsed(), r.stats
	return st
}

func (r *basic) lead([]foundVote) {}

func (r *basic) output() { r.flushChosen() }

func (r *basic) close() {
	for _, run := range r.runs {
		run.release()
	}
	r.runs = nil
}

// find returns the run for slot s, or nil, and the index in runs where it is or belongs.
func (r *basic) find(s wire.Slot) (*run, int) {
	i, ok := slices.BinarySearchFunc(r.runs, s, func(u *run, s wire.Slot) int { return cmp.Compare(u.slot, s) })
	if !ok {
		return nil, i
	}
	return r.runs[i], i
}

func (r *basic) remove(u *run, i int) {
	r.runs = slices.Delete(r.runs, i, i+1)
	if u.value != nil {
		r.ours--
	}
	u.release()
}

// see keeps v, a vote reported in phase 1, if it has the highest ballot so far. f is the frame that holds v's value.
func (u *run) see(v wire.Vote, f *wire.Buffer) {
	if best := higherVote(u.found, v); best.Ballot != u.found.Ballot || u.from == nil {
		u.from.Release()
		u.found, u.from = best, f.Retain()
	}
}

func (u *run) forget() {
	u.from.Release()
	u.found, u.from = wire.Vote{}, nil
}

func (u *run) release() {
	u.value.Release()
	u.from.Release()
	u.value, u.from = nil, nil
}

// copyAccept returns a new Accept frame that holds a copy of batch. The frame's header is not filled in yet.
func copyAccept(batch []byte) *wire.Buffer {
	f := wire.NewAccept(len(batch))
	f.Append(batch)
	return f
}

// batchOf returns the batch in an Accept frame, whether or not the frame's header has been filled in.
func batchOf(f *wire.Buffer) []byte { return f.Bytes()[wire.AcceptHeadroom:] }
