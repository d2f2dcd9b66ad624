package replica

import (
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/internal/aligned"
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
	if factor == 1 || !l.load.mayPace || l.monitor.NeedsHeartbeats() {
		return 1
	}
	return factor
}

// loadShare is one group's part of its node's Load.
type loadShare struct {
	node    *Load
	busy    bool // the group is counted in node.groups
	behind  bool // the group is counted in node.behind
	mayPace bool // at the last tick, it led, and all peers tolerated rare heartbeats
}

// setBusy records whether the group has batches in flight.
func (s *loadShare) setBusy(busy bool) { countIn(&s.node.groups, &s.busy, busy) }

// setBehind records whether the group is catching up.
func (s *loadShare) setBehind(behind bool) { countIn(&s.node.behind, &s.behind, behind) }

// countIn sets a group's flag, and keeps total equal to the number of groups that have it set.
func countIn(total *atomic.Int32, flag *bool, value bool) {
	switch {
	case value == *flag:
	case value:
		total.Inc()
	default:
		total.Dec()
	}
	*flag = value
}
