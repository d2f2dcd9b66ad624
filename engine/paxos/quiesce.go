package paxos

import (
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file implements quiescence. A replica needs ticks only while it is waiting for something. A node may host
// thousands of idle groups, so it lets them quiesce: they get no ticks, and their leaders send no heartbeats, until a
// message or a proposal arrives. The node uses the traffic of all its groups to track which peers are up.
//
//   - A follower quiesces while its leader's node is up. It needs ticks again when that node stops responding
//     (PeerGone), when the leader is removed, or when a message shows that the leader has stepped down (notePassive).
//   - A leader quiesces when every live node that it replicates to has replied and has learned all chosen slots. A node
//     that returns (PeerBack) or looks for a leader gets heartbeats before the leader quiesces again.
//
// Groups with leases never quiesce. Without leases, safety does not depend on time, so quiescence cannot affect it.

// Restful reports whether this replica may quiesce, meaning that it needs no ticks for now. up lists the peers that are
// known to be up. Call it again after each input and whenever up changes.
func (r *Replica) Restful(up []wire.NodeID) bool { return r.mode.canQuiesce(up) }

func (r multi) canQuiesce(up []wire.NodeID) bool {
	if r.c.Lease != 0 || r.aux.nodes != 0 || r.passive() || !r.members.stable() || r.now < r.learner.servesUntil {
		return false
	}
	if r.proposer.leading != nil {
		return r.proposer.leading.canQuiesce(up)
	}
	if r.election.role != Follower || len(r.followerReads.tokens) > 0 {
		return false
	}
	if r.election.leader == 0 && (r.members.removed || len(r.members.current().Members) == 0) {
		// A removed or joining node only waits to be contacted. While it has a leader, the rules for any follower
		// apply, because a quorum may need a removed node until the removal takes effect.
		return true
	}
	if !r.members.current().Has(r.election.leader) {
		// There is no leader, or the leader was removed and will step down without notice.
		return false
	}
	from, upTo := r.source()
	return !r.election.leaderUncertain && r.election.ballot == r.acceptor.promised &&
		(from == 0 || upTo <= r.learner.chosen) &&
		(slices.Contains(up, r.election.leader) || plant.Is(plant.RestsBesideDead))
}

func (l *leader) canQuiesce(up []wire.NodeID) bool {
	if l.inFlight() > 0 || len(l.pending) > 0 || l.learner.chosen < l.barrier || len(l.reads.queue) > 0 ||
		l.disk.busy() || !l.learner.hasSpace() ||
		!l.inherited || l.change.on || l.members.joining != 0 || l.members.removed || l.resigning != nil {
		return false
	}
	if f := l.election.balanceTarget(); f != l.c.Self && slices.Contains(up, f) && l.election.elapsed() >= l.balanceDue {
		return false // stay awake to start or finish the timer for transferring leadership to node f
	}
	here := nodeSet(0).with(l.self)
	for i, n := range l.nodes {
		if i == l.self || !l.members.replicationTargets().has(i) || !slices.Contains(up, n) {
			continue
		}
		if f := &l.followers[i]; f.needsHeartbeat || f.logFull || l.peers[i].prefix != l.learner.chosen ||
			l.now-f.seen >= uint64(l.replyTicks(aloneBeats)) {
			return false
		}
		if l.owesOwnVote(i) {
			return false
		}
		here = here.with(i)
	}
	return l.members.canChoose(here)
}

// AwaitsFavourite reports whether this replica leads and is waiting to transfer leadership to the preferred leader. If
// the replica is quiescent meanwhile, the caller should call Rested periodically.
func (r *Replica) AwaitsFavourite() bool {
	return r.proposer.leading != nil && r.proposer.leading.balanceDue != 0
}

// Rested tells the replica how many ticks it skipped while quiescent. up lists the peers that are known to be up. If it
// includes the preferred leader, the skipped ticks count toward the wait before leadership is transferred to that node.
// Otherwise the wait starts over.
//
// Counting skipped ticks lets a group stay quiescent during the wait. Thousands of awake groups would keep the nodes so
// busy that no preferred leader would ever appear stable.
func (r *Replica) Rested(ticks uint64, up []wire.NodeID) {
	r.election.balancing.quiescedTicks += ticks
	if l := r.proposer.leading; l != nil && ticks > 0 {
		l.readQuorum = 0
	}
	if r.AwaitsFavourite() && !slices.Contains(up, r.election.balanceTarget()) {
		r.proposer.leading.balanceDue = 0
	}
}

// repeatResignTicks is the interval at which a former leader repeats its Resign while it knows of no successor.
const repeatResignTicks = 12

// repeatResignTick tells quiescent followers again that this replica no longer leads. The first message may have been
// lost, and the followers would not notice by themselves while this node is up.
//
// It sends Resign only for a ballot at which we have actually led. After a failed election, we may still become leader
// at the same ballot. A delayed Resign would then cancel lease grants that we rely on.
func (p *proposer) repeatResignTick() {
	e := p.election
	used := e.ballot != 0 && e.ballot == p.led || e.ballot.Node() == e.c.Self && plant.Is(plant.PreVoteResigned)
	if used && e.role == Follower && e.leader == 0 && e.now-e.beat >= repeatResignTicks {
		e.beat = e.now
		e.members.broadcast(&wire.Message{Kind: wire.KindResign, Ballot: e.ballot}, 0)
	}
}

// PeerBack tells the replica that node n is reachable again. If this replica leads, it sends heartbeats to n before it
// quiesces, because n may no longer know the leader.
func (r *Replica) PeerBack(n wire.NodeID) {
	r.begin()
	if i := r.index(n); i >= 0 && r.proposer.leading != nil {
		r.proposer.noteSeeksLeader(i)
	}
}

// noteSeeksLeader notes that the node with index i is looking for a leader. A leader must then send it a heartbeat, and
// a follower must stay awake to find out whether its own leader still leads.
func (p *proposer) noteSeeksLeader(i int) {
	if p.leading != nil {
		p.leading.followers[i].needsHeartbeat = true
	} else {
		p.election.leaderUncertain = true
	}
}

// notePassive notes that node n is recovering or checking for divergence. If n was the leader, it has stepped down. A
// passive node sends no pre-votes, so nothing else would wake its quiescent followers.
func (e *election) notePassive(n wire.NodeID) {
	if n == e.leader {
		e.leaderUncertain = true
	}
}
