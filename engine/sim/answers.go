package sim

import (
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file checks that a node counts only the right nodes' replies when it wins an election or confirms a read.
// Counting a wrong node rarely leads to a lost write or a stale read within one schedule, so checking only the results
// would miss such bugs.

// nodeSet is a set of node IDs below 64.
type nodeSet uint64

func (s nodeSet) with(id wire.NodeID) nodeSet { return s | 1<<id }

func (s nodeSet) has(id wire.NodeID) bool { return s&(1<<id) != 0 }

// voters returns how many of m's voting members are in the set.
func (s nodeSet) voters(m *wire.Membership) (n int) {
	for _, x := range m.Members {
		n += int(s >> x.Node & 1)
	}
	return n
}

// link is one direction of the connection between two nodes.
type link struct{ from, to wire.NodeID }

// indexRequest identifies a follower's request for a read index.
type indexRequest struct {
	node   wire.NodeID
	number uint64
}

// noteAnswer records the promises, read confirmations and read indexes that p sends.
// It skips a node that has lost votes without
// knowing it. If a leader relies on such a node's reply, its quorum then comes up short in the oracle's checks.
func (o *oracle) noteAnswer(p *proc, to wire.NodeID, m *wire.Message) {
	switch {
	case m.Kind == wire.KindReadIndex:
		if request := (indexRequest{p.id, m.Round}); o.indexAsked[request] == 0 {
			o.indexAsked[request] = o.w.events
		}
	case m.Kind == wire.KindReadIndexAck:
		o.indexGiven[link{p.id, to}] = max(o.indexGiven[link{p.id, to}], o.indexAsked[indexRequest{to, m.Round}])
	case p.lossState.unawareIn(o.g):
	case m.Kind == wire.KindPromise && o.w.k.Mode == paxos.ModeMulti:
		o.promisers[m.Ballot] = o.promisers[m.Ballot].with(p.id)
	case m.Kind == wire.KindHeartbeatAck:
		if r := p.reps[o.g-1]; p.lossState.recovering>>o.g&1 == 1 && r.d != nil && r.d.Status().Suspect != "" {
			o.w.fail("S10", p.id, 0, "answers a heartbeat while it is recovering")
		}
		if m.Round != 0 {
			o.confirmed[link{p.id, to}] = o.w.events
		}
	}
}

// checkElected checks that a new leader has the promises of a phase 1 quorum of voters (S13).
func (o *oracle) checkElected(p *proc, b wire.Ballot, barrier wire.Slot) {
	r := p.reps[o.g-1]
	if o.w.k.Mode != paxos.ModeMulti || r.d == nil {
		return
	}
	if r.rolledBackToAlone() {
		o.w.leavePromises(rollbacksToAlone)
		return
	}
	o.barriers[b] = barrier
	promised := o.promisers[b]
	if !p.lossState.unawareIn(o.g) {
		promised = promised.with(p.id)
	}
	for _, m := range r.d.Memberships() {
		if need, _ := o.sizes(&m); promised.voters(&m) < need {
			o.w.fail("S13", p.id, m.From, "leads at ballot %v with the promises of %d intact nodes of %v, but needs %d", b,
				promised.voters(&m), memberIDs(&m), need)
		}
	}
}

// arrival records the state of a group at the moment when a read reached a node.
type arrival struct {
	event   int
	config  int       // index of the newest configuration
	applied wire.Slot // highest slot that any node had applied
}

func (o *oracle) arrival() arrival { return arrival{o.w.events, len(o.configs) - 1, o.model.slot} }

// checkRead checks a read that node p has answered in a linearizable mode (S10). The answer must include every slot
// that any node had applied when the read arrived, because a client may have seen it. It must also include the first
// slot that the answering leader proposed, because until then that leader cannot know how far its predecessors got.
// Unless a lease covers the read, a quorum must have confirmed it to that leader.
func (o *oracle) checkRead(p *proc, at arrival, a *wire.Answers, mode wire.QueryMode) {
	if need := max(at.applied, o.barriers[a.Epoch]); a.Slot < need {
		o.w.fail("S10", p.id, a.Slot, "answers a read from slot %d, but it must wait for slot %d", a.Slot, need)
	}
	if leader := a.Epoch.Node(); o.w.k.Mode == paxos.ModeMulti && leader != p.id {
		o.w.counts["reads on followers"]++
		if o.indexGiven[link{leader, p.id}] < at.event {
			o.w.fail("S10", p.id, a.Slot, "answers a read with a read index that it requested before the read arrived")
		}
		o.checkConfirmed(o.w.proc(leader), at)
		return
	}
	// A slow query needs the lease when it is queued, and may be answered long afterwards.
	_, holds := p.publishedLease(int(o.g) - 1)
	if mode != wire.QueryLease || !holds && p.reps[o.g-1].slowUnderLease < at.event {
		o.checkConfirmed(p, at)
	}
}

// checkConfirmed checks that a quorum of voters has replied to node p since a linearizable read arrived there (S10).
// The quorum must belong to the configuration that was newest when the read arrived, or to a later one.
func (o *oracle) checkConfirmed(p *proc, at arrival) {
	answered := nodeSet(0).with(p.id)
	for _, q := range o.w.procs {
		if o.confirmed[link{q.id, p.id}] >= at.event {
			answered = answered.with(q.id)
		}
	}
	if !slices.ContainsFunc(o.configs[at.config:], func(m wire.Membership) bool {
		prepare, need := o.sizes(&m)
		if o.w.k.Mode != paxos.ModeMulti {
			need = prepare
		}
		return answered.voters(&m) >= need
	}) {
		m := &o.configs[at.config]
		o.w.fail("S10", p.id, 0, "answers a linearizable read that only %d of the voters %v have confirmed",
			answered.voters(m), memberIDs(m))
	}
}
