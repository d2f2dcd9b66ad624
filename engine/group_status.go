package engine

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Status describes the state of a replica. Applied, Commands, Sessions and StateHash are consistent with each other
// unless Busy is set. The other fields may be slightly older or newer. The "status" admin operation returns a Status as
// JSON; fields are never removed.
type Status struct {
	Node  wire.NodeID  `json:"node"`
	Group wire.GroupID `json:"group"`
	// Role is one of follower, probing (in the pre-vote phase), preparing, leader, proposer, auxiliary, replica (see
	// ReadReplica), suspect (recovering; see Suspect) and closed.
	Role      string      `json:"role"`
	Leader    wire.NodeID `json:"leader"` // 0 if unknown
	Ballot    wire.Ballot `json:"ballot"`
	Promised  wire.Ballot `json:"promised"`
	Chosen    wire.Slot   `json:"chosen"` // all slots up to this one are chosen
	Applied   wire.Slot   `json:"applied"`
	Trimmed   wire.Slot   `json:"trimmed"` // slots up to this one are only in a snapshot or the store
	LastSlot  wire.Slot   `json:"last_slot"`
	Snapshot  wire.Slot   `json:"snapshot"`   // slot of the newest snapshot, or of the store's last durable commit if that is later
	StateHash string      `json:"state_hash"` // hexadecimal; empty if the state machine is not a Hasher
	Commands  uint64      `json:"commands"`   // commands executed since the group's first slot
	Sessions  int         `json:"sessions"`
	InFlight  int         `json:"in_flight"`           // slots proposed here and not yet known to be chosen
	Window    int         `json:"window"`              // limit on InFlight at the last tick
	LogBytes  int64       `json:"log_bytes"`           // size of the log after Trimmed
	Ignored   uint64      `json:"ignored"`             // invalid messages ignored
	Stale     uint64      `json:"stale"`               // messages rejected because of a higher promise
	Resent    uint64      `json:"resent"`              // Accept frames retransmitted
	Mode      string      `json:"mode"`                // Config.Mode, e.g. multi or basic
	Auxiliary bool        `json:"auxiliary,omitempty"` // an auxiliary node, which applies nothing
	Engaged   bool        `json:"engaged,omitempty"`   // this leader is asking auxiliary nodes to vote
	Removed   bool        `json:"removed,omitempty"`   // this node has been removed from the group

	// EvictedBytes is the part of LogBytes that is only on disk. The remainder is also in memory.
	EvictedBytes int64 `json:"evicted_bytes,omitempty"`

	// ReadReplica reports whether this node replicates the log without voting or leading.
	ReadReplica bool `json:"read_replica,omitempty"`

	AuxiliaryNodes string `json:"auxiliary_nodes,omitempty"` // IDs of the cluster's auxiliary nodes, e.g. "4,5"

	// Waiting is the transient error, such as a full disk, that is blocking writes to the log. It is empty if there is
	// none. While it is set, the node neither votes nor accepts commands.
	Waiting string `json:"waiting,omitempty"`

	// AwaitsMainNodes is set while a restored cluster with auxiliary nodes waits for all of its main nodes to be up at once.
	// It executes no command until then.
	AwaitsMainNodes bool `json:"awaits_main_nodes,omitempty"`

	// BallotAhead is a peer that this node ignores because its ballot is days ahead, or 0. The usual cause is that the peer was
	// restored with a wrong clock.
	BallotAhead wire.NodeID `json:"ballot_ahead,omitempty"`

	// Suspect is the reason why this replica is recovering: it may have lost votes, and so does not vote. It is empty
	// otherwise. Recovery completes when HealQuorum other nodes have responded, and Healing is the number that have
	// responded so far. Incarnation counts the replica's completed recoveries.
	Suspect     string `json:"suspect,omitempty"`
	Healing     int    `json:"healing,omitempty"`
	HealQuorum  int    `json:"heal_quorum,omitempty"`
	Incarnation uint32 `json:"incarnation,omitempty"`
	// TornTail reports that the replica is recovering only from an unfinished write (see Config.AcceptTornTail), or
	// because its directory is a copy.
	TornTail bool `json:"torn_tail,omitempty"`

	// SnapshotError is the error from the last attempt to write a snapshot, or empty if that attempt succeeded. Failed
	// snapshots are retried, and the log grows in the meantime.
	//
	// LogFull is set when the log has reached its size limit. A leader also sets it when too many followers have full
	// logs. No command is then accepted until a snapshot succeeds.
	SnapshotError string `json:"snapshot_error,omitempty"`
	LogFull       bool   `json:"log_full,omitempty"`

	// SnapshotProgress counts the bytes that the node has written to snapshots and read from them. It shows whether a
	// node that takes long to prepare a backup is still working.
	SnapshotProgress uint64 `json:"snapshot_progress,omitempty"`

	// Busy names the state machine call that has been running for a second or more, if any. StateHash is not available
	// while Busy is set.
	Busy string `json:"busy,omitempty"`

	// Heard is the highest slot up to which the log is known to be chosen, on this node or on any node that it has
	// heard from. Heard minus Applied is the replica's lag.
	Heard wire.Slot `json:"heard,omitempty"`

	// SnapshotReceived is the number of bytes that have arrived of a peer's snapshot, and SnapshotExpected is its size.
	// Both are 0 unless a transfer is unfinished.
	SnapshotReceived uint64 `json:"snapshot_received,omitempty"`
	SnapshotExpected uint64 `json:"snapshot_expected,omitempty"`

	// LastID is the highest ID that any member has ever had. Every higher ID is free for a new node.
	LastID wire.NodeID `json:"last_id,omitempty"`

	// FixedMembers reports whether the cluster's settings rule out membership changes. Needed is the number of voters
	// that must be up for the group to elect a leader and commit writes.
	FixedMembers bool `json:"fixed_members,omitempty"`
	Needed       int  `json:"needed,omitempty"`

	// StateMachineVersion is the version that is in force on this replica; see Config.StateMachineVersion.
	StateMachineVersion int `json:"state_machine_version,omitempty"`
	// VersionUnsaved reports that the snapshot after a rise of that version is still due. A Simple without Save takes none.
	VersionUnsaved bool `json:"version_unsaved,omitempty"`

	NodeStatus
}

// Status returns the state of this replica. If the state machine is busy for more than a second, Status sets
// Status.Busy and omits the state hash.
func (g *Group) Status() Status {
	ch := make(chan Status, 1)
	g.readStatus(func(s Status) { ch <- s })
	return <-ch
}

// StateSize returns the size of this replica's state. It is zero unless the state machine is a [Sizer].
func (g *Group) StateSize() StateSize { return g.applier.Sizes.StateSize() }

// readStatus calls fn exactly once with the group's status. fn runs on one of the engine's goroutines and must not
// block.
func (g *Group) readStatus(fn func(Status)) {
	about := g.node.about(g)
	g.applier.Status.ReadState(func(a *apply.State, busy string) {
		s := g.statusNow(a, busy)
		s.NodeStatus = about
		fn(s)
	})
}

// statusNow builds the group's status without blocking. The argument a is nil if the applier's state is not available.
func (g *Group) statusNow(a *apply.State, busy string) Status {
	c := g.loop.Status()
	s := Status{
		Node: g.node.c.Node, Group: g.id, Role: c.Role.String(), Leader: c.Leader, Ballot: c.Ballot,
		Promised: c.Promised, Chosen: c.Chosen, Applied: g.applier.Applied(), Trimmed: c.Trimmed,
		LastSlot: c.Last, Snapshot: g.snapshots.Durable(), InFlight: c.InFlight, Window: g.loop.Window(),
		LogBytes: c.LogBytes,
		Ignored:  c.Ignored, Stale: c.Stale, Resent: c.Resent, Mode: g.node.c.Mode.String(),
		Auxiliary: c.Auxiliary, Engaged: c.Engaged, Waiting: g.node.waiting.String(), Removed: c.Removed,
		ReadReplica: c.Replica,
		Suspect:     c.Suspect, Healing: c.Healing, HealQuorum: c.HealQuorum, Incarnation: uint32(c.Incarnation >> 32),
		TornTail: c.TornTail, StateMachineVersion: g.StateMachineVersion(), VersionUnsaved: g.snapshots.VersionUnsaved(),
		Commands: g.applier.Commands(), Sessions: g.applier.Sessions(), Busy: busy,
		SnapshotError: g.snapshots.Fault(), LogFull: g.loop.LogFull(), SnapshotProgress: g.snapshots.Progress.Load(),
		SnapshotReceived: g.snapshots.Incoming.Have.Load(), SnapshotExpected: g.snapshots.Incoming.Total.Load(),
	}
	s.AwaitsMainNodes = g.loop.AwaitsMainNodes()
	s.BallotAhead = g.loop.BallotAhead()
	core := g.node.c.paxos(g.id).WithDefaults()
	s.FixedMembers = core.Fixed() != ""
	if configs := g.loop.Members().Configs; len(configs) > 0 {
		now := configs[len(configs)-1]
		q := core.Quorums.Of(len(now.Members))
		s.LastID, s.Needed = now.Last, max(q.Prepare, q.Accept)
	}
	if len(g.node.c.Auxiliary) > 0 {
		s.AuxiliaryNodes = paxos.FormatAuxiliary(g.node.c.Auxiliary)
	}
	if s.Auxiliary {
		s.Role = "auxiliary"
	}
	if s.ReadReplica {
		s.Role = "replica"
	}
	if s.Suspect != "" {
		s.Role = "suspect"
	}
	if g.node.down() {
		s.Role, s.Leader, s.InFlight = "closed", 0, 0
	}
	if a != nil {
		s.Applied, s.Commands, s.Sessions = a.Applied, a.Commands, a.Sessions
		if a.Hashed {
			s.StateHash = fmt.Sprintf("%016x", a.Hash)
		}
	}
	s.Chosen = max(s.Chosen, s.Applied)
	s.Heard, s.EvictedBytes = max(c.Heard, s.Chosen), c.EvictedBytes
	return s
}
