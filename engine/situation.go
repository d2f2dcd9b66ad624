package engine

import (
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
)

// Examine reads the data directory of a stopped node without changing it. The directory may be damaged. Config.Dir is
// required. Node, Members and Join are used if the directory does not provide them.
func Examine(c Config) Situation { return recovery.Examine(*c.settings()) }

// SnapshotMembers returns the configurations stored in a snapshot.
func SnapshotMembers(f *snapshot.File) (paxos.Memberships, error) { return recovery.SnapshotMembers(f) }
