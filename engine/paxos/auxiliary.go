package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// auxiliaries is which nodes are auxiliary acceptors (Lamport and Massa, Cheap Paxos, DSN 2004; PALF calls one an
// arbitration member). As many nodes are main ones as must vote. They have logs and state, and one of them leads. The
// others, Config.Auxiliary, are only acceptors. They are asked for votes only while a main node does not answer, and
// keep only the votes that a main node may need.
//
//	all main nodes vote     Accept goes to them alone; auxiliaries hear heartbeats, and write nothing
//	one is silent           after SuspectTicks, Accepts go to the auxiliaries as well, also those of the open slots (engage)
//	it is back              once every main node holds what was chosen when it was heard again, main nodes alone are asked
//	in any case             with heartbeats: Held(T), every main node holds what is chosen up to T; votes up to T are forgotten
//
// # Why it is safe
//
// An auxiliary promises and votes like any acceptor, durably before it tells anybody, and it belongs to the quorums. So
// all that is said of ballots and quorums holds. What is special is what it forgets: its votes in slots up to T.
//
//   - A1. T is at most what every main node holds: in each slot up to T, a durable record of the chosen value. The
//     node either learned the value, or voted for it at a ballot at which it was chosen, or was proposed again later
//     (holds). It keeps the record until a snapshot of its own has the slot. A node that may have forgotten it is
//     suspect, and its next incarnation begins from nothing (peerForgot).
//   - A2. Only main nodes run phase 1. A candidate belongs to its own quorum. In each slot up to T it reports to
//     itself the chosen value, as chosen or at a ballot that no vote for another value exceeds (P2c). So no vote of an
//     auxiliary is missed there.
//   - A3. It need not ask for values there either: what it holds is what was chosen (heldHere). An auxiliary tells T
//     in its promises, and to whoever fetches from it. A main node that holds less has forgotten something, and
//     becomes suspect.
//   - A4. Asked to vote in a slot up to T, an auxiliary says that it has, and writes nothing. The slot is chosen, any
//     leader proposes the chosen value, and another vote for it is true. Every node treats slots like that which are
//     only in its snapshot.
//   - A5. T is recorded with promises, and when votes are forgotten because of it. After a restart an auxiliary may
//     know a lower T, and hold votes that it had forgotten. They are its own votes, at the ballots at which it cast
//     them.
//
// A suspect auxiliary heals only above T: below it has nothing to remember.
//
// # What it costs
//
// No more nodes keep the state than must vote, so each of them counts. While one is away, the auxiliaries keep every
// vote that it lacks, up to Config.LogBytesMax. Beyond that they refuse to vote, and nothing is chosen until the node is
// back. A node that is away for good must be brought back under its id (Rejoin of the shell), because memberships with
// auxiliaries do not change.
//
// A main node that comes back while the other one is gone learns from an auxiliary what it missed. In one case it has
// to wait for the other. An auxiliary may lack slots between T and those that it voted in, and nobody could teach it
// these (worthLearning). Then it can only report what lies above them, not teach it, and a candidate that is more than
// wire.SlotsAheadMax behind gives up.
type auxiliaries struct {
	nodes nodeSet // 0: there are none
	self  bool    // this replica is one
}

func newAuxiliaries(c *Config, st *State) auxiliaries {
	aux := auxiliaries{self: c.isAuxiliary(c.Self)}
	for i, n := range c.Nodes {
		if c.isAuxiliary(n) {
			aux.nodes = aux.nodes.with(i)
		}
	}
	if st.log.floats != aux.self {
		panic(fmt.Sprintf("BUG: paxos: node %d is an auxiliary: %v; its state was recovered as that of one: %v", c.Self, aux.self, st.log.floats))
	}
	return aux
}

// standby is whether a leader asks the auxiliaries to vote, and what decides it.
type standby struct {
	engaged bool      // they are asked
	last    wire.Slot // the highest that an auxiliary may hold a vote in
	well    uint64    // tick since which the main nodes can do without; 0: they cannot
	goal    wire.Slot // what was chosen then
	chosen  wire.Slot // the chosen prefix as of the last tick
	moved   uint64    // tick at which it last grew, or nothing was open
	own     wire.Slot // this replica holds the slots up to here once record mark is durable
	mark    wire.LSN
}

// onlyVotes reports whether this replica is an auxiliary: it executes nothing, has no snapshots, and never leads.
func (x *env) onlyVotes() bool { return x.aux.self }

// asked is the nodes that are asked to vote in slot s.
func (l *leader) asked(s wire.Slot) nodeSet {
	nodes := l.members.configOf(s).nodes
	switch {
	case l.aux.nodes == 0:
	case l.standby.engaged:
		l.standby.last = max(l.standby.last, s)
	default:
		nodes &^= l.aux.nodes
		if plant.Is(plant.AuxiliaryCounted) {
			l.log.get(s).votes.add(l.election.ballot, l.aux.nodes.first())
		}
	}
	return nodes
}

// asks reports whether node i is asked to vote, in any slot.
func (l *leader) asks(i int) bool { return l.standby.engaged || !l.aux.nodes.has(i) }

// startStandby begins with a new leader. If the main nodes that promised are no quorum of votes, one of them is
// probably gone, and the auxiliaries are asked from the start. found is the slot after those in which somebody may have
// voted.
func (l *leader) startStandby(found wire.Slot) {
	if l.aux.nodes == 0 {
		return
	}
	l.standby = standby{last: found, chosen: l.learner.chosen, moved: l.now}
	if !l.members.canChoose(l.grants.nodes &^ l.aux.nodes) {
		l.standby.engaged = true
		l.event(Event{Kind: EventEngaged, Ballot: l.election.ballot, Slot: l.promises.from})
	}
}

// closeSlots is how far behind a main node may be that seems able to vote. It is more than what such a node misses
// between two heartbeats under load.
const closeSlots = wire.WindowMax

// mainsUp is the main nodes that seem able to vote: they answer, have room, and are not far behind.
func (l *leader) mainsUp() nodeSet {
	up := nodeSet(0).with(l.self)
	for i := range l.peers {
		f := &l.followers[i]
		if i != l.self && !l.aux.nodes.has(i) && l.now-f.seen < uint64(l.c.SuspectTicks) && !f.crowded && l.peers[i].chosen+closeSlots >= l.learner.chosen {
			up = up.with(i)
		}
	}
	return up & l.members.voters
}

// auxTick decides whether auxiliaries are asked. It isn't enough that a main node answers: what it is sent may be lost
// all the same. So slots that stay open count as well.
func (l *leader) auxTick() {
	a := &l.standby
	if l.aux.nodes == 0 {
		return
	}
	if a.chosen != l.learner.chosen || l.inFlight() == 0 {
		a.chosen, a.moved = l.learner.chosen, l.now
	}
	patience := uint64(l.c.SuspectTicks)
	switch well := l.members.canChoose(l.mainsUp()) && l.now-a.moved < patience; {
	case !well:
		a.well = 0
		if !a.engaged {
			l.engage()
		}
	case a.engaged && a.well == 0:
		a.well, a.goal = l.now, l.learner.chosen
	case a.engaged && l.now-a.well >= patience && l.held() >= a.goal:
		a.engaged, a.well = false, 0
		l.event(Event{Kind: EventReleased, Ballot: l.election.ballot, Slot: l.next})
	}
	if upTo := min(a.last, l.learner.chosen); l.held() < upTo { // an idle cluster hears no votes that say how much their nodes hold
		behind := nodeSet(0)
		for i := range l.peers {
			if i != l.self && !l.aux.nodes.has(i) && l.holds(i) < upTo {
				behind = behind.with(i)
			}
		}
		l.askLate(behind, upTo)
	}
}

// engage asks the auxiliaries to vote in the open slots, and from now on.
func (l *leader) engage() {
	l.standby.engaged = true
	l.event(Event{Kind: EventEngaged, Ballot: l.election.ballot, Slot: l.learner.chosen + 1})
	l.tellHeld()
	for s := l.learner.chosen + 1; s < l.next; s++ {
		if e := l.log.get(s); !e.chosen {
			l.sendFrameTo(e.frame, 0, l.asked(s)&l.aux.nodes)
		}
	}
}

// holds is the slot up to which main node i durably holds the chosen values. That is the prefix that it has reported,
// and the chosen slots after it in which it has voted at this leader's ballot.
func (l *leader) holds(i int) wire.Slot {
	f := &l.followers[i]
	for {
		e := l.log.get(f.learned + 1)
		if e == nil || !e.prefix || e.votes.ballot != l.election.ballot || !e.votes.nodes.has(i) {
			return f.learned
		}
		f.learned++
	}
}

// held is the slot up to which every main node holds the chosen values.
func (l *leader) held() wire.Slot {
	all := l.learner.chosen
	for i := range l.peers {
		if !l.aux.nodes.has(i) && !(plant.Is(plant.HeldByOneMain) && i != l.self) {
			all = min(all, l.holds(i))
		}
	}
	return all
}

// stillCounts reports whether it matters who has voted in a slot. Once it is chosen, that matters only to holds.
func (l *learner) stillCounts(e *entry) bool { return !e.chosen || l.aux.nodes != 0 }

// tellHeld tells the auxiliaries what they may forget. It also notes what this replica will hold once its disk has
// caught up.
func (l *leader) tellHeld() {
	a := &l.standby
	if l.aux.nodes == 0 {
		return
	}
	if l.disk.durable >= a.mark {
		f := &l.followers[l.self]
		f.learned = max(f.learned, a.own)
		a.own, a.mark = l.learner.chosen, l.disk.lsn
	}
	if s := l.held(); s > 0 {
		l.sendTo(l.aux.nodes, &wire.Message{Kind: wire.KindHeld, Slot: s}, 0)
	}
}

// onHeld notes that every main node holds what is chosen up to a slot. That stays true for ever.
func (r *Replica) onHeld(m *wire.Message) {
	switch {
	case r.aux.nodes == 0:
		r.count.ignored++
	case r.aux.self:
		if r.learner.forgetTo(m.Slot) {
			r.healing.askAll()
		}
	case !r.healing.suspect.on:
		r.healing.heldHere(m.Slot, m.From)
	}
}

// heldHere marks what this replica, a main one, holds in slots up to s as chosen: A3.
func (h *healing) heldHere(s wire.Slot, from wire.NodeID) {
	for t := h.learner.chosen + 1; t <= min(s, h.log.last()); t++ {
		if e := h.log.get(t); e.frame != nil && !e.chosen {
			h.learner.markChosen(t, e, 0)
		}
	}
	h.learner.advance()
	if h.learner.chosen < s {
		h.becomeSuspect(fmt.Sprintf("node %d was told that this one holds what is chosen up to slot %d; it holds that up to slot %d", from, s, h.learner.chosen))
	}
}

// checkHeld looks at a Promise before the proposer does. If an auxiliary has forgotten votes that phase 1 asked for,
// no snapshot is needed: this replica holds the chosen values there (A3), or becomes suspect.
func (r multi) checkHeld(m *wire.Message, from int) {
	if r.aux.nodes == 0 || !r.proposer.awaits(m, from) {
		return
	}
	r.peers[from].chosen = max(r.peers[from].chosen, m.Chosen) // for mainsUp
	if r.aux.nodes.has(from) && m.Trimmed >= r.promises.parts[from].need {
		r.healing.heldHere(m.Trimmed, m.From)
	}
}

// canReport reports whether a promise can tell a candidate all that it needs to know of the slots from s on. It can't if
// some are only in a snapshot. That of an auxiliary always can (A2).
func (a *acceptor) canReport(s wire.Slot) bool { return a.aux.self || s > a.learner.trimmed }

// goesWithoutSnapshot deals with a Fetch of slots that aren't held here any more, if no snapshot will help: an auxiliary
// has none, and has no use for one.
func (l *learner) goesWithoutSnapshot(m *wire.Message, from int) bool {
	if l.aux.self {
		l.send(m.From, &wire.Message{Kind: wire.KindHeld, Slot: l.trimmed}, 0)
	}
	return l.aux.self || l.aux.nodes.has(from)
}

// recordedPrefix is the slots in which this replica needs no vote of its own after a restart: those that it knows to be
// chosen. An auxiliary keeps its votes there as well, until a Held message lets it forget them.
func (a *acceptor) recordedPrefix() wire.Slot {
	if a.aux.self {
		return a.learner.trimmed
	}
	return a.learner.chosen
}

// forgetTo drops an auxiliary's votes in the slots up to s, and reports whether s is news.
func (l *learner) forgetTo(s wire.Slot) bool {
	if s <= l.trimmed {
		return false
	}
	if l.log.count > 0 && l.log.base <= s {
		l.event(Event{Kind: EventForgot, Slot: s})
	}
	if s > l.chosen {
		l.skipTo(s)
	}
	l.trim(s)
	l.advance()
	return true
}

// reaches reports whether an auxiliary can vote in slot m.Slot. It knows of the leader's progress only what m says, and
// its log begins where it was first asked to vote. So the distance to the other slots that it holds is the bound.
func (a *acceptor) reaches(m *wire.Message) bool {
	if m.Slot == 0 || m.Slot <= m.Chosen || m.Slot-m.Chosen > wire.SlotsAheadMax {
		return false
	}
	return a.log.count == 0 || m.Slot+wire.SlotsAheadMax >= a.log.base && m.Slot <= a.log.last()+wire.SlotsAheadMax
}

// worthLearning is the last slot that this replica asks to be taught, when the leader has them up to upTo. An auxiliary
// needs only the slots between T and those that it voted in, so that it can teach them all to others. If these are more
// than are chosen between two Held messages, it isn't worth while.
func (l *learner) worthLearning(upTo wire.Slot) wire.Slot {
	if !l.aux.self {
		return upTo
	}
	if s := min(l.told.upTo, l.log.last()); s <= l.chosen+2*wire.WindowMax {
		return s
	}
	return 0
}
