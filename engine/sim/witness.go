package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file records who has seen what of each node, and from that decides whether docs/reference/faults.md promises to
// survive a loss that the node cannot see on its own disk. It never asks the engine for its opinion.
//
// A witness is a peer that has seen a later state of a rolled-back node: a later start, incarnation or vote. If one
// runs and can be reached, the node must recover before it votes, however long the answer takes. If the node votes
// although there is none, the schedule has left what is promised, and ends there.

// sighting is what a node has seen of a peer since it last lost data.
type sighting struct {
	history nodeHistory // of the peer, in the last run that the two have shared for sightingPolls
	runs    [2]int      // the two processes that polls counts for
	polls   int
	met     bool // the two have been connected while both had data
}

// sightingPolls is how many calls of pollPeers it takes to see a run. Peers may miss one below about 100 ms.
const sightingPolls = 13

// rollback describes the last return of an earlier directory.
type rollback struct {
	to nodeHistory
	// seenBy holds the peers that had seen a later start when the directory returned. The runs since then are not lost.
	seenBy nodeSet
	// sameLine means that the starts since then have counted on from this directory's start count.
	sameLine      bool
	firstAnswered int // the runID of the first process on the directory that a peer has answered, or 0
}

// answers is what the peers have told a replica since its process started.
type answers struct {
	request   uint64 // the number of its startup check
	witnesses map[wire.NodeID]witnessRun
	joining   bool        // the directory is from before the node's addition was in force
	warnedBy  wire.NodeID // a witness whose answer has arrived before the replica could act, or 0
	answered  nodeSet     // the peers whose answers to the startup check have arrived
	leaders   nodeSet     // the peers whose heartbeats or proposals have arrived
	learned   wire.Slot   // the chosen values that have arrived may extend the log up to this slot
	recovery  nodeSet     // the nodes with all their data that have answered its recovery
	replied   nodeSet     // all nodes that have sent an answer to its recovery
}

// witnessRun is a process that has seen a later incarnation or vote of a replica.
type witnessRun struct {
	runID int
	vote  wire.Slot // the slot of that vote; wire.SlotMax for an incarnation, which no learned value hides
}

// watch is called at each of p's polls in which it is connected to q.
func (p *proc) watch(q *proc) {
	s := &p.disk.seen[q.id]
	runs := [2]int{p.runID, q.runID}
	records := p.savesAtOnce() && q.savesAtOnce() && p.knowsVoter(q)
	if s.runs != runs || !records || q.lossState.recovering != 0 {
		s.runs = runs
		s.polls = 0
	}
	s.polls++
	s.met = s.met || s.polls > 1
	if s.polls >= sightingPolls {
		s.history = q.history
	}
}

// savesAtOnce reports whether nothing keeps the process from recording what a handshake shows.
func (p *proc) savesAtOnce() bool {
	hasData := p.reps[0].applied > 0 || len(p.disk.known[0].votes) > 0
	return p.pausedUntil <= p.w.now && p.disk.filesFor == 0 && hasData
}

// knowsVoter reports whether both nodes have applied a configuration in which they vote, and still do.
func (p *proc) knowsVoter(q *proc) bool {
	o := p.w.oracles[0]
	both := func(m wire.Membership) bool { return m.Has(p.id) && m.Has(q.id) }
	return both(*o.newest()) && o.configs[slices.IndexFunc(o.configs, both)].Slot <= min(p.reps[0].applied, q.reps[0].applied)
}

// sawStartAfter reports whether p has seen q in a later run than the given one.
func (p *proc) sawStartAfter(q *proc, h nodeHistory) bool {
	return p.disk.seen[q.id].history.starts > h.starts
}

// witnessesAfter returns the peers that have seen p in a later run than the given one.
func (p *proc) witnessesAfter(h nodeHistory) (peers nodeSet) {
	for _, q := range p.w.procs {
		if q.sawStartAfter(p, h) {
			peers = peers.with(q.id)
		}
	}
	return peers
}

// isRemembered reports whether the peers can tell that p is not new if it starts on an empty directory. An initial
// member might otherwise take part in a bootstrap. A node that joined later must recover whatever its peers know.
func (p *proc) isRemembered() bool {
	w := p.w
	return p.joined() || w.k.Nodes >= 3 && !slices.ContainsFunc(w.procs[:w.k.Nodes], func(q *proc) bool {
		return q != p && (q.hasDamage() || !q.disk.seen[p.id].met)
	})
}

// findWitnesses notes which peers know more of the node's replicas than the directory that it has just started on.
func (p *proc) findWitnesses() {
	if !p.lossState.rolledBack {
		return
	}
	for i, r := range p.reps {
		r.answers.witnesses = map[wire.NodeID]witnessRun{}
		own := &p.disk.known[i]
		added := func(m wire.Membership) bool { return m.Has(p.id) && m.From <= own.last() }
		r.answers.joining = p.joined() && !slices.ContainsFunc(r.o.configs, added)
		for _, q := range p.w.procs {
			if q == p || q.d == nil {
				continue
			}
			incarnation := q.disk.known[i].incarnationMap.of(p.id)
			later := incarnation>>32 > own.incarnationMap.of(p.id)>>32
			if later && !r.o.removedAt(p.id, q.disk.known[i].snap) {
				r.answers.witnesses[q.id] = witnessRun{runID: q.runID, vote: wire.SlotMax}
			} else if incarnation == 0 && q.reps[i].votesSeen[p.id] > own.last() {
				r.answers.witnesses[q.id] = witnessRun{runID: q.runID, vote: q.reps[i].votesSeen[p.id]}
			}
		}
	}
}

// removedAt reports whether the node votes in no slot after s, because it was removed. A peer that restarts from a snapshot
// of s forgets the node's incarnation. That is safe, because the peer already knows the value of every slot in which the node
// could vote.
func (o *oracle) removedAt(id wire.NodeID, s wire.Slot) bool {
	return slices.ContainsFunc(o.configs, func(m wire.Membership) bool { return m.Removes(id) && m.From <= s+1 })
}

// noteHandshake is called when p exchanges identities with q. Only if p has dialed does q say what it remembers.
func (p *proc) noteHandshake(q *proc, dialed bool) {
	if !p.lossState.rolledBack || q.duplicate {
		return
	}
	p.rollback.firstAnswered = cmp.Or(p.rollback.firstAnswered, p.runID)
	if dialed && p.startWitnessedBy(q) {
		for _, r := range p.reps {
			r.answers.warnedBy = q.id
		}
	}
}

// noteArrival records what a frame from q shows to the replica.
func (r *replica) noteArrival(q *proc, kind wire.Kind, f *wire.Buffer) {
	p, a := r.p, &r.answers
	decode := func() (m wire.Message) {
		must(wire.DecodeMessage(f, &m))
		return m
	}
	switch kind {
	case wire.KindAccept, wire.KindHeartbeat:
		a.leaders = a.leaders.with(q.id)
	case wire.KindLearn:
		a.learned = max(a.learned, decode().Slot)
	case wire.KindSnapChunk, wire.KindPiece, wire.KindHeld:
		a.learned = max(a.learned, wire.Slot(len(r.o.slots)))
	case wire.KindAccepted:
		if len(q.earlier) > 0 && p.w.k.Mode == paxos.ModeMulti && p.w.keepsMembers() {
			r.votesSeen[q.id] = max(r.votesSeen[q.id], decode().Slot)
		}
	case wire.KindHealReply:
		m := decode()
		r.noteRecoveryReply(q, &m)
	case wire.KindSeen:
		if decode().Round != a.request {
			return
		}
		a.answered = a.answered.with(q.id)
		// The manual promises this wait even for a witness that was out of reach.
		early := p.uptime() < time.Duration(p.w.k.ElectionTicks/2-1)*p.w.k.Tick && p.pausedUntil <= p.w.now
		if early && r.witnessedBy(q) {
			a.warnedBy = q.id
		}
	}
}

// startWitnessedBy reports whether q remembers a later start of p than p's directory does.
func (p *proc) startWitnessedBy(q *proc) bool {
	// Further starts may raise the start count beyond the one that a witness has seen.
	counts := p.rollback.sameLine && cmp.Or(p.rollback.firstAnswered, p.runID) == p.runID
	remembers := p.rollback.seenBy.has(q.id) && q.sawStartAfter(p, p.rollback.to)
	return counts && remembers && p.knowsVoter(q)
}

// witnessedBy reports whether q's process has seen an incarnation or a vote that the replica still lacks.
func (r *replica) witnessedBy(q *proc) bool {
	witness, ok := r.answers.witnesses[q.id]
	return ok && witness.runID == q.runID && witness.vote > r.answers.learned
}

// noteOutages records the peers with which a process that has lost data could not have exchanged frames at some moment,
// and those that another fault has hindered.
func (w *world) noteOutages() {
	for _, p := range w.procs {
		if p.d == nil || !p.lossState.lostData {
			continue
		}
		for _, q := range w.procs {
			addressed := q.d != nil && p.port.dials(q.id, q.addr) && q.port.dials(p.id, p.addr)
			if !addressed || !p.reachesBothWays(q) {
				p.outOfReach = p.outOfReach.with(q.id)
			}
			damaged := q.lossState.lostData || q.lossState.recovering != 0
			if damaged || p.isDelayed() || q.isDelayed() {
				p.hindered = p.hindered.with(q.id)
			}
		}
	}
}

// isDelayed reports whether a fault holds up the node's process, disk or links.
func (p *proc) isDelayed() bool {
	n := &p.w.net
	stuck := max(p.pausedUntil, p.stalledUntil, p.hungUntil) > p.w.now
	short := p.disk.fullFor+p.disk.filesFor > 0
	return stuck || short || p.slow+n.slow[p.id-1]+n.remote[p.id] > 0
}

// mustAwait reports whether q is a witness that the replica could have asked ever since its start.
func (r *replica) mustAwait(q *proc) bool {
	p, k := r.p, &r.p.w.k
	peers := q != p && p.knowsVoter(q) && !r.answers.joining
	if !peers || p.outOfReach.has(q.id) {
		return false
	}
	blocked := (k.DroppedKinds|k.HeldKinds)&(1<<wire.KindBack|1<<wire.KindSeen) != 0
	return p.startWitnessedBy(q) || r.witnessedBy(q) && !blocked
}

// quorumRunsWithout reports whether a leader and a quorum have answered the replica, not counting the given witness.
func (r *replica) quorumRunsWithout(witness *proc) bool {
	others := r.answers.answered &^ nodeSet(0).with(witness.id)
	return others&r.answers.leaders != 0 && slices.ContainsFunc(r.o.configs, func(m wire.Membership) bool {
		_, accept := r.o.sizes(&m)
		return m.Has(witness.id) && others.voters(&m) >= accept
	})
}

// keepsMembers reports whether the members stay the same during the fault phase.
func (w *world) keepsMembers() bool { return !w.k.Changes || w.k.grows }

// noteRecoveryReply records a part of q's reply to the replica's recovery request.
func (r *replica) noteRecoveryReply(q *proc, m *wire.Message) {
	if !q.lossState.lostData && m.Last == ^wire.Slot(0) {
		r.answers.recovery = r.answers.recovery.with(q.id)
	}
}

// noteSent is called for each message that the replica sends to a peer that admits it.
func (r *replica) noteSent(m *wire.Message) {
	switch m.Kind {
	case wire.KindBack:
		r.answers.request = cmp.Or(r.answers.request, m.Round)
	case wire.KindPrepare, wire.KindPromise, wire.KindAccepted, wire.KindFastAccepted, wire.KindHeartbeatAck,
		wire.KindHealReply:
		if r.p.lossState.recovering>>r.o.g&1 == 0 {
			r.p.history.votes++
			r.judgeRollback("sends " + m.Kind.String())
		}
	}
}

// noteVote is called when a vote of the replica reaches its disk.
func (r *replica) noteVote() {
	r.p.history.votes++
	if r.answers.warnedBy == 0 { // otherwise it is enough that no peer hears of the vote
		r.judgeRollback("votes")
	}
}

// judgeRollback is called when the replica acts as if it had all its votes.
func (r *replica) judgeRollback(act string) {
	p := r.p
	if !p.lossState.rolledBack || !p.lossState.unawareIn(r.o.g) || !r.o.hasVoter(p.id) {
		return
	}
	if by := r.answers.warnedBy; by != 0 {
		p.w.fail("S15", p.id, 0, "%s on an earlier directory, although node %d has seen its later state and has answered",
			act, by)
	}
	for _, q := range p.w.procs {
		if !r.mustAwait(q) {
			continue
		}
		if r.quorumRunsWithout(q) {
			p.w.leavePromises("rollbacks beside a leader whose quorum has no witness")
			return
		}
		p.w.fail("S15", p.id, 0, "%s on an earlier directory, although node %d has seen its later state and can be reached",
			act, q.id)
	}
	p.w.leavePromises("rollbacks without a witness in reach")
}

const rollbacksToAlone = "rollbacks to when the node was alone"

// rolledBackToAlone reports whether the replica runs on a directory from a time when it was the only voter. It then has no
// peer to ask, so it runs a second cluster until a member stops it.
func (r *replica) rolledBackToAlone() bool {
	p, h := r.p, r.d.Memberships()
	wasAlone := slices.ContainsFunc(r.o.configs, func(m wire.Membership) bool {
		return m.Slot == h[len(h)-1].Slot && len(m.Members) == 1 && m.Has(p.id)
	})
	return wasAlone && p.lossState.rolledBack && p.lossState.unawareIn(r.o.g)
}

// judgeRecovery is called when the replica ends a recovery. If that was from a reboot, the replica may have
// given up on absent members, and so on the votes that it has really lost.
func (r *replica) judgeRecovery() {
	p, s := r.p, &r.p.lossState
	p.history.votes++
	if s.tornTail && s.waitsForAll {
		r.checkWaitedForAll()
	}
	if !s.tornTail || !s.lostData || r.o.isRecoveryQuorum(r.answers.recovery, r.o.newest()) {
		return
	}
	if p.uptime() < p.w.tornTailWait() && !p.w.k.Changes {
		return
	}
	r.judgeRollback("votes again without a recovery quorum")
	if s.lostUnsynced && r.o.hasVoter(p.id) && !r.couldRecover() {
		p.w.leavePromises("unsynced votes lost beside absent members")
	}
}

// checkWaitedForAll checks that a voter that has discarded a write or was moved has heard from every voter, or from a
// recovery quorum.
func (r *replica) checkWaitedForAll() {
	p, members := r.p, r.o.newest()
	if p.w.k.Changes || !members.Has(p.id) { // the replica may know other members than the oracle
		return
	}
	replied := r.answers.replied
	if replied.voters(members) < len(members.Members)-1 && !r.o.isRecoveryQuorum(replied, members) {
		p.w.fail("S15", p.id, 0, "votes again after a move or a discarded write, although only %d voters have replied",
			replied.voters(members))
	}
}

// couldRecover reports whether a recovery quorum has been intact, prompt and within reach ever since the replica's start.
func (r *replica) couldRecover() bool {
	p, k := r.p, &r.p.w.k
	able := ^(p.outOfReach | p.hindered).with(p.id)
	lacksQuorum := func(m wire.Membership) bool { return !r.o.isRecoveryQuorum(able, &m) }
	return k.DroppedKinds|k.HeldKinds == 0 && !slices.ContainsFunc(r.o.configs, lacksQuorum)
}

// isRecoveryQuorum reports whether the peers of a node include a member of every quorum of m.
func (o *oracle) isRecoveryQuorum(peers nodeSet, m *wire.Membership) bool {
	prepare, accept := o.sizes(m)
	return peers.voters(m) > len(m.Members)-min(prepare, accept)
}

// tornTailWait returns how long a node waits for absent members after a reboot or a move.
func (w *world) tornTailWait() time.Duration { return time.Duration(10*w.k.ElectionTicks) * w.k.Tick }

// leavePromises ends the schedule after this event, because its faults have combined into one that is not survived.
func (w *world) leavePromises(counter string) {
	if !w.unpromised {
		w.note(0, 0, "not survived: "+counter, 0, 0, 0)
		w.counts[counter]++
		w.unpromised = true
	}
}
