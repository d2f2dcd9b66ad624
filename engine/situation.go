package engine

import (
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
)

// Examine reads the data directory of a stopped node without changing it. The directory may be damaged. Config.Dir is
// required. Node, Cluster, Members and Join are used if the directory does not provide them.
func Examine(c Config) Situation { return datadir.Examine(*c.settings()) }

// SnapshotMembers returns the configurations stored in a snapshot.
func SnapshotMembers(f *snapshot.File) (paxos.Memberships, error) { return datadir.SnapshotMembers(f) }

// ErrNoDonor is returned by Open when Config.RebuildStore is set, and no peer supplies the state.
var ErrNoDonor = datadir.ErrNoDonor

// ErrOutdatedLog is wrapped by a *MissingError if a store is newer than the rest of the directory. The node may have
// lost votes, so it needs Config.Rejoin, and Config.RebuildStore does not help.
var ErrOutdatedLog = datadir.ErrOutdatedLog

// CheckStores reads the DiskStateMachines of a stopped node completely. It needs c.Dir and c.NewStateMachine, and
// returns the directories of the intact stores. Each damaged store gives a *MissingError. If the node is running, the
// error is wal.ErrInUse.
func CheckStores(c Config) (intact []string, err error) {
	return datadir.CheckStores(*c.settings(), c.NewStateMachine)
}
