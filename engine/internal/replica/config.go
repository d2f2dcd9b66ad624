package replica

import (
	"log/slog"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// Host is the interface that a Loop needs from its node: the clocks, the network and the log. Its methods must not block.
type Host interface {
	Now() int64       // nanoseconds from any origin
	LeaseTime() int64 // like Now, but keeps running while the machine is suspended

	// Wake arranges a call to Step. It is called at most once between two iterations.
	Wake()
	// Run is called instead of Wake by a goroutine that could call Step and Flush itself.
	Run()

	// Send sends a frame to a peer and takes over the reference to it.
	Send(to wire.NodeID, f *wire.Buffer)
	// Link returns the state of the link to a peer at time now.
	Link(to wire.NodeID, now int64) flow.State
	// DialState returns the outcome of the latest attempt to connect to a peer.
	DialState(to wire.NodeID) wire.DialState
	// RoundTrip returns the round-trip time to a peer, if it is known.
	RoundTrip(to wire.NodeID) (time.Duration, bool)

	// Submit passes work to the syncer, in the order of the calls.
	Submit(w *commit.Work)
	// SyncNanos returns the duration of the last write and sync, or 0 if commits don't wait for syncs.
	SyncNanos() int64
	// Refusal returns the status with which to reject a block of this size while the log cannot take it, or else StatusOK.
	Refusal(size int) wire.Status

	// Fail stops the node.
	Fail(err error)
}

// Cluster is the node's knowledge of its peers and of its own identity, which all groups share.
type Cluster interface {
	// Addr returns the address at which clients reach a node, or "".
	Addr(id wire.NodeID) string
	// Contact passes a peer's address to the transport. If trial is set, the group is only testing the address.
	Contact(id wire.NodeID, addr string, trial bool)

	// CheckChange returns an error if a leader must not begin the membership change.
	CheckChange(ch paxos.Change) error
	// ChecksReach reports whether the transport supports CheckReach.
	ChecksReach() bool
	// CheckReach checks in the background that m and every running voter reach each other. The refusal is "" if they do.
	CheckReach(m wire.Member, done func(refusal string))
	// Joining reports whether the node has recently said that it is waiting to be added.
	Joining(id wire.NodeID) bool
	// MembersChanged is called after new members have been published. was is nil on the first call.
	MembersChanged(was, now *Members)

	// Degraded reports whether a peer would be a slow leader. It is called in every iteration.
	Degraded(peer wire.NodeID) bool
	// Displaced returns the peer that should get back the leadership that it has handed over, or 0.
	Displaced() wire.NodeID
	// HandedOver is called when the group has given up leadership because this node is degraded.
	HandedOver(to wire.NodeID, reason string)

	// Voted is called once, when the replica is first seen to have voted.
	Voted()
	// Recovering is called when the replica starts or finishes recovering its votes.
	Recovering(bool)
	// Outdated saves a peer's proof that the log lacks records.
	Outdated(why string)
	// NeedsPeers reports whether a start with AcceptTornTail would leave the node recovering.
	NeedsPeers() bool
	// AnyRecovering reports whether any group of this node is recovering lost votes. An unfinished write does not count.
	AnyRecovering() bool
	// NewlyInvited returns the argument for paxos.Replica.SetNewlyInvited.
	NewlyInvited() bool
	// AwaitsClearance reports whether the node is empty, and does not admit the peers with data yet. It is called in every
	// iteration.
	AwaitsClearance() bool
	// AwaitsInit reports whether the node waits for its cluster to be created. The core then gets no ticks and no commands,
	// because in some settings it would vote without any peer.
	AwaitsInit() bool
	// NextUUID returns the cluster UUID entry that a leader should propose now. The number is 0 if there is none.
	NextUUID() (number uint64, step wire.FoundingStep)
}

// Monitor detects failed peers on behalf of a group, so that the group can quiesce when it is idle.
type Monitor interface {
	// Up returns the peers that are believed to be up.
	Up() []wire.NodeID
	// NeedsHeartbeats reports whether the group must stay active while this node leads it.
	NeedsHeartbeats() bool
}

// Config holds the settings and the collaborators of a Loop. Package engine documents the settings.
type Config struct {
	Auxiliary []wire.NodeID // the nodes that keep no state

	ClusterID wire.ClusterID
	Group     wire.GroupID
	Node      wire.NodeID
	Join      bool
	Mode      paxos.Mode
	Quorums   paxos.Quorums
	Tick      time.Duration
	Lease     time.Duration
	Window    int
	Batching  batching.Config
	Clock     func() int64 // the wall clock, in nanoseconds since the Unix epoch

	// BatchTime, if not nil, gives each batch its time. While it has none, commands wait.
	BatchTime func() (unixNano int64, ok bool)

	FirstToken uint64 // start of the read tokens, which must not repeat an earlier run's; see paxos.ReadIndex

	PeerItems, PeerBytes, BusyGroups     int
	SyncBacklog, ApplyBacklog, TailBytes int64

	Budget    budget.Budget // shared by all groups of the node
	Load      *Load         // shared by all groups of the node
	Gate      *pacing.Gate  // shared by all groups of the node
	Requests  *request.Tracker
	Applier   *apply.Applier
	Snapshots *snapshotter.Keeper

	Log     *slog.Logger
	Routine slog.Level // log level for leader changes
	Stages  Stages
	OnEvent func(paxos.Event) // if not nil, called for every state transition of the core
}

// Stages holds a recorder for the latency of each stage that the loop measures.
type Stages struct {
	Queue, Batch, WAL, Quorum, Learn interface{ Record(nanos int64) }
}

// Counters holds a loop's event counts.
type Counters struct {
	PeerFrames, PeerInvalid, PeerDropped, Reloaded aligned.Uint64
	Elections, Losses, Engaged, Handovers          aligned.Uint64
	Prepared, Reproposed, Holes, FillNanos         aligned.Uint64
	RecoveriesStarted, RecoveriesDone              aligned.Uint64
	Batches, FullBatches, Commands, BusyNanos      aligned.Uint64
	Waits                                          Waits
}

// SnapshotRetryTicks is how often a group checks for an overdue snapshot when no slots are being applied. A snapshot
// can be overdue because the last one failed, or was still being written when the log filled up.
const SnapshotRetryTicks = 50

// coreControls has the methods of the core that are not part of its public API.
type coreControls interface {
	SetDisplaced(wire.NodeID)
	SuspendBalancing(bool)
	SetDialState(wire.NodeID, wire.DialState)
	HasLeader() bool
	HoldStartupCheck()
	HandOver(to wire.NodeID, reason string)
	Retire(reason string) bool
	ChangeEnded() bool
	HoldChange()
	ReleaseChange(refusal string)
	CancelJoin(wire.NodeID) (paxos.Outcome, error)
	NeverMember()
	ProbeDisk()
	ExpectCounter(uint32)
	TooHigh(wire.Ballot) bool
	LimitReplies(send, hold int64)
}
