package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// adaptiveTimeout holds the measurements from which a follower derives its election timeout. ElectionTicks is long
// enough for any network and machine, but where messages arrive promptly, a dead leader can be detected much earlier
// (Config.SilenceTicks). So a follower measures the recent gaps between its leader's messages and waits for a multiple
// of the longest gap.
//
// Safety does not depend on this. If a replica times out too early, the other nodes still hear from the leader and
// refuse its pre-vote.
//
// Leases, the startup check (startup.go) and the leader's own quorum check do not use the adaptive timeout.
type adaptiveTimeout struct {
	since   uint64    // tick at which this replica began to follow its current leader
	longest [2]uint64 // longest gap between leader messages, in ticks, in this period and the previous one
	period  uint64    // number of the current measurement period

	roundTrip uint64 // round-trip time to the leader, in ticks
	known     bool   // whether roundTrip has been set

	accepted uint64 // tick of the last Accept from a leader

	timedOut wire.NodeID // the last leader that timed out, until we hear from it again
}

const (
	// timeoutFactor is the ratio of the election timeout to the longest measured gap.
	timeoutFactor = 4
	// timeoutPeriod is the length of a measurement period, in multiples of ElectionTicks.
	timeoutPeriod = 100
	// timeoutWarmup is how long a replica follows a leader before it trusts its measurements, in multiples of
	// ElectionTicks.
	timeoutWarmup = 3
)

// timeout returns the current election timeout in ticks, before randomization.
func (e *election) timeout() uint64 {
	most := e.ticks()
	if e.c.SilenceTicks == 0 || e.failures > 0 || !e.adaptiveTimeout.known || e.now-e.adaptiveTimeout.since < timeoutWarmup*most {
		return most
	}
	longest := max(e.adaptiveTimeout.longest[0], e.adaptiveTimeout.longest[1],
		uint64(e.c.HeartbeatTicks)+e.adaptiveTimeout.roundTrip)
	if plant.Is(plant.PatienceForgotten) {
		longest = 0
	}
	return min(most, max(uint64(e.c.SilenceTicks), timeoutFactor*longest))
}

// halvesHeartbeats reports whether an idle leader may send only every second heartbeat. The shortest election timeout
// must leave room for that. With Spread, idle groups quiesce instead, and the node's failure detector needs the full rate.
func (c *Config) halvesHeartbeats() bool {
	return c.Mode == ModeMulti && c.Lease == 0 && !c.Spread && c.SilenceTicks >= 5*c.HeartbeatTicks
}

// leaderGap returns the ticks since the leader's last message, without the heartbeat that an idle leader skips. Counting
// that interval as a delay would lengthen the election timeout.
func (e *election) leaderGap() uint64 {
	gap := e.now - e.heard
	if e.c.halvesHeartbeats() && e.now-e.adaptiveTimeout.accepted >= uint64(e.c.ElectionTicks) &&
		gap < uint64(e.c.ElectionTicks) {
		return gap - min(gap, uint64(e.c.HeartbeatTicks))
	}
	return gap
}

// recordGap records the number of ticks between two messages from the leader. It ignores a gap of ElectionTicks or
// more, which even the longest timeout would not have covered.
func (e *election) recordGap(ticks uint64) {
	s := &e.adaptiveTimeout
	if n := e.now / (timeoutPeriod * uint64(e.c.ElectionTicks)); n != s.period {
		s.longest[1] = s.longest[0]
		if n != s.period+1 {
			s.longest[1] = 0
		}
		s.longest[0], s.period = 0, n
	}
	if ticks < uint64(e.c.ElectionTicks) {
		s.longest[0] = max(s.longest[0], ticks)
	}
}

// Late tells the replica that a tick fired late by the given number of ticks. On a busy machine the leader's messages
// may be just as late, so the election timeout grows accordingly.
func (r *Replica) Late(ticks int) {
	r.begin()
	r.election.recordGap(uint64(r.c.HeartbeatTicks + ticks))
	r.election.extend()
}

// RoundTrip tells the replica the minimum round-trip time to the leader, in whole ticks. The election timeout allows
// for it, because the network takes about that long to retransmit a lost message. Until the first call, the timeout is
// ElectionTicks.
func (r *Replica) RoundTrip(ticks int) {
	r.begin()
	r.election.adaptiveTimeout.roundTrip, r.election.adaptiveTimeout.known = uint64(ticks), true
	r.election.extend()
}

// extend postpones the election deadline if the timeout has grown.
func (e *election) extend() {
	if e.role == Follower && e.leader != 0 {
		e.deadline = max(e.deadline, e.heard+e.timeout())
	}
}

// heardAgain is called when a message arrives from a leader that we had presumed dead. It records how long that node
// was silent, so that the election timeout grows.
func (e *election) heardAgain(from int) {
	e.adaptiveTimeout.timedOut = 0
	e.recordGap(e.now - e.peers[from].heard)
}
