package sim

import (
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file checks leases (S12). Each node's clock is a function of the simulated time, so the simulator knows at every
// instant which nodes consider their lease valid.

// checkLeases checks that at most one node in each group holds a lease, and that the holder's reads would include every
// slot that a client has seen.
func (w *world) checkLeases() {
	if w.k.Lease == 0 {
		return
	}
	for g, o := range w.oracles {
		holder := wire.NodeID(0)
		for _, p := range w.procs {
			l, holds := p.holdsLease(g)
			if !holds {
				continue
			}
			if l.From < o.acked {
				w.fail("S12", p.id, l.From, "would serve a lease read at slot %d in group %d, but clients have seen slot %d",
					l.From, o.g, o.acked)
			}
			if holder != 0 {
				w.fail("S12", p.id, 0, "holds a lease in group %d while node %d also holds one", o.g, holder)
			}
			holder = p.id
			if now := (checkedLease{l.Ballot, l.Until, len(o.configs)}); now != o.checked {
				o.checked = now
				o.checkGrants(p, l, o.decides(o.prefix+1))
				o.checkGrants(p, l, o.newest())
			}
			if o.leased != p.id {
				o.leased = p.id
				w.counts["leases"]++
			}
		}
	}
}

// checkedLease identifies the last lease whose grants the oracle has checked, so that it does not repeat the check.
// configs is the number of configurations at that time.
type checkedLease struct {
	ballot  wire.Ballot
	until   int64
	configs int
}

// holdsLease returns p's lease for the group with index g, and reports whether p may currently serve reads under it.
func (p *proc) holdsLease(g int) (l paxos.Lease, holds bool) {
	l, holds = p.publishedLease(g)
	return l, holds && p.d.Err() == nil
}

// publishedLease is like holdsLease, but it includes a node that is shutting down.
func (p *proc) publishedLease(g int) (l paxos.Lease, holds bool) {
	if p.d == nil || p.reps[g].d == nil {
		return l, false
	}
	l = p.reps[g].d.Lease()
	return l, l.Ballot != 0 && p.clock() < l.Until
}

// checkNoOlderLease is called when p wins an election at ballot b. It checks that no other node holds a lease for a
// lower ballot, because that node's reads would miss the values chosen under p. A lease for a higher ballot is
// harmless: a quorum has promised that ballot, so none of p's proposals can be chosen.
func (w *world) checkNoOlderLease(p *proc, o *oracle, b wire.Ballot) {
	for _, q := range w.procs {
		if q == p {
			continue
		}
		if l, holds := q.holdsLease(int(o.g) - 1); holds && l.Ballot < b {
			w.fail("S12", p.id, 0, "leads group %d at ballot %v while node %d holds the lease of ballot %v", o.g, b,
				q.id, l.Ballot)
		}
	}
}

// grant is the latest lease that a node has granted.
type grant struct {
	ballot wire.Ballot
	until  float64 // in virtual time
}

// leaseRequest identifies a heartbeat that asks for a lease.
type leaseRequest struct {
	ballot wire.Ballot
	stamp  uint64
}

// noteLeaseRequest is called for each frame that arrives at p. It records lease requests and pre-votes for the oracle's
// lease checks.
func (p *proc) noteLeaseRequest(kind wire.Kind, f *wire.Buffer) {
	var m wire.Message
	if p.w.k.Lease == 0 || kind != wire.KindHeartbeat && kind != wire.KindProbe || wire.DecodeMessage(f, &m) != nil ||
		m.Group == 0 || int(m.Group) > len(p.reps) {
		return
	}
	if r := p.reps[m.Group-1]; kind == wire.KindProbe {
		r.preVotes = append(r.preVotes, m.Ballot)
	} else if m.Span != 0 {
		r.leaseRequests = append(r.leaseRequests, leaseRequest{m.Ballot, m.Stamp})
	}
}

// startTurn is called before a loop iteration, and records the start time of each lease grant. A grant starts in the
// iteration that handles the request. The reply may be sent much later, behind messages that wait for a stalled disk.
func (r *replica) startTurn() {
	for _, q := range r.leaseRequests {
		if r.grantedAt == nil {
			r.grantedAt = map[leaseRequest]int64{}
		}
		if _, ok := r.grantedAt[q]; !ok {
			r.grantedAt[q] = r.p.w.now
		}
	}
	r.leaseRequests = r.leaseRequests[:0]
	if !r.p.joined() || r.o.boundByGrant(r.p) {
		r.preVotes = r.preVotes[:0]
	}
	r.inTurn = true
}

// endTurn is called after a loop iteration. It keeps the pre-votes that are still unanswered, because their replies may
// be waiting for a sync.
func (r *replica) endTurn() {
	r.heldPreVotes = append(r.heldPreVotes, r.preVotes...)
	r.preVotes, r.inTurn = r.preVotes[:0], false
}

// boundByGrant reports whether p's latest grant currently forbids it to support an election.
func (o *oracle) boundByGrant(p *proc) bool {
	g := o.grants[p.id]
	return float64(o.w.now)+rounding < g.until && o.resigned[g.ballot.Node()] < g.ballot &&
		!p.lossState.unawareIn(o.g)
}

// predatesGrant is called for each pre-vote reply. It reports whether the node decided on the reply before it granted a
// lease, in which case the reply is not a violation. This happens on a joining node, which holds its messages until its
// first sync, so that a later lease grant can overtake them. It is as harmless as a network delay, because a pre-vote
// promises nothing and the Prepare is still checked against the grant. Each recorded pre-vote excuses only one reply.
func (r *replica) predatesGrant(m *wire.Message) bool {
	list := &r.heldPreVotes
	if r.inTurn {
		list = &r.preVotes
	}
	i := slices.Index(*list, m.Ballot)
	if i >= 0 {
		*list = slices.Delete(*list, i, i+1)
	}
	return i >= 0 && !r.inTurn
}

// rounding is the error, in nanoseconds, allowed for converting between the clocks of nodes.
const rounding = 1000

// checkGrants checks that no other leader can be elected during p's lease l. Every phase 1 quorum of configuration m
// must contain either p or a voter whose grant lasts until the lease ends.
func (o *oracle) checkGrants(p *proc, l paxos.Lease, m *wire.Membership) {
	end, free := (float64(l.Until)-float64(p.origin))/p.rate, 0
	for _, x := range m.Members {
		if g := o.grants[x.Node]; x.Node != p.id && (g.ballot != l.Ballot || g.until+rounding < end) {
			free++
		}
	}
	if prepare, _ := o.sizes(m); free >= prepare {
		o.w.fail("S12", p.id, m.From, "holds a lease in group %d, but %d of the voters %v could elect another leader before it ends",
			o.g, free, memberIDs(m))
	}
}

// checkLeaseOnSend checks that the lease that p has published is consistent with a message that p is sending. The
// simulator runs a loop iteration as one step, but on a real node a lease read can run in the middle of it. The node
// must therefore update its published lease before it sends the message.
func (o *oracle) checkLeaseOnSend(p *proc, to wire.NodeID, m *wire.Message) {
	if promised := o.known(p.disk).promise; m.Kind == wire.KindResign && m.Ballot > promised {
		o.w.fail("S12", p.id, 0, "resigns ballot %v, at which it may still lead: its promise is %v", m.Ballot, promised)
	}
	if o.w.k.Lease == 0 {
		return
	}
	g := o.grants[p.id]
	// A joining node's Probe may have waited for a sync since before the grant. proc.event has checked its start.
	excused := m.Kind == wire.KindProbeAck && p.reps[o.g-1].predatesGrant(m) ||
		m.Kind == wire.KindProbe && p.joined() && !p.reps[o.g-1].inTurn
	switch {
	case m.Kind == wire.KindHeartbeatAck && m.Span != 0 && m.Ballot >= g.ballot && !p.lossState.unawareIn(o.g):
		from, ok := p.reps[o.g-1].grantedAt[leaseRequest{m.Ballot, m.Stamp}]
		if !ok {
			from = o.w.now
		}
		if until := float64(from) + float64(m.Span)/p.rate; m.Ballot > g.ballot || until > g.until {
			o.grants[p.id] = grant{m.Ballot, until}
		}
	case m.Kind == wire.KindResign:
		o.resigned[p.id] = max(o.resigned[p.id], m.Ballot)
	case m.Kind == wire.KindProbe, m.Kind == wire.KindProbeAck && m.Granted && to != g.ballot.Node():
		if o.boundByGrant(p) && !excused {
			o.w.fail("S12", p.id, 0, "supports an election with %v, but its grant for the lease of ballot %v has not expired",
				m.Kind, g.ballot)
		}
	case (m.Kind == wire.KindPromise || m.Kind == wire.KindPrepare) && m.Ballot > g.ballot && float64(o.w.now) < g.until:
		holder := o.w.proc(g.ballot.Node())
		if l, holds := holder.holdsLease(int(o.g) - 1); holds && l.Ballot == g.ballot && m.Ballot.Node() != holder.id {
			o.w.fail("S12", p.id, 0, "sends %v at ballot %v, but its grant for the lease of ballot %v has not expired",
				m.Kind, m.Ballot, g.ballot)
		}
	}
	l, holds := p.publishedLease(int(o.g) - 1)
	switch {
	case !holds:
	case m.Chosen > o.pastJump(l.From):
		o.w.fail("S12", p.id, m.Chosen, "%v reports the slot as chosen, but a lease read would still be served at slot %d",
			m.Kind, l.From)
	case m.Kind == wire.KindResign && m.Ballot >= l.Ballot, m.Kind == wire.KindHeartbeatAck:
		o.w.fail("S12", p.id, 0, "sends %v at ballot %v while it still serves reads under the lease of ballot %v", m.Kind,
			m.Ballot, l.Ballot)
	case m.Kind == wire.KindAccept && m.Value.IsMembers() && m.Ballot == l.Ballot && m.Slot > o.prefix:
		if next := m.Value.Membership(); next.Base == o.newest().Slot && m.Slot >= o.newest().From {
			o.checkGrants(p, l, &next)
		}
	}
}
