package replica

import (
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/aligned"
)

// Load measures how busy the groups of one node are together. It is safe for concurrent use.
type Load struct {
	groups    atomic.Int32  // number of groups that have batches in flight
	behind    atomic.Int32  // number of groups that are catching up
	roundTrip aligned.Int64 // in nanoseconds
}

// SetRoundTrip records the network's round-trip time to the node's peers.
func (d *Load) SetRoundTrip(t time.Duration) { d.roundTrip.Store(int64(t)) }

// paceMax is the highest factor that pace returns.
const paceMax = 8

// pace returns the factor for paxos.Replica.Pace, which grows by one for every Config.BusyGroups busy groups. With many
// of them, a slot takes longer than a heartbeat interval, and heartbeats would add to the load that delays the votes.
// Quiescent followers rely on the Monitor instead, and the others still get three heartbeats per election timeout.
func (l *Loop) pace() int {
	factor := min(1+int(l.c.Load.groups.Load())/l.c.BusyGroups, paceMax)
	if factor == 1 || !l.mayPace || l.monitor.NeedsHeartbeats() {
		return 1
	}
	return factor
}

// noteBehind records whether this group is catching up.
func (l *Loop) noteBehind(behind bool) {
	switch {
	case behind == l.memory.behind:
	case behind:
		l.c.Load.behind.Inc()
	default:
		l.c.Load.behind.Dec()
	}
	l.memory.behind = behind
}

// updateLoad records whether this group has batches in flight.
func (l *Loop) updateLoad() {
	switch busy := l.inflights.len() > 0; {
	case busy == l.busy:
	case busy:
		l.busy = true
		l.c.Load.groups.Inc()
	default:
		l.busy = false
		l.c.Load.groups.Dec()
	}
}
