package paxos

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// auxiliaries identifies the auxiliary acceptors (Lamport and Massa, Cheap Paxos, DSN 2004; PALF calls them arbitration
// members). The number of main nodes equals the size of a phase 2 quorum. Main nodes keep the log and the state
// machine, and one of them leads. The other nodes, listed in Config.Auxiliary, are only acceptors. The leader asks them
// to vote only while a main node is unresponsive, and they keep only the votes that a main node may still need.
//
//   - While all main nodes vote, Accepts go only to them. The auxiliaries receive heartbeats and write nothing.
//   - When a main node has been unresponsive for SuspectTicks, the leader engages the auxiliaries: it sends them all
//     new Accepts and the Accepts of the open slots.
//   - When that node returns and every main node holds all slots that were chosen before its return, Accepts again go
//     only to the main nodes.
//   - With each heartbeat the leader sends Held(T), meaning that every main node holds the chosen values up to slot T.
//     The auxiliaries then discard their votes up to T.
//
// # Why it is safe
//
// An auxiliary promises and votes like any other acceptor, makes each record durable before replying, and counts in
// quorums. The usual arguments about ballots and quorums therefore hold. The only difference is that it discards its
// votes in slots up to T.
//
//   - A1. Every main node has a durable record of the chosen value in each slot up to T. The node either learned the
//     value, or voted for it at the ballot that chose it or at a later one (see holds). It keeps the record until its
//     own snapshot covers the slot. A node that may have lost the record enters recovery, and the leader credits its
//     next incarnation with nothing (see peerForgot).
//   - A2. Only main nodes run phase 1, and a candidate belongs to its own quorum. In each slot up to T the candidate's
//     own log supplies the chosen value, either marked as chosen or at a ballot that no vote for another value exceeds
//     (P2c). The auxiliary's discarded votes are therefore not needed.
//   - A3. A main node need not fetch the values up to T either, because the values it holds are the chosen ones (see
//     heldHere). An auxiliary reports T in its promises and in reply to a Fetch. A main node that holds fewer slots has
//     lost data and enters recovery.
//   - A4. An auxiliary that is asked to vote in a slot up to T acknowledges the vote, but records only T. The slot
//     is already chosen, so any leader proposes the chosen value and another vote for it is harmless. Every node does
//     the same for slots that it has trimmed into a snapshot.
//   - A5. T is recorded with each promise and whenever it causes votes to be discarded. After a restart an auxiliary
//     may know only a lower T and hold votes that it had discarded. That is safe, because they are its own votes at the
//     ballots at which it cast them.
//
// A recovering auxiliary recovers only the slots above T, since it needs nothing below.
//
// # What it costs
//
// Only a quorum's worth of nodes keeps the state, so every main node matters. While one is down, the auxiliaries keep
// every vote that it is missing, up to Config.LogBytesMax. Beyond that limit they refuse to vote, and nothing is chosen
// until the node returns. A node that is lost permanently must be brought back under the same ID (the engine's Rejoin
// option), because a membership with auxiliaries cannot change.
//
// A main node that returns while the other main node is down fetches the slots it missed from an auxiliary. In one case
// it must wait for the other main node instead: when the auxiliary's log has a gap after T that the auxiliary could not
// fill (see worthLearning). The auxiliary then reports the slots after the gap in its promise, but cannot serve them to
// a Fetch. The returning node cannot catch up, and gives up its election if it is more than wire.SlotsAheadMax behind.
type auxiliaries struct {
	nodes nodeSet // the auxiliary nodes; empty if there are none
	self  bool    // whether this replica is an auxiliary
}

func newAuxiliaries(c *Config, st *State) auxiliaries {
	aux := auxiliaries{self: c.isAuxiliary(c.Self)}
	for i, n := range c.Nodes {
		if c.isAuxiliary(n) {
			aux.nodes = aux.nodes.with(i)
		}
	}
	if st.log.floats != aux.self {
		panic(fmt.Sprintf("BUG: paxos: node %d has auxiliary=%v in its configuration but auxiliary=%v in its loaded state",
			c.Self, aux.self, st.log.floats))
	}
	return aux
}

// standby is the state that a leader uses to decide when the auxiliary nodes (standby acceptors) must vote.
type standby struct {
	engaged      bool      // whether the auxiliaries are being asked to vote
	last         wire.Slot // highest slot in which an auxiliary may hold a vote
	healthySince uint64    // tick since which the main nodes alone have been a working quorum, or 0
	goal         wire.Slot // slot that all main nodes must reach before the auxiliaries stop voting
	chosen       wire.Slot // the chosen prefix as of the last tick
	moved        uint64    // last tick at which the chosen prefix grew or no slot was open
	own          wire.Slot // our chosen prefix, which is known to be on disk once the LSN in mark is durable
	mark         wire.LSN
}

// onlyVotes reports whether this replica is an auxiliary, which applies nothing, has no snapshots and never leads.
func (x *env) onlyVotes() bool { return x.aux.self }

// asked returns the nodes that the leader asks to vote in slot s.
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

// asks reports whether the leader currently asks node i to vote.
func (l *leader) asks(i int) bool { return l.standby.engaged || !l.aux.nodes.has(i) }

// startStandby decides whether a new leader asks the auxiliary nodes to vote from the start. It does so if the main
// nodes that promised are too few for a phase 2 quorum, because a main node is then probably down. The parameter found
// is one past the highest slot that may hold a vote.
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

// closeSlots is how many slots a main node may lag and still be considered able to vote. It exceeds the number of slots
// that a healthy node falls behind between two heartbeats under load.
const closeSlots = wire.WindowMax

// mainsUp returns the main nodes that appear able to vote: they respond, have log space and are not far behind.
func (l *leader) mainsUp() nodeSet {
	up := nodeSet(0).with(l.self)
	for i := range l.peers {
		f := &l.followers[i]
		if i != l.self && !l.aux.nodes.has(i) && !l.silent(i, f.seen, uint64(l.c.SuspectTicks)) && !f.logFull &&
			l.peers[i].chosen+closeSlots >= l.learner.chosen {
			up = up.with(i)
		}
	}
	return up & l.members.voters
}

// auxTick decides whether the auxiliary nodes are asked to vote. They are asked while a main node is unresponsive or no
// slot has been chosen for too long. The second condition catches a main node that answers heartbeats but loses
// Accepts.
func (l *leader) auxTick() {
	a := &l.standby
	if l.aux.nodes == 0 {
		return
	}
	if a.chosen != l.learner.chosen || l.inFlight() == 0 {
		a.chosen, a.moved = l.learner.chosen, l.now
	}
	timeout := uint64(l.c.SuspectTicks)
	switch healthy := l.members.canChoose(l.mainsUp()) && !l.expired(a.moved, timeout); {
	case !healthy:
		a.healthySince = 0
		if !a.engaged {
			l.engage()
		}
	case a.engaged && a.healthySince == 0:
		a.healthySince, a.goal = l.now, l.learner.chosen
	case a.engaged && l.now-a.healthySince >= timeout && l.held() >= a.goal:
		a.engaged, a.healthySince = false, 0
		l.event(Event{Kind: EventReleased, Ballot: l.election.ballot, Slot: l.next})
	}
	if upTo := min(a.last, l.learner.chosen); l.held() < upTo {
		// Ask the lagging main nodes which slots they have on disk. Their votes normally carry that information, but an
		// idle cluster sends no votes.
		behind := nodeSet(0)
		for i := range l.peers {
			if i != l.self && !l.aux.nodes.has(i) && l.holds(i) < upTo {
				behind = behind.with(i)
			}
		}
		l.askLate(behind, upTo)
	}
}

// engage starts asking the auxiliaries to vote, beginning with the slots that are already open.
func (l *leader) engage() {
	l.standby.engaged = true
	l.event(Event{Kind: EventEngaged, Ballot: l.election.ballot, Slot: l.learner.chosen + 1})
	l.tellHeld()
	for s := l.learner.chosen + 1; s < l.next; s++ {
		if e := l.log.get(s); !e.chosen {
			l.sendValue(e, e.frame, l.asked(s)&l.aux.nodes)
		}
	}
}

// holds returns the last slot up to which main node i has every chosen value on disk. It starts from the chosen prefix
// that the node reported. It then adds each following chosen slot in which the node voted at this leader's ballot.
func (l *leader) holds(i int) wire.Slot {
	f := &l.followers[i]
	for {
		if f.learned+1 < l.log.base { // learner.uncount does not reach the tallies of indexed slots
			return f.learned
		}
		e := l.log.get(f.learned + 1)
		if e == nil || !e.prefix || e.votes.ballot != l.election.ballot || !e.votes.nodes.has(i) {
			return f.learned
		}
		f.learned++
	}
}

// held returns the slot up to which every main node holds the chosen values.
func (l *leader) held() wire.Slot {
	all := l.learner.chosen
	for i := range l.peers {
		if !l.aux.nodes.has(i) && !(plant.Is(plant.HeldByOneMain) && i != l.self) {
			all = min(all, l.holds(i))
		}
	}
	return all
}

// stillCounts reports whether the vote count in e is still needed. After the slot is chosen, only a cluster with
// auxiliary nodes needs the count, to tell which main nodes have the value (see leader.holds).
func (l *learner) stillCounts(e *entry) bool { return !e.chosen || l.aux.nodes != 0 }

// tellHeld sends the auxiliary nodes the last slot that every main node has on disk, so that they can discard their
// votes up to that slot. It first updates the leader's own on-disk progress.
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

// onHeld handles a Held message, which states that every main node has the chosen values up to m.Slot on disk. That
// statement stays true, so a delayed message is still valid.
func (r *Replica) onHeld(m *wire.Message) {
	switch {
	case r.aux.nodes == 0:
		r.count.ignored++
	case r.aux.self:
		if r.learner.forgetTo(m.Slot) {
			r.recovery.askAll()
		}
	case !r.recovery.state.on():
		r.recovery.heldHere(m.Slot, m.From)
	}
}

// heldHere handles a peer's report that every main node, including this one, holds the chosen values up to slot s. It
// marks our values in those slots as chosen. If one is missing, we have lost data and start recovery (see A3 on the
// auxiliaries type).
func (rc *recovery) heldHere(s wire.Slot, from wire.NodeID) {
	for t := rc.learner.chosen + 1; t <= min(s, rc.log.last()); t++ {
		if e := rc.log.get(t); e.frame != nil && !e.chosen {
			rc.learner.markChosen(t, e, 0)
		}
	}
	rc.learner.advance()
	if rc.learner.chosen < s {
		rc.lostRecords(fmt.Sprintf("node %d reports that this node held all chosen slots up to %d, but its log has them only up to %d",
			from, s, rc.learner.chosen))
	}
}

// checkHeld handles a Promise from an auxiliary node that has already discarded some of the slots that we asked for. An
// auxiliary discards only slots that every main node has stored, so we must have their chosen values. If we do not, we
// have lost data and start recovery (see A3 on the auxiliaries type).
func (r multi) checkHeld(m *wire.Message, from int) {
	if r.aux.nodes == 0 || !r.proposer.awaits(m, from) {
		return
	}
	r.peers[from].chosen = max(r.peers[from].chosen, m.Chosen) // mainsUp uses this to detect a lagging node
	if r.aux.nodes.has(from) && m.Trimmed >= r.promises.parts[from].need {
		r.recovery.heldHere(m.Trimmed, m.From)
	}
}

// canReport reports whether a promise from this acceptor can give a candidate everything it needs for the slots >= s.
// It cannot if some of those slots have been trimmed into a snapshot. An auxiliary always can, because the candidate
// already holds every slot that the auxiliary has discarded (see A2 on the auxiliaries type).
func (a *acceptor) canReport(s wire.Slot) bool { return a.aux.self || s > a.learner.trimmed }

// goesWithoutSnapshot handles a Fetch m for slots that we have trimmed, which is normally answered with a snapshot. It
// returns true if no snapshot can be sent, because either this replica or the sender is an auxiliary node. If this
// replica is the auxiliary, it also replies with the last slot that it has discarded.
func (l *learner) goesWithoutSnapshot(m *wire.Message, from int) bool {
	if l.aux.self {
		l.send(m.From, &wire.Message{Kind: wire.KindHeld, Slot: l.trimmed}, 0)
	}
	return l.aux.self || l.aux.nodes.has(from)
}

// recordedPrefix returns the slot to store as the chosen prefix in a promise record. A main node stores its actual
// chosen prefix. An auxiliary node stores the last slot that it has discarded, because on restart it drops all votes up
// to the stored slot.
func (a *acceptor) recordedPrefix() wire.Slot {
	if a.aux.self {
		return a.learner.trimmed
	}
	return a.learner.chosen
}

// forgetTo discards an auxiliary's votes in the slots up to s, and reports whether s is above the slots already
// discarded.
func (l *learner) forgetTo(s wire.Slot) bool {
	if s <= l.trimmed {
		return false
	}
	if l.log.count > 0 && l.log.base <= s {
		l.event(Event{Kind: EventForgot, Slot: s})
	}
	if s > l.chosen {
		l.skipTo(s, 0)
	}
	l.trim(s)
	l.advance()
	return true
}

// reaches reports whether this auxiliary can store a vote in m.Slot. The slot must be within wire.SlotsAheadMax of both
// the leader's chosen prefix (m.Chosen) and the slots already in our log. Other nodes measure from their own chosen
// prefix, but an auxiliary's may be far behind the leader's.
func (a *acceptor) reaches(m *wire.Message) bool {
	if m.Slot == 0 || m.Slot <= m.Chosen || m.Slot-m.Chosen > wire.SlotsAheadMax {
		return false
	}
	return a.log.count == 0 || m.Slot+wire.SlotsAheadMax >= a.log.base && m.Slot <= a.log.last()+wire.SlotsAheadMax
}

// worthLearning returns the last slot that this replica should fetch, given that the leader can supply the slots up to
// upTo. A main node fetches all of them.
//
// An auxiliary's log may have a gap between the slots that it has discarded and the slots that it voted in. It fetches
// only that gap, so that it can serve a contiguous range to other nodes. If the gap is large (more slots than are
// chosen between two Held messages), it fetches nothing.
func (l *learner) worthLearning(upTo wire.Slot) wire.Slot {
	if !l.aux.self {
		return upTo
	}
	if s := min(l.told.upTo, l.log.last()); s <= l.chosen+2*wire.WindowMax {
		return s
	}
	return 0
}
