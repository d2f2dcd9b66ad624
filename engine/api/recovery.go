package api

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// MissingError is returned by Open when a group's log was trimmed past its newest valid snapshot. The slots in between
// are lost on this node. The node refuses to start, because it would serve a state that never existed.
type MissingError struct {
	Group    wire.GroupID
	Trimmed  wire.Slot // the log begins after this slot
	Snapshot wire.Slot // slot of the newest valid snapshot, or 0 if there is none
	Err      error     // why newer snapshots were rejected, or nil if there are none
	Store    string    // if set, the problem is the store in this directory, and Err describes it
}

func (e *MissingError) Error() string {
	if e.Store != "" {
		return fmt.Sprintf("engine: group %d: cannot use the store in %s: %v", e.Group, e.Store, e.Err)
	}
	s := fmt.Sprintf("engine: group %d: the log was trimmed up to slot %d, the newest good snapshot holds slot %d: "+
		"slots between are missing; bring the snapshot back",
		e.Group, e.Trimmed, e.Snapshot)
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Unwrap returns e.Err.
func (e *MissingError) Unwrap() error { return e.Err }

// GroupsError is returned by Open when Config.Groups (Wanted) differs from the number of groups that the data directory
// was bootstrapped with (Founded), and Config.GroupsFixed is set or a group runs the key-value store.
type GroupsError struct {
	Dir             string
	Founded, Wanted int
}

func (e *GroupsError) Error() string {
	return fmt.Sprintf("engine: %s was bootstrapped with %s, but is started with %s: "+
		"the number cannot change, because it determines the group of each key",
		e.Dir, groupsText(e.Founded), groupsText(e.Wanted))
}

func groupsText(n int) string {
	if n == 1 {
		return "1 group"
	}
	return fmt.Sprintf("%d groups", n)
}

// Situation describes a node's role in its cluster, according to its data directory. Use it to decide how a damaged log
// can be repaired without losing acknowledged writes. Config.Members is not enough for that decision, because the
// membership may have changed since bootstrap.
type Situation struct {
	Node    wire.NodeID
	Members []wire.NodeID // current and pending voters in ascending order; empty if unknown
	Changed bool          // the membership has changed since bootstrap, or this node joined later
	Removed bool          // the node has been removed
	Whole   bool          // the directory was fully readable; if not, membership changes may be missing

	ReadReplica bool // the node is a read replica and has never voted
	NeedsAll    bool // the quorums are such that the other members can neither recover nor replace this node

	Level int // the cluster's level; an empty directory is assumed to have the highest

	StateMachineName string // Config.StateMachineName; empty if it is not recorded
}

// Alone reports whether the node is certainly the only member, so that it has no peer to recover from.
func (s Situation) Alone() bool { return remedy.Situation(s).Alone() }

// CanRejoin reports whether the node can recover its vote from its peers (see Config.Rejoin), assuming that a majority
// of the cluster is intact.
func (s Situation) CanRejoin() bool { return remedy.Situation(s).CanRecover() }

// CanBeReplaced reports whether the other members form a quorum without this node, so that they can replace it using
// Group.ChangeMembers. It returns true if the members are unknown.
func (s Situation) CanBeReplaced() bool { return remedy.Situation(s).CanBeReplaced() }

// Backup is the JSON response to the "backup SLOT" admin operation. Founders lists the cluster's initial members.
type Backup struct {
	Cluster  wire.ClusterID `json:"cluster"`
	Group    wire.GroupID   `json:"group"`
	Groups   int            `json:"groups"`
	Node     wire.NodeID    `json:"node"`
	Mode     string         `json:"mode"`
	Founders []wire.NodeID  `json:"founders"`
	Slot     wire.Slot      `json:"slot"` // the last slot that the snapshot covers
	Size     uint64         `json:"size"` // the snapshot's size in bytes

	GroupsFixed bool `json:"groups_fixed,omitempty"` // see Config.GroupsFixed

	// Old backups lack the following fields.
	Quorums      string `json:"quorums,omitempty"`       // Config.Quorums, in the syntax of paxos.ParseQuorums
	Auxiliary    string `json:"auxiliary,omitempty"`     // Config.Auxiliary, in the syntax of paxos.ParseAuxiliary
	StateMachine string `json:"state_machine,omitempty"` // Config.StateMachineName
	OnDisk       bool   `json:"on_disk,omitempty"`       // the node had a DiskStateMachine
}

// RefoundConfig configures the recovery of old data as a new cluster. See Restore and PlanRefounding.
type RefoundConfig struct {
	From []string // data directories (Config.Dir) of stopped nodes of one cluster, or copies of them

	Dir     string         // the new node's data directory, which must be empty or not exist
	Node    wire.NodeID    // ID of the new node; the default is the node of From[0]
	Cluster wire.ClusterID // ID of the new cluster; the default is the old ID

	// Members is set to restore a cluster of several nodes, one data directory at a time, with Restore. It must
	// equal the new node's Config.Members, and Node must be set.
	Members map[wire.NodeID]string

	// Quorums and Auxiliary are the new cluster's settings, in the syntax of paxos.ParseQuorums and
	// paxos.ParseAuxiliary. If Members has the same IDs as the old cluster's initial members, both default to the
	// values in the backup.
	Quorums, Auxiliary string

	// EpochMargin is a number of elections. The new cluster's epochs follow the clock, and so exceed the old cluster's.
	// Even if the clock is behind, they exceed those in the old data, and of this many later elections. The limit is
	// 262,144, or 2,048 in paxos.ModeFast.
	EpochMargin int

	// NewStore returns the state machine that reads a group's store. It is needed if the nodes ran a DiskStateMachine.
	NewStore func(wire.GroupID) DiskStateMachine

	// Verify returns an empty state machine, which must accept a group's snapshot before a backup is restored. A
	// DiskStateMachine gets a temporary directory, which that of package diskkv rarely needs. stateBytes is the size of
	// the state, so that a large one can be tried on disk. If Verify or its result is nil, only the checksums and the
	// engine's part of the snapshot are checked.
	//
	// Set it to the method Verify of the node's engine.Config. Only that knows the versions and the settings for which Open
	// would refuse the backup.
	Verify func(b Backup, stateBytes int64) StateMachine
}

// Refounding is a plan for recovering old data as a new cluster. It describes what will be kept and what may be
// missing. Call Write to carry it out, and Close in any case.
type Refounding struct {
	Cluster wire.ClusterID
	Node    wire.NodeID
	Mode    string          // the old cluster's Config.Mode, which is kept
	Members wire.Membership // the newest configuration in the directories, with any known addresses
	From    []wire.NodeID   // the nodes whose directories were read
	Groups  []RefoundedGroup
	Fixed   int // the number of groups if Config.GroupsFixed was set, or else 1

	Quorums   paxos.Quorums // the new cluster's Config.Quorums
	Auxiliary []wire.NodeID // the new cluster's Config.Auxiliary

	StateMachineName string // the old cluster's Config.StateMachineName, which is kept; empty if it is not recorded
	OnDisk           bool   // a directory has the store of a DiskStateMachine

	// Missing describes the acknowledged writes that may be in none of the directories. If it is empty, nothing is
	// missing, provided that the directories are not outdated copies.
	Missing string

	// Damaged says which stores were left out, and why. The other data replaces them completely.
	Damaged []error

	plan
}

type plan = hidden.Field[interface {
	Write() error
	Close() error
	OldCluster() wire.ClusterID
	MayBeInForce() []wire.Membership
}]

// Write creates the new node's data directory, and writes nothing outside it. If Write is interrupted, Open refuses the
// directory, and Write may be called for it again.
//
// Start the node without Bootstrap. Its Config.Members must be RefoundConfig.Members or, if that is empty, list only
// the node itself.
func (p *Refounding) Write() error { return (*hidden.Get(&p.plan)).Write() }

// Close unlocks the source directories and releases the data read from them.
func (p *Refounding) Close() error { return (*hidden.Get(&p.plan)).Close() }

// OldCluster returns the ID of the cluster that the directories belong to.
func (p *Refounding) OldCluster() wire.ClusterID { return (*hidden.Get(&p.plan)).OldCluster() }

// MayBeInForce returns the memberships that may have been in effect when the old cluster stopped. They are the latest
// ones known to be chosen, and every later one that a surviving node voted for. A quorum of any of them may have
// acknowledged writes that the directories lack.
func (p *Refounding) MayBeInForce() []wire.Membership { return (*hidden.Get(&p.plan)).MayBeInForce() }

// RefoundedGroup describes which slots of a group are kept.
type RefoundedGroup struct {
	Group    wire.GroupID
	Snapshot wire.Slot // slot of the snapshot that the new log starts from, or 0
	Chosen   wire.Slot // slots up to this one are known to be chosen
	Last     wire.Slot // the last slot kept
	Holes    []wire.Slot
}
