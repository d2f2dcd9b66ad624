package paxos

import (
	"math"

	"github.com/paxbench/paxbench/engine/paxos/lease"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// grantor grants leases to leaders, and remembers the last grant. While a lease lasts, no other node can have anything
// chosen. So the leader answers reads from its own state, without a round (Paxos Made Live, section 5.2, master leases).
//
//	leader of ballot b                                  follower
//	Heartbeat(b, stamp = own clock, span)           ->  promises nobody but the leader until own clock + span
//	counts on it until stamp + span - drift         <-  HeartbeatAck(b, the same stamp, span)
//
// It is PaxosLease (package lease) with the leadership as its first phase: the ballot was prepared already, so that a
// heartbeat is the request and its answer the grant, and nothing is sent that is not sent anyway. What the two share is
// in package lease: Grant, End, Until.
//
// # Why it is safe
//
// The leader holds the lease as long as so many nodes have granted it that no quorum of promises is left without one of
// them: n - prepare + 1, itself included (leaseUntil); with flexible quorums that may be one node, or all. It needs no
// grant of itself: before it promises anybody anything it ends its leadership, and its lease with it.
//
//  1. A granter promised nothing above b when it granted, or it would have refused the heartbeat, and promises nobody else
//     before its grant ends. That is later, in true time, than the leader stops counting on it (lease.End).
//  2. So until the lease ends there is no quorum of promises above b, no leader but this one, and nothing is chosen but what
//     it proposes. A vote for, or a heartbeat of, a higher ballot needs no check of its own: there is none before.
//  3. What was chosen at lower ballots is at most the barrier, and the lease says nothing before that is chosen.
//
// A granter that restarts has forgotten its grant. It promises nobody, itself included, until the longest that it can
// have granted is over (Grant.Wait), and needs no disk for that. That its promise of b may be gone as well (a
// HeartbeatAck does not wait for the record) changes nothing: the wait covers it. A node that is suspect does not
// answer heartbeats, so it grants nothing; what it granted before still binds it when it is healed.
//
// Clocks are monotonic, may show any time, and are bounded in how fast they run against each other (Config.LeaseDrift).
// Beyond the bound leases promise nothing, and everything else still holds: reads by Replica.Read do not look at a
// clock (docs/faults.md F8).
//
// # Who looks at the clock
//
// The core knows the time of the last call of Clock only. A process may stand still for any time after it (F9), so the
// caller that answers a read checks the clock itself, after reading the state: see Lease.
type grantor struct {
	span    int64 // Config.Lease
	now     int64 // of the last call of Clock
	grant   lease.Grant
	unknown bool // restarted, and the time is not known yet
}

func newGrantor(c *Config) grantor {
	return grantor{span: c.Lease, unknown: c.Lease > 0 && !c.Fresh && !plant.Is(plant.GrantForgotten)}
}

// Clock tells the time, in nanoseconds of a monotonic clock of any origin, not negative. Call it before stepping what
// came in. A time that is too early only makes our lease shorter and our grants longer. Without leases Clock does
// nothing.
func (r *Replica) Clock(now int64) { r.lease.setClock(now) }

func (g *grantor) setClock(now int64) {
	g.now = max(g.now, now)
	if g.unknown {
		g.unknown = false
		g.grant.Wait(g.now + g.span)
	}
}

// give grants the lease that heartbeat m asks for, and adds it to the answer.
func (g *grantor) give(m, ack *wire.Message) {
	span := min(int64(m.Span), g.span)
	if span <= 0 || g.unknown {
		return
	}
	g.grant.Give(m.From, m.Ballot, g.now+span)
	ack.Stamp, ack.Span = m.Stamp, uint64(span)
}

// blocks reports whether a grant, perhaps a forgotten one, forbids a promise to node n.
func (g *grantor) blocks(n wire.NodeID) bool {
	return g.span > 0 && (g.unknown || g.grant.Blocks(g.now, n))
}

// release ends the grant to node n, which no longer leads at ballot b.
func (g *grantor) release(n wire.NodeID, b wire.Ballot) { g.grant.Release(n, b) }

// askLease adds to a heartbeat the lease that it asks for.
func (l *leader) askLease(m *wire.Message) {
	if l.c.Lease > 0 {
		m.Stamp, m.Span = uint64(l.lease.now), uint64(l.c.Lease)
	}
}

// leaseGranted counts a grant. It ignores a stamp that was never given, and a span that was never asked for.
func (l *leader) leaseGranted(m *wire.Message, from int) {
	stamp, span := int64(m.Stamp), int64(m.Span)
	if span <= 0 || span > l.c.Lease || stamp > l.lease.now {
		return
	}
	drift := l.c.LeaseDrift
	if plant.Is(plant.LeaseWithoutDrift) {
		drift = 0
	}
	if plant.Is(plant.LeaseFromReceipt) {
		stamp = l.lease.now
	}
	l.tellEnd = true
	f := &l.followers[from]
	f.leased = max(f.leased, lease.End(stamp, span, drift))
}

// leaseUntil is until when this leader holds the lease. In every configuration that is or may come into force, so many
// nodes have granted it that each quorum of promises contains one of them.
func (l *leader) leaseUntil() int64 {
	return min(l.leasedIn(l.members.configs), l.leasedIn(l.members.proposed))
}

func (l *leader) leasedIn(configs []configuration) int64 {
	until := int64(math.MaxInt64)
	for c := range configs {
		m := &configs[c]
		ends := l.ends[:0]
		for i := range l.peers {
			switch {
			case !m.nodes.has(i):
			case i == l.self:
				ends = append(ends, math.MaxInt64)
			default:
				ends = append(ends, l.followers[i].leased)
			}
		}
		l.ends = ends
		if need := len(ends) - m.prepare + 1; need > 0 {
			until = min(until, lease.Until(ends, need))
		} else {
			until = 0 // a configuration of nobody
		}
	}
	return until
}

// endLease gives the lease up. If others have granted any, they are told, and need not wait for its end.
func (l *leader) endLease() {
	if l.tellEnd {
		l.members.broadcast(&wire.Message{Kind: wire.KindResign, Ballot: l.election.ballot}, 0)
	}
}

// Lease is the leader's lease, for callers that look at the clock themselves.
type Lease struct {
	Ballot wire.Ballot // of the leadership; 0: there is no lease
	Until  int64       // of the time of Clock
	From   wire.Slot   // the state must be of this slot or a later one
}

// Lease returns the lease that this replica holds, which may be over by now. There is none before the first slot of a
// new leader's own is chosen, because it doesn't know yet how far its predecessors got.
//
// To answer a read by lease, keep this order. After the read was asked for, note Ballot and From. Read the state once
// it has come to From. Then get Until, of the same Ballot, and after that the time. If that is before Until, no other
// leader has had anything chosen between the first step and the last. So the state held everything that anybody can
// have known to be chosen at the first step.
func (r *Replica) Lease() Lease { return r.mode.heldLease() }

func (r multi) heldLease() Lease {
	l := r.proposer.leading
	switch {
	case r.c.Lease == 0 || l == nil:
		return Lease{}
	case plant.Is(plant.LeaseBeforeBarrier):
		return Lease{r.election.ballot, l.leaseUntil(), r.learner.chosen}
	case r.learner.chosen < l.barrier:
		return Lease{}
	}
	return Lease{r.election.ballot, l.leaseUntil(), l.readSlot()}
}
