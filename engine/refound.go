package engine

import "github.com/paxbench/paxbench/engine/internal/recovery"

// ErrNoData is returned by PlanRefounding when the directories contain no data from which to create a cluster.
var ErrNoData = recovery.ErrNoData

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
