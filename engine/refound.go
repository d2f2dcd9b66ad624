package engine

import "github.com/paxbench/paxbench/engine/internal/recovery"

// RefoundConfig configures the recovery of old data as a new cluster. See PlanRefounding and PlanRestore.
//
// Its fields are:
//
//	From []string // data directories (Config.Dir) of stopped nodes of one cluster, or copies of them
//
//	Dir     string         // the new node's data directory, which must be empty or not exist
//	Node    wire.NodeID    // ID of the new node; the default is the node of From[0]
//	Cluster wire.ClusterID // ID of the new cluster; the default is the old ID
//
//	// Members is set to restore a cluster of several nodes, one data directory at a time, with PlanRestore. It must
//	// equal the new node's Config.Members, and Node must be set.
//	Members map[wire.NodeID]string
//
//	// Quorums and Auxiliary are the new cluster's settings, in the syntax of paxos.ParseQuorums and
//	// paxos.ParseAuxiliary. If Members has the same IDs as the old cluster's initial members, both default to the
//	// values in the backup.
//	Quorums, Auxiliary string
//
//	// NewStore returns the state machine that reads a group's store. It is needed if the nodes ran a DiskStateMachine.
//	NewStore func(wire.GroupID) DiskStateMachine
type RefoundConfig = recovery.RefoundConfig

// ErrNoData is returned by PlanRefounding when the directories contain no data from which to create a cluster.
var ErrNoData = recovery.ErrNoData

// Refounding is a plan for recovering old data as a new cluster. It describes what will be kept and what may be
// missing. Call Write to carry it out, and Close in any case.
//
// Its fields are:
//
//	Cluster wire.ClusterID
//	Node    wire.NodeID
//	Mode    string          // the old cluster's Config.Mode, which is kept
//	Members wire.Membership // the newest configuration in the directories, with any known addresses
//	From    []wire.NodeID   // the nodes whose directories were read
//	Groups  []RefoundedGroup
//	Fixed   int // the number of groups if Config.GroupsFixed was set, or else 1
//
//	Quorums   paxos.Quorums // the new cluster's Config.Quorums
//	Auxiliary []wire.NodeID // the new cluster's Config.Auxiliary
//
//	StateMachineName string // the old cluster's Config.StateMachineName, which is kept; empty if it is not recorded
//	OnDisk           bool   // the state was read from a DiskStateMachine
//
//	// Missing describes the acknowledged writes that may be in none of the directories. If it is empty, nothing is
//	// missing, provided that the directories are not outdated copies.
//	Missing string
//
// Its methods are:
//
//	Write() error
//	Close() error                    // unlocks the source directories and releases the data read from them
//	OldCluster() wire.ClusterID      // the ID of the cluster that the directories belong to
//	MayBeInForce() []wire.Membership // the memberships that may have been in effect when the old cluster stopped
//
// Write creates the new node's data directory, and writes nothing outside it. If Write is interrupted, Open refuses the
// directory, and Write may be called for it again. Start the node without Bootstrap. Its Config.Members must be
// RefoundConfig.Members or, if that is empty, list only the node itself.
//
// A quorum of any membership from MayBeInForce may have acknowledged writes that the directories lack.
type Refounding = recovery.Refounding

// RefoundedGroup describes which slots of a group are kept.
//
// Its fields are:
//
//	Group    wire.GroupID
//	Snapshot wire.Slot // slot of the snapshot that the new log starts from, or 0
//	Chosen   wire.Slot // slots up to this one are known to be chosen
//	Last     wire.Slot // the last slot kept
//	Holes    []wire.Slot
type RefoundedGroup = recovery.RefoundedGroup

// PlanRefounding plans the recovery of stopped nodes' data as a new cluster, for use when a majority is permanently
// lost. It locks and reads the directories but writes nothing. Call Write on the result to create the cluster, and
// Close to unlock the directories.
func PlanRefounding(c RefoundConfig) (p *Refounding, err error) { return recovery.OS.PlanRefounding(c) }

// PlanRestore is like PlanRefounding, but restores from a backup. It takes one Backup and one snapshot file per group,
// with the files named by snapshot.Name. The file is "" for a group whose slot is 0. c.From is ignored. The new cluster
// contains the snapshots' state and no later commands.
//
// If c.Members lists several nodes, restore the same backup on each of them. They then bootstrap like nodes with empty
// directories, except that they start from the backup's state, and refuse any peer that does not. The cluster UUID is
// chosen during that bootstrap, and not derived from the backup. Otherwise a node that is restored a second time would
// look like an intact member, although it has lost its votes.
func PlanRestore(c RefoundConfig, backups []Backup, files []string) (*Refounding, error) {
	return recovery.OS.PlanRestore(c, backups, files)
}
