package engine

import (
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
)

// Situation describes a node's role in its cluster, according to its data directory. Use it to decide how a damaged log
// can be repaired without losing acknowledged writes. Config.Members is not enough for that decision, because the
// membership may have changed since bootstrap.
//
// Its fields are:
//
//	Node    wire.NodeID
//	Members []wire.NodeID // current and pending voters in ascending order; empty if unknown
//	Changed bool          // the membership has changed since bootstrap, or this node joined later
//	Removed bool          // the node has been removed
//	Whole   bool          // the directory was fully readable; if not, membership changes may be missing
//
//	ReadReplica bool // the node is a read replica and has never voted
//
// Its methods are:
//
//	Alone() bool         // the node is certainly the only member, so it has no peer to recover from
//	CanRejoin() bool     // the node can recover its vote (see Config.Rejoin), if a majority of the cluster is intact
//	CanBeReplaced() bool // the other members form a quorum and can replace the node, or the members are unknown
type Situation = recovery.Situation

// Examine reads the data directory of a stopped node without changing it. The directory may be damaged. Config.Dir is
// required. Node, Members and Join are used if the directory does not provide them.
func Examine(c Config) Situation { return recovery.Examine(*c.settings()) }

// SnapshotMembers returns the configurations stored in a snapshot.
func SnapshotMembers(f *snapshot.File) (paxos.Memberships, error) { return recovery.SnapshotMembers(f) }
