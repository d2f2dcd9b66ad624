package replica

import "github.com/paxbench/paxbench/wire"

// The core adapts its election timeout to observed delays. This file measures the delays that the core cannot see
// itself: late ticks and the round-trip time to the leader.

// roundTripTicks is how often the round-trip time to the leader is sampled.
const roundTripTicks = 50

// noteLate informs the core when a tick is late because the machine is busy or the process was paused.
func (l *Loop) noteLate() {
	if ticks := (l.now - l.tickAt) / int64(l.c.Tick); l.tickAt != 0 && ticks > 1 {
		l.core.Late(int(ticks - 1))
	}
	l.tickAt = l.now
}

// askRoundTrip gets the round-trip time to the leader from the transport and reports it to the Paxos core. It does
// nothing if the transport does not measure round trips.
func (l *Loop) askRoundTrip(leader wire.NodeID) {
	if d, ok := l.host.RoundTrip(leader); ok {
		l.core.RoundTrip(int(d / l.c.Tick))
	}
}
