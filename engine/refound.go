package engine

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/wire"
)

// ErrNoData is returned by PlanRefounding when the directories contain no data from which to create a cluster.
var ErrNoData = datadir.ErrNoData

// PlanRefounding plans the recovery of stopped nodes' data as a new cluster, for use when a majority is permanently
// lost. It locks and reads the directories but writes nothing. Call Write on the result to create the cluster, and
// Close to unlock the directories.
func PlanRefounding(c RefoundConfig) (p *Refounding, err error) { return datadir.OS.PlanRefounding(c) }

// PlanRestore is like PlanRefounding, but restores from an unpacked backup; [Restore] takes a backup file. It takes one
// Backup and one snapshot file per group, with the files named by snapshot.Name. The file is "" for a group whose slot
// is 0. c.From is ignored. The new cluster contains the snapshots' state and no later commands.
//
// If c.Members lists several nodes, restore the same backup on each of them. They then bootstrap like nodes with empty
// directories, except that they start from the backup's state, and refuse any peer that does not. The cluster UUID is
// chosen during that bootstrap, and not derived from the backup. Otherwise a node that is restored a second time would
// look like an intact member, although it has lost its votes. Over a Config.Transport, only peers that were restored from
// another backup are refused, so stop the old cluster's nodes for good.
func PlanRestore(c RefoundConfig, backups []Backup, files []string) (*Refounding, error) {
	return datadir.OS.PlanRestore(c, backups, files)
}

// Verify is a value for RefoundConfig.Verify that accepts only a backup which a node with this Config can open:
//
//	engine.Restore(engine.RefoundConfig{Dir: config.Dir, Verify: config.Verify}, backup)
//
// The backup must match the state machine's name and versions, the mode and the groups, and a state machine from
// NewStateMachine must restore it. Pass the result on as it is, because a wrapper would hide the settings.
func (c Config) Verify(b Backup, _ int64) StateMachine {
	c.Groups = cmp.Or(c.Groups, 1)
	build := datadir.Build{Settings: c.settings()}
	if c.NewStateMachine == nil {
		build.Err = errors.New("no state machine: set Config.NewStateMachine")
	} else if int(b.Group) <= c.Groups {
		build.StateMachine = c.NewStateMachine(b.Group)
		build.Err = errors.Join(checkMachine(build.StateMachine), c.useBuild(build.StateMachine, upkeep.Build{}))
	}
	return build
}

// Restored describes the data directory that Restore has created.
type Restored struct {
	Groups []Backup  // what the backup holds of each group, and the old cluster's settings
	Time   time.Time // the backup contains every write that was acknowledged before this time

	// The new node's Config must have these values.
	Cluster   wire.ClusterID
	Node      wire.NodeID
	Quorums   paxos.Quorums
	Auxiliary []wire.NodeID
}

// Restore creates the data directory c.Dir of a new cluster's node, from a backup that [Node.Backup] or 'paxbench
// backup' has written. It works for any state machine, in memory or on disk: Open passes the state to its Restore
// method. Set c.Verify to [Config.Verify] to accept only what Open will. c.From and c.NewStore are ignored.
//
// Without c.Members, the new cluster has one node, whose Config.Members must list only itself. With c.Members, restore
// the same backup with the same c.EpochMargin on every member. In both cases, open the node without Config.Bootstrap.
//
// Restore refuses a directory that is not empty. It unpacks and verifies the entire backup in a temporary directory
// inside c.Dir, and removes it if that fails. After a crash, Open refuses the directory until Restore has run again.
func Restore(c RefoundConfig, backup io.Reader) (*Restored, error) {
	if c.Dir == "" {
		return nil, errors.New("engine: Dir is empty: name the new node's data directory")
	}
	stage, err := offline.BeginNewDir(c.Dir)
	if err != nil {
		return nil, fmt.Errorf("engine: %w", err)
	}
	defer stage.Close()
	groups, files, end, err := offline.ExtractBackup(backup, stage.Scratch(), GroupsMax)
	if err != nil {
		return nil, fmt.Errorf("engine: %w", err)
	}
	c.Dir = stage.Data()
	p, err := PlanRestore(c, groups, files)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	if err := p.Write(); err != nil {
		return nil, err
	}
	if err := stage.Commit(); err != nil {
		return nil, fmt.Errorf("engine: %w", err)
	}
	return &Restored{groups, end.Time, p.Cluster, p.Node, p.Quorums, p.Auxiliary}, nil
}

// VerifyBackup makes the checks of Restore, but creates no data directory. It unpacks the backup into a temporary
// directory inside c.Dir, or else inside the system's. Of the other fields, it uses only c.Verify.
func VerifyBackup(c RefoundConfig, backup io.Reader) (*Restored, error) {
	scratch, err := os.MkdirTemp(c.Dir, "paxbench-verify")
	if err != nil {
		return nil, fmt.Errorf("engine: %w", err)
	}
	defer os.RemoveAll(scratch)
	groups, files, end, err := offline.ExtractBackup(backup, scratch, GroupsMax)
	if err != nil {
		return nil, fmt.Errorf("engine: %w", err)
	}
	p, err := PlanRestore(RefoundConfig{Verify: c.Verify}, groups, files)
	if err != nil {
		return nil, err
	}
	return &Restored{groups, end.Time, p.Cluster, p.Node, p.Quorums, p.Auxiliary}, p.Close()
}
