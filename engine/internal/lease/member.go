package lease

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Config configures a member. All times are in nanoseconds, on the clock passed to Tick.
type Config struct {
	Group    wire.GroupID  // group that the members belong to
	Resource wire.Slot     // identifies the lease within the group, starting at 1
	Self     wire.NodeID   // this member's ID
	Nodes    []wire.NodeID // all members, including Self, in ascending order; the same on every member

	Span  int64  // length of a lease on an acceptor's clock; the same on every member
	Drift int64  // how far two clocks may diverge during one Span (see func Drift); default Span/8
	Retry int64  // minimum retry delay; the delay is random in [Retry, 2*Retry); default Span/4
	Life  uint64 // run ID: a nonzero random number that differs at each start

	// Fresh asserts that no member with this ID has run before, so the member skips the waiting period that follows a
	// restart.
	Fresh bool
}

func (c Config) withDefaults() Config {
	c.Drift = cmp.Or(c.Drift, (c.Span+7)/8)
	c.Retry = cmp.Or(c.Retry, max(c.Span/4, 1))
	return c
}

// Validate returns an error that lists every problem with the configuration, or nil.
func (c Config) Validate() error {
	c = c.withDefaults()
	var errs []error
	fault := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf("lease: "+format, args...))
		}
	}
	fault(c.Group == 0 || c.Resource == 0, "group %d, resource %d: both must be at least 1", c.Group, c.Resource)
	fault(len(c.Nodes) == 0 || len(c.Nodes) > wire.NodesMax ||
		!slices.IsSorted(c.Nodes), "nodes %v: need 1 to %d in ascending order", c.Nodes, wire.NodesMax)
	fault(!slices.Contains(c.Nodes, c.Self), "node %d is not among the nodes %v", c.Self, c.Nodes)
	fault(c.Span < 2 || c.Span > wire.LeaseSpanMax/2, "a span of %d ns: need 2 to %d", c.Span,
		int64(wire.LeaseSpanMax/2))
	fault(c.Drift < 0 || c.Drift >= c.Span, "a drift of %d ns: need at least 0 and less than the span of %d ns",
		c.Drift, c.Span)
	fault(c.Retry < 1, "retries after %d ns: need 1 or more", c.Retry)
	fault(c.Life == 0, "Config.Life is 0: need a random run ID that differs at each start")
	return errors.Join(errs...)
}

// Outgoing is a message to a member.
type Outgoing struct {
	To wire.NodeID
	M  wire.Message
}

// Member is one node's acceptor and proposer for a lease. It is not safe for concurrent use.
type Member struct {
	c   Config
	now int64
	rng uint64

	// Acceptor state.
	promised wire.Ballot
	grant    Grant

	// Proposer state.
	wanted  bool
	counter uint32 // highest ballot counter seen
	round   round
	next    int64 // time at which to start the next round
	until   int64 // time at which this member's lease expires
	won     wire.Ballot

	out []Outgoing
}

// round is an attempt to acquire or renew the lease.
type round struct {
	ballot      wire.Ballot // 0 if no round is in progress
	began       int64       // time at which Prepare was sent
	proposeSent bool        // whether Propose has been sent
	proposed    int64       // time at which Propose was sent
	promises    map[wire.NodeID]bool
	votes       map[wire.NodeID]bool

	published bool // set by tests to count old promises, as the paper does
}

// New returns a member whose clock reads now. It panics if the configuration is invalid.
func New(c Config, now int64) *Member {
	if err := c.Validate(); err != nil {
		panic("BUG: " + err.Error())
	}
	c = c.withDefaults()
	m := &Member{c: c, now: now, rng: c.Life}
	if !c.Fresh {
		m.grant.Wait(now + 2*c.Span)
	}
	return m
}

// Acquire makes the member keep trying to acquire and renew the lease until Release is called.
func (m *Member) Acquire() {
	if !m.wanted {
		m.wanted, m.next = true, m.now
	}
}

// Release stops acquiring the lease. If the member holds the lease, it gives it up and notifies the other members.
func (m *Member) Release() {
	if m.until > m.now {
		m.broadcast(wire.Message{Step: wire.LeaseRelease, Ballot: max(m.won, m.round.ballot), Owner: m.c.Self})
	}
	m.wanted, m.until, m.round = false, 0, round{published: m.round.published}
}

// Until returns the time at which this member's lease expires, on its own clock, or 0 if it holds no lease. Callers
// must compare it with the clock after the action that relies on the lease.
func (m *Member) Until() int64 { return m.until }

// Output returns the messages to send. The result is valid until the next call.
func (m *Member) Output() []Outgoing {
	out := m.out
	m.out = nil
	return out
}

// waiting reports whether the member may still be bound by promises that it made before a restart.
func (m *Member) waiting() bool { return m.now < m.grant.wait }

// Tick reports the current time to the member.
func (m *Member) Tick(now int64) {
	m.now = max(m.now, now)
	if m.until <= m.now {
		m.until = 0
	}
	if m.round.ballot != 0 && m.over() {
		m.giveUp()
	}
	if m.wanted && m.round.ballot == 0 && m.now >= m.next && !m.waiting() {
		m.startRound()
	}
}

// over reports whether the round has expired, because its promises are too old or its lease has ended.
func (m *Member) over() bool {
	r := &m.round
	switch {
	case r.proposeSent:
		return m.now >= m.end()
	case r.published:
		return m.now >= r.began+8*m.c.Span // even the paper's proposer must retry eventually
	}
	return m.now >= End(r.began, m.c.Span, m.c.Drift)
}

// end returns the time at which the current round's lease expires.
func (m *Member) end() int64 { return End(m.round.proposed, m.c.Span, m.c.Drift) }

func (m *Member) giveUp() {
	m.round = round{published: m.round.published}
	m.scheduleRetry()
}

// scheduleRetry schedules the next round after a random delay, so that competing proposers do not collide forever.
func (m *Member) scheduleRetry() {
	m.rng += 0x9e3779b97f4a7c15 // splitmix64
	z := (m.rng ^ m.rng>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	m.next = m.now + m.c.Retry + int64((z^z>>31)%uint64(m.c.Retry))
}

// startRound starts a round with a new ballot.
func (m *Member) startRound() {
	m.counter++
	m.round = round{
		ballot: wire.NewBallot(m.counter, m.c.Self), began: m.now, published: m.round.published,
		promises: map[wire.NodeID]bool{}, votes: map[wire.NodeID]bool{},
	}
	m.scheduleRetry()
	m.broadcast(wire.Message{Step: wire.LeasePrepare, Ballot: m.round.ballot})
}

// broadcast sends msg to every member. This member handles its own copy immediately.
func (m *Member) broadcast(msg wire.Message) {
	for _, n := range m.c.Nodes {
		m.send(n, msg)
	}
}

func (m *Member) send(to wire.NodeID, msg wire.Message) {
	msg.Kind, msg.Group, msg.From, msg.Slot, msg.Span = wire.KindLease, m.c.Group, m.c.Self, m.c.Resource,
		uint64(m.c.Span)
	if msg.Life == 0 {
		msg.Life = m.c.Life
	}
	if to == m.c.Self {
		m.Step(&msg)
		return
	}
	m.out = append(m.out, Outgoing{to, msg})
}

// Step handles a message. It ignores messages that are invalid, concern another resource or come from a non-member.
func (m *Member) Step(msg *wire.Message) {
	if msg.Kind != wire.KindLease || msg.Group != m.c.Group || msg.Slot != m.c.Resource ||
		!slices.Contains(m.c.Nodes, msg.From) || m.waiting() {
		return
	}
	if msg.Promised.Counter() > m.counter+wire.BallotJumpMax || msg.Ballot.Counter() > m.counter+wire.BallotJumpMax {
		return
	}
	switch msg.Step {
	case wire.LeasePrepare, wire.LeasePropose, wire.LeaseRelease:
		if msg.Ballot.Node() == msg.From {
			m.counter = max(m.counter, msg.Ballot.Counter())
			m.accept(msg)
		}
	default:
		m.counter = max(m.counter, msg.Promised.Counter())
		m.handleReply(msg)
	}
}

// accept handles a request in the acceptor role.
func (m *Member) accept(msg *wire.Message) {
	answer := wire.Message{Ballot: msg.Ballot, Life: msg.Life}
	switch {
	case msg.Step == wire.LeaseRelease:
		m.grant.Release(msg.Owner, msg.Ballot)
		return
	case msg.Ballot < m.promised:
		answer.Step, answer.Promised = wire.LeaseReject, m.promised
	case msg.Step == wire.LeasePrepare:
		m.promised = msg.Ballot
		answer.Step = wire.LeasePromise
		answer.Owner, _ = m.grant.Holder(m.now)
	case msg.Owner != msg.From || int64(msg.Span) != m.c.Span:
		return
	default:
		m.promised = msg.Ballot
		m.grant.Give(msg.Owner, msg.Ballot, m.now+m.c.Span)
		answer.Step = wire.LeaseAccepted
	}
	m.send(msg.From, answer)
}

// handleReply handles a reply to the current round.
func (m *Member) handleReply(msg *wire.Message) {
	r := &m.round
	if r.ballot == 0 || msg.Ballot != r.ballot || msg.Life != m.c.Life || m.over() {
		return
	}
	majority := len(m.c.Nodes)/2 + 1
	switch {
	case msg.Step == wire.LeaseReject && msg.Promised > r.ballot:
		m.giveUp()
	case msg.Step == wire.LeasePromise && !r.proposeSent && (msg.Owner == 0 || msg.Owner == m.c.Self):
		r.promises[msg.From] = true
		if len(r.promises) >= majority {
			r.proposeSent, r.proposed = true, m.now
			m.broadcast(wire.Message{Step: wire.LeasePropose, Ballot: r.ballot, Owner: m.c.Self})
		}
	case msg.Step == wire.LeaseAccepted && r.proposeSent:
		r.votes[msg.From] = true
		if len(r.votes) >= majority {
			m.until, m.won = m.end(), r.ballot
			m.round = round{published: r.published}
			m.next = m.now + (m.until-m.now)/2 // renew halfway through the remaining lease
		}
	}
}
