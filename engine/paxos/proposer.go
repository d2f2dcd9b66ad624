package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// proposer runs the elections that make this replica the leader, which is the distinguished proposer of Paxos Made
// Simple, section 3. The replica moves through these roles:
//
//	Follower   when the election timeout expires, startPreVote
//	Probing    pre-vote; when a quorum would promise, startPrepare
//	Preparing  phase 1 for all slots; when a quorum has promised, newLeader
//	Leader     phase 2 for each slot (leader.go)
//
// stepDown returns to Follower from any role. ModeBasic has no leader and does not use the proposer.
type proposer struct {
	*env
	log          *slotLog
	ballots      *ballots
	members      *membership
	incarnations *incarnations
	lease        *grantor
	election     *election
	audit        *audit
	learner      *learner
	acceptor     *acceptor
	promises     *promises
	reads        *reads
	mode         interface{ lead(found []foundVote) }

	grants  tally       // granted pre-votes while Probing, then promises
	prepLSN wire.LSN    // LSN of our own promise
	leading *leader     // nil unless the role is Leader
	led     wire.Ballot // the last ballot at which we led; set only with Config.Spread (see repeatResignTick)

	preVoters nodeSet // the quorum that granted the last successful pre-vote
	undecided undecided
}

// undecided holds the unchosen membership changes that this replica knew of when it last stepped down. It had either
// proposed them or found them in phase 1. Its next phase 1 will probably find them again, so its pre-vote must also
// reach a quorum of each new configuration. Otherwise a node that reaches only the old quorum would keep failing in
// phase 1, and its Prepares would keep resetting the election timer of a node that could win.
//
// Another leader may have overwritten such a change, and the nodes that it would add may be gone. The replica therefore
// forgets the changes when it follows a leader, or after undecidedFor election timeouts.
type undecided struct {
	changes []configuration
	until   uint64 // tick at which to forget them
}

const undecidedFor = 8

// campaign starts an election when the election timeout expires, and resends the requests of an election in progress.
func (p *proposer) campaign() {
	p.election.checkCandidate()
	switch {
	case p.election.due():
		p.election.timedOut()
		p.startPreVote()
	case p.election.role == Probing && p.election.beatDue():
		p.sendPreVote()
	case p.election.role == Preparing:
		p.repeatPrepare()
	}
}

// startPreVote asks the other nodes whether an election could succeed, before using up a ballot and disrupting a
// working leader. Without a pre-vote, a partitioned node would depose the leader each time it reconnects.
func (p *proposer) startPreVote() {
	p.stepDown("its election failed")
	p.election.candidate = 0
	if p.election.leasedFrom(p.c.Self) {
		return // retry at the next tick
	}
	if p.defersToCurrent() {
		p.election.giveUpLeader()
		return // retry at the next tick
	}
	p.election.restart()
	if p.election.defersToPreferred(p.c.Self) {
		return
	}
	// Check the newest configuration for our removal, even if it has not taken effect here. It may never do so: the
	// leader stops sending to a removed member, which may then never learn the last slots of the old configuration.
	p.members.checkRemoved(&p.members.newest().Membership)
	next := p.ballots.next()
	p.election.giveUpLeader()
	stalled := p.disk.busy() && p.disk.stalled
	if stalled || p.members.onlyReads(p.self) {
		// These nodes send no pre-votes, which would wake a quiescent leader, or quiescent followers that take this node
		// for their leader. KindBack has the same effect.
		p.sendTo(p.members.voters, &wire.Message{Kind: wire.KindBack, Incarnations: p.incarnations.stamp}, 0)
	}
	if stalled || next == 0 || !p.members.mayLead() {
		return
	}
	for _, c := range p.undecided.changes {
		if c.Slot > p.learner.chosen && p.now < p.undecided.until {
			p.members.propose(c)
		}
	}
	p.election.role = Probing
	p.election.ballot = next
	p.grants.reset(p.election.ballot)
	p.event(Event{Kind: EventProbing, Ballot: p.election.ballot})
	p.sendPreVote()
	p.countPreVote(p.election.ballot, p.self)
}

func (p *proposer) sendPreVote() {
	p.election.beat = p.now
	p.members.introduce(p.members.voters, p.members.voters) // none of them has answered yet
	p.members.broadcast(&wire.Message{Kind: wire.KindProbe, Ballot: p.election.ballot,
		Incarnations: p.incarnations.stamp}, 0)
}

func (p *proposer) onPreVoteAck(m *wire.Message, from int) {
	if m.Granted {
		p.countPreVote(m.Ballot, from)
		return
	}
	// The node that refused our pre-vote is ahead of us, so we may be too far behind to be elected. Catch up from that
	// node, because we may be the only node that can reach a quorum (docs/reference/faults.md F4). Each further refusal
	// fetches more slots.
	if p.election.role == Probing && m.Ballot == p.election.ballot && m.Chosen > p.learner.chosen {
		p.learner.ask(m.From, min(m.Chosen, p.learner.chosen+fetchSlots))
	}
}

// countPreVote counts a granted pre-vote, and starts phase 1 once a phase 1 quorum has granted it. The same nodes must
// also form a phase 2 quorum, which may be larger. Otherwise this node could win the election but get nothing chosen,
// and would keep deposing a leader that can.
func (p *proposer) countPreVote(b wire.Ballot, from int) {
	if p.election.role == Probing && p.countGrant(b, from) && p.members.canChoose(p.grants.nodes) {
		p.startPrepare()
	}
}

// countGrant counts node i's grant of ballot b, and reports whether the grants now form a quorum in every
// configuration.
func (p *proposer) countGrant(b wire.Ballot, i int) bool {
	if b != p.grants.ballot {
		return false
	}
	twice := p.grants.add(b, i) - p.grants.nodes.size() // always 0, unless a test has planted a double-counting bug
	return p.hasQuorum(p.members.configs, twice) && p.hasQuorum(p.members.proposed, twice)
}

// hasQuorum reports whether the grants are a quorum in each of these configurations.
func (p *proposer) hasQuorum(configs []configuration, twice int) bool {
	for i := range configs {
		if c := &configs[i]; (p.grants.nodes&c.nodes).size()+twice < c.prepare {
			return false
		}
	}
	return true
}

// startPrepare starts phase 1 for all slots above the chosen prefix at once (Paxos Made Simple, section 3). The Prepare
// waits until our own promise is durable, so no ballot is ever used twice, even after a crash.
func (p *proposer) startPrepare() {
	if p.election.ballot <= p.acceptor.promised {
		p.stepDown("a higher ballot was promised")
		return
	}
	if p.election.leasedFrom(p.c.Self) {
		p.stepDown("it has granted a lease")
		return
	}
	p.members.dropProposed() // phase 1 finds out which changes are still undecided
	p.election.role, p.election.fruitless = Preparing, true
	p.preVoters = p.grants.nodes
	p.ballots.use(p.election.ballot)
	p.prepLSN = p.acceptor.promise(p.election.ballot)
	p.promises.restart()
	if !plant.Is(plant.PromisesCarriedOver) {
		p.grants.reset(p.election.ballot)
	}
	p.election.restart()
	p.event(Event{Kind: EventPreparing, Ballot: p.election.ballot, Slot: p.promises.from})
	for i := range p.peers {
		if p.members.voters.has(i) {
			p.askPromise(i)
		}
	}
	if plant.Is(plant.AnyBeforePromises) {
		p.members.broadcast(&wire.Message{Kind: wire.KindAny, Ballot: p.election.ballot, Slot: p.promises.from},
			p.prepLSN)
	}
}

// askPromise sends peer i a Prepare for the slots that its promise doesn't cover yet.
func (p *proposer) askPromise(i int) {
	if answer := &p.promises.parts[i]; i != p.self && !answer.complete {
		answer.asked = p.now
		p.send(p.nodes[i], &wire.Message{
			Kind: wire.KindPrepare, Ballot: p.election.ballot, Slot: answer.need, Incarnations: p.incarnations.stamp,
		}, p.prepLSN)
	}
}

// repeatPrepare resends the Prepare to nodes that have not replied within RetransmitTicks.
//
// It also sends a keep-alive, a Prepare that covers no slots, once per heartbeat interval to each node whose promise is
// complete. Otherwise that node could time out and start its own election while we are still collecting large promises
// from the others.
func (p *proposer) repeatPrepare() {
	onlyProposed := p.members.onlyProposed()
	for i := range p.peers {
		answer := &p.promises.parts[i]
		if onlyProposed.has(i) && !answer.complete && (p.now-answer.asked)%uint64(p.c.HeartbeatTicks) == 0 {
			p.members.tell(p.nodes[i]) // a joining node that has restarted may not know this candidate
		}
		switch {
		case i == p.self || !p.members.voters.has(i):
		case p.disk.durable < p.prepLSN:
			answer.asked = p.now // the first Prepare is still waiting for the disk, and a repeat would wait too
		case p.promises.overdue(i):
			silent := nodeSet(0).with(i)
			p.members.introduce(silent, silent) // node i may have missed both our addition and our pre-vote
			p.askPromise(i)
		case answer.complete && p.now-answer.asked >= uint64(p.c.HeartbeatTicks):
			answer.asked = p.now
			p.send(p.nodes[i], &wire.Message{Kind: wire.KindPrepare, Ballot: p.election.ballot, Slot: wire.SlotMax},
				p.prepLSN)
		}
	}
}

// ownPromiseDurable counts our own promise once it is durable.
func (p *proposer) ownPromiseDurable() {
	if p.election.role == Preparing && p.disk.durable >= p.prepLSN {
		p.countPromise(p.self)
	}
}

// awaits reports whether phase 1 still needs Promise m.
func (p *proposer) awaits(m *wire.Message, from int) bool {
	return p.election.role == Preparing && m.Ballot == p.election.ballot && !p.promises.parts[from].complete
}

// onPromise handles one message of a peer's promise, which may span several messages. If the peer's reply has ended
// without covering all slots, onPromise requests the rest.
func (p *proposer) onPromise(m *wire.Message, from int) {
	answer := &p.promises.parts[from]
	if l := p.leading; l != nil && m.Ballot == p.election.ballot {
		l.onLatePromise(m, from)
		return
	}
	if !p.awaits(m, from) {
		return
	}
	if m.Trimmed >= answer.need && !p.aux.nodes.has(from) {
		// The peer has trimmed slots that we need, so its promise does not count. For an auxiliary, checkHeld handles this
		// case. If the pre-vote had a quorum without the peer, the election goes on: a peer whose store hangs never sends
		// its snapshot. We ask for it all the same, because the disk of a node in that quorum may hang too.
		// If we have learned those slots meanwhile, no snapshot will come, and the next Prepare begins after them.
		if p.preVoters.has(from) || m.Trimmed <= p.learner.chosen {
			p.stepDown("it has prepared slots that a peer has only in a snapshot")
		}
		p.learner.catchUpWith(m)
		return
	}
	if !p.promises.collect(m, from) {
		return
	}
	if p.promises.bytes() > p.c.PromiseTotalMax {
		p.stepDown("the promises it collected are too large")
		p.learner.catchUpWith(m)
		return
	}
	if supplier := p.promises.supplier(from); supplier >= 0 {
		p.stepDown("it has no memory for the chosen slots in the promises")
		if p.peerIsAhead() { // each further Prepare of ours would put off that peer's own election
			p.election.letOthersLead()
		}
		p.promises.catchUpWith(supplier)
		return
	}
	p.election.restart() // a large promise must not time out while it makes progress
	switch {
	case answer.complete:
		p.countPromise(from)
	case answer.ended: // the peer's reply has ended, so request the remaining slots
		p.askPromise(from)
	}
}

// peerIsAhead reports whether a responsive main node has learned more slots than this replica.
func (p *proposer) peerIsAhead() bool {
	for i := range p.peers {
		peer := &p.peers[i]
		ahead := peer.prefix > p.learner.chosen && !p.aux.nodes.has(i)
		if ahead && !p.silent(i, peer.heard, uint64(p.c.ElectionTicks)) {
			return true
		}
	}
	return false
}

// countPromise counts node i's complete promise and makes this replica the leader once a quorum has promised.
func (p *proposer) countPromise(i int) {
	p.members.proposed = p.members.proposed[:0] // findChanges rebuilds the list below
	if !p.countGrant(p.election.ballot, i) {
		return
	}
	found, ok := p.promises.merge(p.grants.nodes.has(p.self))
	if !ok {
		p.stepDown("it is too far behind")
		return
	}
	if p.members.findChanges(found, p.promises.from, p.learner.chosen) && !p.hasQuorum(p.members.proposed, 0) {
		if j := p.knowsChosen(p.members.proposed[0].From); j >= 0 {
			// A peer already knows the outcome of this change, so catch up instead of waiting. The promises that we
			// lack may be from nodes that have since been removed and will never answer.
			p.members.dropProposed()
			p.stepDown("it has missed a membership change")
			p.election.letOthersLead()
			p.learner.ask(p.nodes[j], min(p.peers[j].prefix, p.learner.chosen+fetchSlots))
			return
		}
		for j := range p.peers {
			if p.members.voters.has(j) && p.promises.parts[j].asked == 0 {
				p.askPromise(j)
			}
		}
		return
	}
	p.mode.lead(found)
}

// knowsChosen returns the index of a peer that has promised and has learned slot s, or -1 if there is none.
func (p *proposer) knowsChosen(s wire.Slot) int {
	for i := range p.peers {
		if i != p.self && p.grants.nodes.has(i) && p.peers[i].prefix >= s {
			return i
		}
	}
	return -1
}

// newLeader makes this replica the leader. found is the number of slots that phase 1 has reported.
func (p *proposer) newLeader(found int) *leader {
	l := &leader{proposer: p, began: p.now, next: p.promises.from, inherited: p.members.newest().Slot == 0}
	p.election.role, p.election.leader, p.leading = Leader, p.c.Self, l
	p.election.noteLeader(p.c.Self)
	// Count our own promise, even if the peers' promises completed the quorum before we were told that it is durable.
	// It must be durable, because the Prepare was sent only after it. A later membership change may need it for its
	// quorum.
	p.grants.add(p.election.ballot, p.self)
	if p.c.Spread {
		p.led = p.election.ballot
	}
	for i := range p.peers {
		l.followers[i] = follower{seen: p.now, lacksSince: p.now, needsHeartbeat: true}
	}
	l.startStandby(p.promises.from + wire.Slot(found))
	return l
}

// onReject abandons our ballot because a peer has promised a higher one. During a pre-vote no node has been disrupted
// yet, so we retry immediately with a higher ballot. A candidate or leader steps down and waits for a random election
// timeout.
func (p *proposer) onReject(m *wire.Message) {
	if m.Ballot != p.election.ballot || p.election.role == Follower || m.Promised <= m.Ballot {
		return
	}
	if p.election.role == Probing {
		p.startPreVote()
		return
	}
	p.stepDown("a higher ballot was promised")
}

// uncount discards node i's promise and its reported chosen prefix.
func (p *proposer) uncount(i int) {
	p.grants.nodes = p.grants.nodes.without(i)
	if p.leading != nil {
		p.leading.followers[i].learned = 0
	}
}

// stepDown ends any pre-vote, phase 1 or leadership. Our votes for the values we proposed stay in the log, and the next
// leader determines whether those values are chosen.
func (p *proposer) stepDown(why string) {
	if p.election.role == Follower {
		return
	}
	if l := p.leading; l != nil {
		p.event(Event{Kind: EventLost, Ballot: p.election.ballot, Reason: why})
		p.reads.fail()
		l.endLease()
		l.abortChange(why)
		l.release()
		p.leading = nil
	}
	if p.election.role != Probing {
		p.undecided = undecided{p.members.proposed, p.now + undecidedFor*uint64(p.c.ElectionTicks)}
	}
	p.promises.drop()
	p.members.dropProposed()
	p.grants.reset(0)
	p.election.role, p.election.leader = Follower, 0
	p.election.restart()
}
