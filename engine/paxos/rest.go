package paxos

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// A replica needs ticks only while it waits for something. A node may have thousands of idle groups, and lets them
// rest: their time stands still until a message or a proposal arrives, and their leaders send no heartbeats. The node
// knows from the frames of all groups which other nodes are up.
//
//   - A follower rests while its leader's node is up. Ticks begin again when that node falls silent (PeerGone), or
//     the leader is removed, or shows that it has stepped down (abstains).
//   - A leader rests when every live node that it feeds has answered it and has learned all chosen slots. A node that
//     comes back (PeerBack) or looks for a leader gets heartbeats first.
//
// Without leases, safety does not depend on time, and so not on any of this.

// Restful reports whether this replica needs no ticks for now. up is the other nodes that are heard of. Ask again after
// each input, and when up has changed.
func (r *Replica) Restful(up []wire.NodeID) bool { return r.mode.restful(up) }

func (r multi) restful(up []wire.NodeID) bool {
	if r.c.Lease != 0 || r.aux.nodes != 0 || r.passive() || r.election.spread.farewell.at != 0 || !r.members.stable() {
		return false
	}
	if r.proposer.leading != nil {
		return r.proposer.leading.restful(up)
	}
	if r.election.role != Follower {
		return false
	}
	if r.members.removed || len(r.members.current().Members) == 0 && r.election.leader == 0 { // others call it, if anybody does
		return true
	}
	if !r.members.current().Has(r.election.leader) { // there is no leader, or it was removed and steps down without a word
		return false
	}
	from, upTo := r.source()
	return !r.election.doubted && r.election.ballot == r.acceptor.promised && (from == 0 || upTo <= r.learner.chosen) &&
		(slices.Contains(up, r.election.leader) || plant.Is(plant.RestsBesideDead))
}

func (l *leader) restful(up []wire.NodeID) bool {
	if l.inFlight() > 0 || len(l.pending) > 0 || l.learner.chosen < l.barrier || len(l.reads.queue) > 0 || l.disk.busy() || !l.learner.hasRoom() ||
		!l.inherited || l.change.on || l.members.joining != 0 || l.members.removed || l.handover.yields != 0 {
		return false
	}
	if f := l.members.favourite(); f != l.c.Self && slices.Contains(up, f) && l.now+l.election.spread.rested >= l.handover.due {
		return false // the wait for it has to begin, or has ended
	}
	here := nodeSet(0).with(l.self)
	for i, n := range l.nodes {
		if i == l.self || !l.members.fed().has(i) || !slices.Contains(up, n) {
			continue
		}
		if f := &l.followers[i]; f.seeks || f.crowded || l.peers[i].prefix != l.learner.chosen || l.now-f.seen >= uint64(aloneBeats*l.c.HeartbeatTicks) {
			return false
		}
		here = here.with(i)
	}
	return l.members.canChoose(here)
}

// AwaitsFavourite reports whether this replica leads, and waits for the time to hand over. If it rests, call Rested now and then.
func (r *Replica) AwaitsFavourite() bool {
	return r.proposer.leading != nil && r.proposer.leading.handover.steady != 0
}

// Rested tells how many ticks this replica has gone without. They count as waiting for the favourite, if that node is among those that are up.
// Thousands of groups that waited awake would keep their nodes so busy that no favourite ever seemed steady.
func (r *Replica) Rested(ticks uint64, up []wire.NodeID) {
	r.election.spread.rested += ticks
	if l := r.proposer.leading; l != nil && ticks > 0 {
		l.quick = 0
	}
	if r.AwaitsFavourite() && !slices.Contains(up, r.members.favourite()) {
		r.proposer.leading.handover = handover{}
	}
}

// recallTicks is how often a replica that leads no more says so again while it knows of no successor.
const recallTicks = 2 * farewellTicks

// recallTick repeats to resting followers that this replica no longer leads. The first message may be lost, and they
// won't notice by themselves while the node is up.
func (e *election) recallTick() {
	if e.c.Spread && e.role == Follower && e.leader == 0 && e.ballot.Node() == e.c.Self && e.now-e.beat >= recallTicks {
		e.beat = e.now
		e.members.broadcast(&wire.Message{Kind: wire.KindResign, Ballot: e.ballot}, 0)
	}
}

// PeerBack tells the replica that node n is heard of again after a while. If this replica leads, that one may have
// forgotten it.
func (r *Replica) PeerBack(n wire.NodeID) {
	r.begin()
	if i := r.index(n); i >= 0 && r.proposer.leading != nil {
		r.proposer.sought(i)
	}
}

// sought notes that node index i looks for a leader. A leader has to tell it who leads. A follower has to find out
// whether its own one still does.
func (p *proposer) sought(i int) {
	if p.leading != nil {
		p.leading.followers[i].seeks = true
	} else {
		p.election.doubted = true
	}
}

// abstains notes that node n is suspect or in a dispute. If it led, it has stepped down. It sends no probes, so nothing
// else wakes its followers.
func (e *election) abstains(n wire.NodeID) {
	if n == e.leader {
		e.doubted = true
	}
}
