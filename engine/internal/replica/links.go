package replica

import (
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// noteLinks tells the core the state of the links.
func (l *Loop) noteLinks() {
	l.controls.SetDisplaced(l.cluster.Displaced())
	if l.cluster.AwaitsClearance() {
		l.controls.HoldStartupCheck()
	}
	l.core.Links(func(peer wire.NodeID) paxos.Link {
		l.controls.SetDialState(peer, l.host.DialState(peer))
		s := l.host.Link(peer, l.now)
		return paxos.Link{Window: s.Window, Backlog: s.Backlog, Bandwidth: s.Bandwidth, Busy: s.Busy,
			RoundTrip: int(s.RoundTrip / l.c.Tick), Held: l.ticksUp(s.Held), PeerHeld: l.ticksUp(s.PeerHeld),
			Degraded: l.cluster.Degraded(peer)}
	})
}

// ticksUp converts d to ticks, rounding up.
func (l *Loop) ticksUp(d time.Duration) int { return int((d + l.c.Tick - 1) / l.c.Tick) }
