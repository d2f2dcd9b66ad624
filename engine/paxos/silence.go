package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// silence is how long a follower waits for its leader before it asks for an election. ElectionTicks are enough on any
// network and any machine. Where messages come in time, a dead leader can be noticed much earlier (Config.SilenceTicks).
// So a follower measures how late signs of life have come lately, and waits for a multiple of that: patience.
//
// None of it matters for safety. If a replica is too impatient, the others still hear the leader and refuse its probe.
//
// Leases, the wait after a start (back.go) and a leader that hears no quorum count ElectionTicks, whatever was measured.
type silence struct {
	since   uint64    // tick at which this replica began to follow its leader
	longest [2]uint64 // ticks from one sign of life to the next, at most: in this period and in the one before
	period  uint64    // its number

	trip  uint64 // ticks of a round trip to the leader
	known bool   // trip is known

	given wire.NodeID // the last leader that fell silent for too long, until it is heard of again
}

const (
	// silenceFactor is by how much a silence must be longer than all that were measured.
	silenceFactor = 4
	// silencePeriod is the length of a period, in election timeouts.
	silencePeriod = 100
	// silenceLearn is how many election timeouts a replica follows a leader before it trusts what it has measured.
	silenceLearn = 3
)

// patience is how many ticks of the leader's silence are too long.
func (e *election) patience() uint64 {
	most := uint64(e.c.ElectionTicks)
	if e.c.SilenceTicks == 0 || !e.silence.known || e.now-e.silence.since < silenceLearn*most {
		return most
	}
	longest := max(e.silence.longest[0], e.silence.longest[1], uint64(e.c.HeartbeatTicks)+e.silence.trip)
	if plant.Is(plant.PatienceForgotten) {
		longest = 0
	}
	return min(most, max(uint64(e.c.SilenceTicks), silenceFactor*longest))
}

// waited notes that a sign of life came so many ticks after the one before. A silence of ElectionTicks does not count:
// no patience would have been long enough.
func (e *election) waited(ticks uint64) {
	s := &e.silence
	if n := e.now / (silencePeriod * uint64(e.c.ElectionTicks)); n != s.period {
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

// Late tells the replica that a tick came later than it should have, by so many ticks. On a busy machine the leader's
// messages may be as late.
func (r *Replica) Late(ticks int) {
	r.begin()
	r.election.waited(uint64(r.c.HeartbeatTicks + ticks))
	r.election.extend()
}

// RoundTrip tells the replica how many whole ticks a message to the leader and its answer take at least. A message that
// the network loses is sent again after about as long. Before the first call, ElectionTicks count.
func (r *Replica) RoundTrip(ticks int) {
	r.begin()
	r.election.silence.trip, r.election.silence.known = uint64(ticks), true
	r.election.extend()
}

// extend moves the deadline if patience has grown.
func (e *election) extend() {
	if e.role == Follower && e.leader != 0 {
		e.deadline = max(e.deadline, e.heard+e.patience())
	}
}

// heardAgain notes the length of a silence after which we gave up a leader that was alive.
func (e *election) heardAgain(from int) {
	e.silence.given = 0
	e.waited(e.now - e.peers[from].heard)
}
