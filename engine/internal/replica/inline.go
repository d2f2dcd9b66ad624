package replica

import "github.com/paxbench/paxbench/wire"

// Waking the scheduler's worker on an idle node also wakes a thread, which costs more than the iteration itself. While
// requests come one at a time, the goroutine that has read a frame from a socket therefore runs the iteration. Under
// more load it leaves that to the worker, which lets events accumulate into batches.

// These are the values of shared.claim.
const (
	unclaimed  = iota
	claimed    // a reader is queueing an event
	claimedDue // and the loop has been woken since
)

// loneStreak is how many requests in a row must have had the group to themselves.
const loneStreak = 8

// streak finds out whether requests come one at a time.
type streak struct {
	arrived int // commands and queries in the current iteration
	length  int // requests in a row that had the group to themselves, up to loneStreak
}

// update takes this iteration's arrivals, and the number of blocks, batches and reads that are pending.
func (s *streak) update(pending int) {
	if s.arrived > 1 || pending > 1 {
		s.length = 0
	} else {
		s.length = min(s.length+s.arrived, loneStreak)
	}
	s.arrived = 0
}

func (s *streak) lone() bool { return s.length == loneStreak }

// countRequests publishes in each iteration whether requests come one at a time.
func (l *Loop) countRequests() {
	l.streak.update(l.proposer.queued() + l.proposer.inFlight() + len(l.reads.pending))
	if lone := l.streak.lone(); lone != l.shared.lone.Load() {
		l.shared.lone.Store(lone)
	}
}

// ExpectsBursts reports whether this node builds batches, and recent requests have come several at a time.
func (l *Loop) ExpectsBursts() bool { return l.leading() && !l.streak.lone() }

// Claim reports whether the caller should run the iteration for a frame of the given kind. If so, wakeups are deferred
// until it calls RunClaimed, and it must not block in between. Only a connection's reader may claim a loop. Another
// goroutine may hold a lock that a callback needs, or recover from a panic that must stop the node.
func (l *Loop) Claim(kind wire.Kind) bool {
	switch kind {
	case wire.KindPropose, wire.KindQuery, wire.KindQueries, wire.KindAccepted, wire.KindHeartbeatAck,
		wire.KindReadIndexAck:
		if !l.shared.lone.Load() {
			return false
		}
	case wire.KindHeartbeat: // a follower cannot tell how many reads the leader has
	default:
		return false
	}
	return l.shared.claim.CompareAndSwap(unclaimed, claimed)
}

// RunClaimed ends a claim, and runs an iteration if one has become due.
func (l *Loop) RunClaimed() {
	if l.shared.claim.Swap(unclaimed) == claimedDue {
		l.host.Run()
	}
}
