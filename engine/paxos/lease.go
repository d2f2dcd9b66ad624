package paxos

import (
	"math"

	"github.com/paxbench/paxbench/engine/internal/lease"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// grantor grants leases to leaders and remembers the latest grant. While a leader holds the lease, no other node can
// get a value chosen, so the leader can serve reads from its own state without a round of messages (Paxos Made Live,
// section 5.2, master leases).
//
//	leader of ballot b                            follower
//	Heartbeat(b, stamp = own clock, span)     ->  promises no other node until own clock + span
//	relies on it until stamp + span - drift   <-  HeartbeatAck(b, the same stamp, span)
//
// This is PaxosLease (package lease) with the leader's election serving as its first phase. The ballot is already
// prepared, so a heartbeat is the request and its reply is the grant, and no extra messages are needed. The shared code
// is lease.Grant, lease.End and lease.Until.
//
// # Why it is safe
//
// The leader holds the lease while every possible phase 1 quorum contains a node that has granted it. That takes n -
// prepare + 1 nodes including the leader (see leaseUntil), which with flexible quorums may be anything from one node to
// all of them. The leader needs no explicit grant from itself, because it gives up its leadership and its lease before
// it promises another ballot.
//
//   - A follower that grants the lease has promised nothing above b, or it would have rejected the heartbeat. It
//     promises no other node until its grant ends. In real time that is after the leader stops relying on the grant
//     (lease.End).
//   - Until the lease ends, therefore, no ballot above b has a quorum of promises, there is no newer leader, and only
//     this leader's proposals are chosen. Accepts and heartbeats at a higher ballot need no lease check, because they
//     cannot exist without such a quorum.
//   - Every value chosen at a lower ballot is in a slot before the barrier, and the lease is not used until the barrier
//     is chosen.
//
// A Resign ends the grants for its ballot and all lower ones, however late it arrives. A node therefore sends Resign
// only for a ballot that it has led at, because it never leads at that ballot again.
//
// A follower that restarts has forgotten its grant. It makes no promise, not even to itself, until the longest grant it
// could have given has expired (Grant.Wait), so grants need not be stored on disk. The follower may also have forgotten
// its promise of b, because a HeartbeatAck does not wait for that record. The same wait makes this safe.
//
// A recovering node does not reply to heartbeats and so grants nothing, but its earlier grant still binds it after
// recovery.
//
// Clocks must be monotonic and their rates must differ by no more than Config.LeaseDrift allows. Their absolute values
// do not matter. If the drift exceeds that bound, lease reads may be stale, but all other guarantees hold: Replica.Read
// does not use a clock (docs/reference/faults.md F8).
//
// # Who checks the clock
//
// The core knows only the time passed to the last call of Clock. The process may be paused for any length of time after
// that call (F9), so the caller that serves a read must check the clock itself, after reading the state. See
// Replica.Lease.
type grantor struct {
	span    int64 // Config.Lease
	now     int64 // time passed to the last call of Clock
	grant   lease.Grant
	unknown bool // a lease granted before a restart may still be valid; cleared by the first Clock call
}

func newGrantor(c *Config) grantor {
	// A joining node may be a read replica that has started over, and whose last grant counts once it is promoted.
	mayHaveGranted := !c.Fresh || c.Join
	return grantor{span: c.Lease, unknown: c.Lease > 0 && mayHaveGranted && !plant.Is(plant.GrantForgotten)}
}

// Clock sets the current time, in non-negative nanoseconds of a monotonic clock with any origin. Call it after
// receiving messages and before passing them to Step. Clock has no effect unless leases are enabled.
func (r *Replica) Clock(now int64) { r.lease.setClock(now) }

func (g *grantor) setClock(now int64) {
	g.now = max(g.now, now)
	if g.unknown {
		g.unknown = false
		g.grant.Wait(g.now + g.span)
	}
}

// give grants the lease that heartbeat m requests and adds the grant to ack.
func (g *grantor) give(m, ack *wire.Message) {
	span := min(int64(m.Span), g.span)
	if span <= 0 || g.unknown {
		return
	}
	g.grant.Give(m.From, m.Ballot, g.now+span)
	ack.Stamp, ack.Span = m.Stamp, uint64(span)
}

// blocks reports whether a grant, including one possibly forgotten in a restart, forbids a promise to node n.
func (g *grantor) blocks(n wire.NodeID) bool {
	return g.span > 0 && (g.unknown || g.grant.Blocks(g.now, n))
}

// leaseWithholdsPromise reports whether this replica must ignore Prepare m because it has granted a lease to another
// node, even though it has already promised m's ballot. That happens after recovery, when a replica adopts its peers'
// highest promise. The candidate with that ballot may still need this replica for its quorum, so answering could elect
// it during the lease. If the sender already leads at that ballot, answering is safe.
func (r *Replica) leaseWithholdsPromise(m *wire.Message) bool {
	leads := r.election.leader == m.From && r.election.ballot == m.Ballot
	return m.Ballot == r.acceptor.promised && !leads && r.lease.blocks(m.From)
}

// doubtFresh is called when a replica that started as a new node stops voting, for example to recover. It may have
// granted a lease before its directory was wiped. Like any restarted replica, it must therefore wait until such a grant
// would have expired.
func (g *grantor) doubtFresh() { g.unknown = g.span > 0 }

// release ends the grant to node n, which no longer leads at ballot b.
func (g *grantor) release(n wire.NodeID, b wire.Ballot) { g.grant.Release(n, b) }

// askLease adds a lease request to heartbeat m.
func (l *leader) askLease(m *wire.Message) {
	if l.c.Lease > 0 {
		m.Stamp, m.Span = uint64(l.lease.now), uint64(l.c.Lease)
	}
}

// leaseGranted counts a follower's grant. It ignores a grant whose stamp is in the future or whose span is longer than
// requested.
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
	l.announceResign = true
	f := &l.followers[from]
	f.leased = max(f.leased, lease.End(stamp, span, drift))
}

// leaseUntil returns the time until which this leader holds the lease. Until then, every phase 1 quorum of every
// current, upcoming or proposed configuration contains a node whose grant is still valid.
func (l *leader) leaseUntil() int64 {
	switch {
	case plant.Is(plant.LeaseIgnoresProposed):
		return l.leasedIn(l.members.configs)
	case plant.Is(plant.LeaseIgnoresUpcoming):
		return min(l.leasedIn(l.members.configs[:1]), l.leasedIn(l.members.proposed))
	}
	return min(l.leasedIn(l.members.configs), l.leasedIn(l.members.proposed))
}

func (l *leader) leasedIn(configs []configuration) int64 {
	until := int64(math.MaxInt64)
	for c := range configs {
		m := &configs[c]
		ends := l.ends[:0]
		for i := range l.peers {
			switch {
			case !m.nodes.has(i) && !plant.Is(plant.LeaseFromAnyNode):
			case i == l.self:
				ends = append(ends, math.MaxInt64)
			default:
				ends = append(ends, l.followers[i].leased)
			}
		}
		l.ends = ends
		if need := m.nodes.size() - m.prepare + 1; need > 0 {
			until = min(until, lease.Until(ends, need))
		} else {
			until = 0 // the configuration has no members
		}
	}
	return until
}

// endLease gives up the lease. It notifies the followers if any have granted it, so that they need not wait for it to
// expire.
func (l *leader) endLease() {
	if l.announceResign {
		l.members.broadcast(&wire.Message{Kind: wire.KindResign, Ballot: l.election.ballot}, 0)
	}
}

// Lease describes the leader's lease. The caller must check it against the clock.
type Lease struct {
	Ballot wire.Ballot // the leader's ballot, or 0 if there is no lease
	Until  int64       // expiry, on the clock passed to Replica.Clock
	From   wire.Slot   // a read must see the state at this slot or a later one
}

// Lease returns the lease that this replica holds, which may already have expired. A new leader has no lease until its
// barrier slot is chosen, because until then it does not know how far its predecessors got.
//
// To serve a read under the lease, follow these steps in order:
//
//  1. After the read arrives, call Lease and note Ballot and From.
//  2. Wait until the state has reached slot From, and read it.
//  3. Call Lease again and check that Ballot is unchanged.
//  4. Read the clock and check that the time is before Until.
//
// If both checks pass, no other leader got a value chosen during these steps. The state therefore included every slot
// that any node could have known to be chosen when the read arrived.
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
