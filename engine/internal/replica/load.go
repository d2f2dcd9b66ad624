package replica

import (
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/aligned"
)

// Load measures how busy the groups of one node are together. It is safe for concurrent use.
type Load struct {
	groups    atomic.Int32  // number of groups that have batches in flight
	roundTrip aligned.Int64 // in nanoseconds
}

// SetRoundTrip records the network's round-trip time to the node's peers.
func (d *Load) SetRoundTrip(t time.Duration) { d.roundTrip.Store(int64(t)) }

// A tick becomes longer by one Config.Tick for every stretchGroups busy groups, up to stretchMax times its length.
const (
	stretchGroups = 8
	stretchMax    = 8
)

// stretch returns the factor by which steady leaders slow down their ticks. With many busy groups, a slot takes longer
// than a heartbeat interval. Heartbeats and retransmissions would then add to the load that delays the votes. The
// followers don't miss the heartbeats, because they rely on the Monitor.
func (d *Load) stretch() int64 { return min(1+int64(d.groups.Load())/stretchGroups, stretchMax) }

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
