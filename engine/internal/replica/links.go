package replica

import (
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/base/hidden"
	"github.com/paxbench/paxbench/wire"
)

// noteLinks tells the core the state of the links.
func (l *Loop) noteLinks() {
	hidden.In(l.core).SetDisplaced(l.cluster.Displaced())
	l.core.Links(func(peer wire.NodeID) paxos.Link {
		s := l.host.Link(peer, l.now)
		return paxos.Link{Window: s.Window, Backlog: s.Backlog, Bandwidth: s.Bandwidth, Busy: s.Busy,
			RoundTrip: int(s.RoundTrip / l.c.Tick), Held: l.ticksUp(s.Held), PeerHeld: l.ticksUp(s.PeerHeld),
			Degraded: l.cluster.Degraded(peer)}
	})
}

// ticksUp converts d to ticks, rounding up.
func (l *Loop) ticksUp(d time.Duration) int { return int((d + l.c.Tick - 1) / l.c.Tick) }

// congestedSlots is the number of slots that a group may have in flight even if the links are full. So no group starves,
// a link has a frame to go on with, and a vote is always due that will wake the loop.
const congestedSlots = 2

// window returns how many slots may be in flight. While the links to a quorum are full, commands wait in the batcher,
// where they form larger batches, expire, or are refused as busy.
func (l *Loop) window() int {
	n := l.slotWindow()
	if l.inflights.len() >= congestedSlots && l.core.Congested() {
		return min(n, l.inflights.len())
	}
	return n
}
