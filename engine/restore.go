package engine

import (
	"fmt"
	"strconv"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// PlanRestore is like PlanRefounding, but restores from a backup. It takes one Backup and one snapshot file per group,
// with the files named by snapshot.Name. c.From is ignored. The new cluster contains the snapshots' state and no later
// commands.
func PlanRestore(c RefoundConfig, backups []Backup, files []string) (*Refounding, error) {
	if len(backups) == 0 || len(backups) != len(files) || len(backups) != backups[0].Groups {
		return nil, fmt.Errorf("engine: got %d backup descriptions and %d files: need one of each for every group",
			len(backups), len(files))
	}
	of := &backups[0]
	s := &source{
		dir: "the backup", states: map[wire.GroupID]*paxos.State{}, snaps: map[wire.GroupID]*snapshot.File{},
		id: wal.Identity{Cluster: of.Cluster, Node: of.Node, Members: of.Founders},
	}
	if of.Mode != paxos.ModeMulti.String() || of.GroupsFixed {
		s.id.Protocol = of.Mode
	}
	if of.GroupsFixed && of.Groups > 1 {
		s.id.Protocol += " " + protocolGroups + strconv.Itoa(of.Groups)
	}
	for i, b := range backups {
		f, err := snapshot.Verify(nil, files[i])
		if err != nil {
			return nil, err
		}
		if f.Meta.Cluster != of.Cluster || f.Meta.Group != b.Group || f.Meta.Slot != b.Slot {
			return nil, fmt.Errorf("engine: %s holds slot %d of group %d of cluster %d, "+
				"but the backup describes slot %d of group %d of cluster %d",
				files[i], f.Meta.Slot, f.Meta.Group, f.Meta.Cluster, b.Slot, b.Group, of.Cluster)
		}
		s.snaps[b.Group], s.states[b.Group] = f, paxos.NewState(b.Slot)
	}
	p := &Refounding{c: c, Cluster: c.Cluster, Node: c.Node, From: []wire.NodeID{of.Node}, dirs: []*source{s}}
	def(&p.Cluster, of.Cluster)
	def(&p.Node, of.Node)
	if err := p.plan(); err != nil {
		_ = p.Close() // cannot fail, because no directory is locked
		return nil, err
	}
	p.Missing = ""
	return p, nil
}
