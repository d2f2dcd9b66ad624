package replica

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// shared holds the state that other goroutines read or set. The loop writes each field, unless noted otherwise.
type shared struct {
	leader          atomic.Uint32
	epoch           aligned.Uint64
	proposedAt      aligned.Int64 // when the last batch left the batcher
	logBytes        aligned.Int64
	windowNow       aligned.Int64
	spacing         aligned.Int64
	alone           atomic.Bool
	changing        atomic.Pointer[paxos.Change]
	logFull         atomic.Bool
	awaitsPreferred atomic.Bool
	members         atomic.Pointer[Members]
	verdict         atomic.Uint32 // a remedy.Verdict
	leadership      await.Value[Leadership]
	jump            aligned.Uint64              // a copy of recovered.jump
	ballotAhead     atomic.Pointer[ballotAhead] // the latest, or nil

	durable     aligned.Uint64 // sequence number of the last log record synced to disk; written by the syncer
	lossReports aligned.Uint64 // number of calls to VotesLost
	wokenAt     aligned.Int64  // when wake asked for the next iteration, or 0
	nudged      atomic.Bool    // an eventNudge is already in the mailbox; set by Nudge
	woken       atomic.Bool    // an iteration has been requested since the last one began
	lone        atomic.Bool    // requests come one at a time; see inline.go
	claim       atomic.Int32   // written by Claim, wake and RunClaimed
	spareBlocks atomic.Int32   // this many new blocks need not wake the loop; see postponeEvents
	growth      growth         // blocks within it need not wake the loop either
	spareVotes  aligned.Uint64 // votes up to this slot need not wake the loop; see postponeEvents
	wantDurable atomic.Bool    // the syncer must wake the loop when it advances
	wasBusy     atomic.Bool    // the applier was busy at the last call to WatchApplier
	watched     atomic.Bool    // the group must not quiesce until its applier is idle; set by WatchApplier

	mu      sync.Mutex
	status  paxos.Status // guarded by mu
	catchUp catchUp      // guarded by mu
	lags    []paxos.Lag  // guarded by mu

	drained atomic.Bool // see Loop.Drained
}

// Members holds a group's known configurations. It is never modified once published.
type Members struct {
	Configs []wire.Membership
	Senders []wire.NodeID // see paxos.Replica.Senders
	Voters  []wire.NodeID // see paxos.Replica.Voters
	Changed bool          // see paxos.Replica.Changed
}

// Newest returns the latest configuration, which may not be in effect yet.
func (m *Members) Newest() *wire.Membership { return &m.Configs[len(m.Configs)-1] }

// Hears reports whether the group accepts messages from the given node.
func (m *Members) Hears(id wire.NodeID) bool { return slices.Contains(m.Senders, id) }

// Replicas returns the voters and the read replicas. A node appears once for each configuration that has it.
func (m *Members) Replicas() (ids []wire.NodeID) {
	for _, c := range m.Configs {
		for _, member := range c.All() {
			ids = append(ids, member.Node)
		}
	}
	return ids
}

// Members returns the group's configurations. It returns nil before Start.
func (l *Loop) Members() *Members { return l.shared.members.Load() }

// Leader returns the node that clients are redirected to, or 0.
func (l *Loop) Leader() wire.NodeID { return wire.NodeID(l.shared.leader.Load()) }

// Leadership is engine.Leadership.
type Leadership struct {
	Leader  wire.NodeID
	Epoch   wire.Ballot
	Leading bool
}

// Leadership returns the leadership, and a channel that is closed when it changes.
func (l *Loop) Leadership() (Leadership, <-chan struct{}) { return l.shared.leadership.Get() }

// Epoch returns the highest ballot known to have won an election.
func (l *Loop) Epoch() wire.Ballot { return wire.Ballot(l.shared.epoch.Load()) }

// Lease returns the leader's lease.
func (l *Loop) Lease() *Lease { return &l.lease }

// Alone reports whether this node leads but cannot reach a majority.
func (l *Loop) Alone() bool { return l.shared.alone.Load() }

// Changing returns the membership change that this leader is carrying out, or nil.
func (l *Loop) Changing() *paxos.Change { return l.shared.changing.Load() }

// LogFull reports whether the log is at its size limit until a snapshot succeeds.
func (l *Loop) LogFull() bool { return l.shared.logFull.Load() }

// LogBytes returns the size of the untrimmed log.
func (l *Loop) LogBytes() int64 { return l.shared.logBytes.Load() }

// RoomSoon reports whether a new block would be refused for lack of memory now, although the queue has moved within the
// given time.
func (l *Loop) RoomSoon(within time.Duration) bool {
	return l.requests.Bytes() >= l.memory.batches.Room() && l.host.Now()-l.shared.proposedAt.Load() < int64(within)
}

// SyncBacklog returns the size of the records and messages that are waiting for the disk.
func (l *Loop) SyncBacklog() int64 { return l.memory.sync.Used() }

// AwaitsPreferred reports whether this idle leader plans to transfer leadership to the preferred node.
func (l *Loop) AwaitsPreferred() bool { return l.shared.awaitsPreferred.Load() }

// Window returns the limit on slots in flight at the last tick.
func (l *Loop) Window() int { return int(l.shared.windowNow.Load()) }

// Spacing returns the shortest time between two batches, in nanoseconds; see package pacing.
func (l *Loop) Spacing() int64 { return l.shared.spacing.Load() }

// SetWindow limits the number of slots in flight to n, capped at Config.Window. If n is 0, the limit adapts.
func (l *Loop) SetWindow(n int) { l.window.fixed.Store(int64(max(0, min(n, l.c.Window)))) }

// WatchApplier wakes the loop if its applier is busy, and was also busy at the previous call. A group may quiesce before
// its applier has finished, and without ticks it would never notice a hang.
func (l *Loop) WatchApplier() {
	if busy := l.applier.Busy(); l.shared.wasBusy.Swap(busy) && busy && !l.shared.watched.Swap(true) {
		l.Nudge()
	}
}

// Status returns the core's status at the last tick or state transition.
func (l *Loop) Status() paxos.Status {
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	return l.shared.status
}

// Lags returns how far each peer was behind at the last tick. It returns nothing unless this node leads.
func (l *Loop) Lags() []paxos.Lag {
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	return slices.Clone(l.shared.lags)
}

// Progress returns the slot that the replica must have applied to be ready, and whether its state machine hangs.
func (l *Loop) Progress() (goal wire.Slot, hung bool) {
	s := &l.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	// Update the goal here too, because the loop does not do so while the group is quiescent.
	s.catchUp.update(&s.status, l.c.Mode, l.host.Now())
	return s.catchUp.goal, s.status.Hung
}

// publish makes a copy of the core's status available to other goroutines. Only the loop calls it.
func (l *Loop) publish(st paxos.Status) {
	s := &l.shared
	s.logBytes.Store(st.LogBytes)
	leader := st.Leader
	if st.Taking {
		leader = l.c.Node // this node accepts proposals itself, so don't redirect clients
	}
	s.leader.Store(uint32(leader))
	s.alone.Store(st.Alone)
	l.publishLeadership(&st)
	// A node that joined the cluster later counts a promise as a vote, because it can become a member before it has
	// accepted any value.
	voted := l.recovered.voted(&st)
	if !l.votedBefore && (voted || l.c.Join && st.Promised != 0) {
		l.votedBefore = true
		l.cluster.Voted()
	}
	s.mu.Lock()
	s.status, s.lags = st, l.core.AppendLags(s.lags[:0])
	s.catchUp.update(&s.status, l.c.Mode, l.host.Now())
	s.mu.Unlock()
	l.shared.drained.Store(st.InFlight == 0 && l.applier.Typed.Closing())
}

// publishLeadership publishes a leader only together with its epoch, which the loop learns from the core's events.
func (l *Loop) publishLeadership(st *paxos.Status) {
	now := Leadership{Epoch: l.Epoch()}
	switch leads := st.Role == paxos.Leader; {
	case leads && now.Epoch == st.Ballot:
		now.Leader, now.Leading = l.c.Node, true
	case !leads && now.Epoch.Node() == st.Leader:
		now.Leader = st.Leader
	}
	l.shared.leadership.Set(now)
}
