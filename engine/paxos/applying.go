package paxos

import "github.com/paxbench/paxbench/wire"

// applying tracks whether the state machine keeps up with its work. The node that takes a command also answers it, so a
// leader whose state machine hangs stops the whole group, although it still sends heartbeats.
//
//   - A replica counts as behind if work has waited for its state machine for half an election timeout. It tells its
//     peers, and delays its own elections for a while so that another node wins.
//   - A leader steps down if work has waited for HangTicks while some peer was not behind. In ModeBasic and ModeFast,
//     where every node takes proposals, such a node stops taking them instead.
//
// If every state machine is behind, the leader stays. Safety does not depend on any of this.
type applying struct {
	mark    wire.Slot // the slot that must be applied to end the current measurement, or 0
	blocked bool      // see Replica.Blocked
	waited  int       // ticks since the current measurement began
	outdone int       // ticks of this measurement during which a peer could have taken over
	slow    bool      // the current or the previous measurement reached half an election timeout
	hung    bool      // the current or the previous measurement reached HangTicks

	deferred int  // ticks for which this replica has put off its election
	yielded  bool // this replica has stopped serving clients because its state machine hangs

	// repeat is how many times the HangTicks limit has been doubled, and yieldAt is the tick at which this replica last
	// gave up its clients. The limit doubles if that happens again soon, because the cause of a hang, such as a costly
	// query, may follow the clients from leader to leader.
	repeat  int
	yieldAt uint64
}

const (
	deferElections = 4  // how long a replica that is behind puts off its election, in multiples of ElectionTicks
	hangRepeatMax  = 2  // maximum number of times that the HangTicks limit doubles
	hangMemory     = 40 // time without a hang after which the limit is reset, in multiples of HangTicks

	hangReason = "its state machine hangs"
)

// Blocked tells the replica whether the state machine has been busy with a single piece of work since the previous
// tick. Call it before Tick. It reveals hangs that delay no slot, such as a query that never returns.
func (r *Replica) Blocked(blocked bool) { r.apply.blocked = blocked }

// behind reports whether the state machine is too far behind for this replica to make a good leader.
func (l *learner) behind() bool { return l.apply.slow || l.applyLags() }

// behindFlag returns 1 if the state machine is behind, and otherwise 0, for use in a message.
func (l *learner) behindFlag() uint32 {
	if l.behind() {
		return behindBit
	}
	return 0
}

// checkApply measures how long work waits for the state machine. If the wait is too long and a peer could serve the
// clients instead, this replica steps down or stops taking proposals.
func (r *Replica) checkApply() {
	a, limit := &r.apply, r.c.ElectionTicks/2
	if r.election.leader != 0 {
		a.deferred = 0
	}
	if r.learner.applied >= a.mark && !a.blocked {
		a.slow, a.hung = a.waited >= limit, a.waited >= r.c.HangTicks
		a.yielded = a.yielded && a.slow
		a.mark, a.waited, a.outdone = 0, 0, 0
		if r.learner.chosen > r.learner.applied {
			a.mark = r.learner.chosen
		}
		return
	}
	a.waited++
	a.slow, a.hung = a.slow || a.waited >= limit, a.hung || a.waited >= r.c.HangTicks
	if a.yielded && r.c.Mode == ModeBasic {
		a.yielded = r.anyProposer(false) // take proposals again if no other node can
		return
	}
	if !r.replaceable() {
		return
	}
	now := r.election.elapsed()
	if now-a.yieldAt > uint64(hangMemory*r.c.HangTicks) {
		a.repeat = 0
	}
	if a.outdone++; a.outdone < r.c.HangTicks<<a.repeat {
		return
	}
	a.yielded, a.outdone, a.yieldAt, a.repeat = true, 0, now, min(a.repeat+1, hangRepeatMax)
	if r.proposer.leading != nil {
		r.proposer.leading.resign(resignation{reason: hangReason})
	}
}

// replaceable reports whether this replica's clients could move to a peer whose state machine is not behind.
func (r *Replica) replaceable() bool {
	switch l := r.proposer.leading; {
	case l != nil:
		return l.bestSuccessor() != 0
	case r.c.Mode == ModeBasic:
		return r.anyProposer(true)
	case r.c.Mode == ModeFast:
		i := r.index(r.election.leader)
		return !r.apply.yielded && i >= 0 && !r.peers[i].behind
	}
	return false
}

// anyProposer reports whether some peer is able to take proposals in ModeBasic. If current is set, peers whose state
// machine is behind do not count.
func (r *Replica) anyProposer(current bool) bool {
	for i := range r.peers {
		if i != r.self && r.peerEligible(i) && !(current && r.peers[i].behind) {
			return true
		}
	}
	return false
}

// defersToCurrent reports whether this replica should delay its election by another tick because its state machine is
// behind. That lets a node that is not behind win. The total delay is limited, because there may be no such node.
func (p *proposer) defersToCurrent() bool {
	if !p.learner.behind() || !p.members.mayLead() || p.members.voters.size() == 1 ||
		p.apply.deferred >= deferElections*p.c.ElectionTicks {
		return false
	}
	p.apply.deferred++
	return true
}
