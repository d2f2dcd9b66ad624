package datadir

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// PlanRestore is like PlanRefounding, but restores from a backup. It takes one Backup and one snapshot file per group,
// with the files named by snapshot.Name. The file is "" for a group whose slot is 0. c.From is ignored. The new cluster
// contains the snapshots' state and no later commands.
//
// If c.Members lists several nodes, restore the same backup on each of them. They then bootstrap like nodes with empty
// directories, except that they start from the backup's state, and refuse any peer that does not. The cluster UUID is
// chosen during that bootstrap, and not derived from the backup. Otherwise a node that is restored a second time would
// look like an intact member, although it has lost its votes.
func (sys *System) PlanRestore(c api.RefoundConfig, backups []api.Backup, files []string) (*api.Refounding, error) {
	if len(backups) == 0 || len(backups) != len(files) || len(backups) != backups[0].Groups {
		return nil, fmt.Errorf("engine: got %d backup descriptions and %d files: need one of each for every group",
			len(backups), len(files))
	}
	s, err := sys.readBackup(backups, files)
	if err != nil {
		return nil, err
	}
	for _, b := range backups {
		if err := verifyGroup(b, s.snaps[b.Group], c.Verify); err != nil {
			return nil, fmt.Errorf("engine: the snapshot of group %d, from node %d: %w", b.Group, b.Node, err)
		}
	}
	if _, ok := c.Members[c.Node]; !ok && len(c.Members) > 0 {
		return nil, fmt.Errorf("engine: node %d is not among the members of the new cluster", c.Node)
	}
	if err := sys.checkClock(); err != nil {
		return nil, err
	}
	p := sys.newRefounding(c)
	p.From, p.dirs = []wire.NodeID{s.id.Node}, []*source{s}
	p.Cluster = cmp.Or(c.Cluster, s.id.Cluster)
	p.Node = cmp.Or(c.Node, s.id.Node)
	if err = p.plan(); err == nil {
		err = p.planSettings(&backups[0])
	}
	if err != nil {
		_ = p.Close() // cannot fail, because no directory is locked
		return nil, err
	}
	p.Missing = ""
	return &p.Refounding, nil
}

// planSettings sets and validates the new cluster's quorums and auxiliary nodes. The old ones refer to particular
// members, so they are kept only if the members are the same.
func (p *refounding) planSettings(b *api.Backup) (err error) {
	quorums, auxiliary := p.c.Quorums, p.c.Auxiliary
	if slices.Equal(slices.Sorted(maps.Keys(p.c.Members)), b.Founders) {
		quorums = cmp.Or(quorums, b.Quorums)
		auxiliary = cmp.Or(auxiliary, b.Auxiliary)
	}
	if p.Quorums, err = paxos.ParseQuorums(cmp.Or(quorums, "majority")); err != nil {
		return err
	}
	if p.Auxiliary, err = paxos.ParseAuxiliary(cmp.Or(auxiliary, "none")); err != nil {
		return err
	}
	c := p.newConfig()
	return c.Paxos(1).Validate()
}

// readBackup verifies the snapshot files, checks that they all come from the same cluster, and returns them as a
// source.
func (sys *System) readBackup(backups []api.Backup, files []string) (*source, error) {
	of := &backups[0]
	mode, err := paxos.ParseMode(of.Mode)
	if err != nil {
		return nil, fmt.Errorf("engine: the backup: %w", err)
	}
	old := Settings{Mode: mode, Groups: of.Groups, GroupsFixed: of.GroupsFixed}
	s := newSource("the backup")
	s.id = wal.Identity{Cluster: of.Cluster, Node: of.Node, Members: of.Founders, Protocol: old.protocol()}
	s.settings[identity.StateMachine] = of.StateMachine
	var confirmed uint64 // the first confirmed cluster UUID in the snapshots
	for i, b := range backups {
		if b.Group != wire.GroupID(i+1) {
			return nil, fmt.Errorf("engine: the backup has group %d where group %d belongs", b.Group, i+1)
		}
		s.states[b.Group] = paxos.NewState(b.Slot)
		if files[i] == "" {
			if b.Slot != 0 {
				return nil, fmt.Errorf("engine: the backup lacks the snapshot of group %d", b.Group)
			}
			continue
		}
		f, err := snapshot.Verify(sys.at(files[i]).SnapshotFS, files[i])
		if err != nil {
			return nil, err
		}
		if f.Meta.Cluster != of.Cluster || f.Meta.Group != b.Group || f.Meta.Slot != b.Slot {
			return nil, fmt.Errorf("engine: %s holds slot %d of group %d of cluster %d, "+
				"but the backup describes slot %d of group %d of cluster %d",
				files[i], f.Meta.Slot, f.Meta.Group, f.Meta.Cluster, b.Slot, b.Group, of.Cluster)
		}
		_, uuid, err := snapshotMembers(f)
		if err != nil {
			return nil, err
		}
		if confirmed = cmp.Or(confirmed, uuid.Number); uuid.Number != 0 && uuid.Number != confirmed {
			return nil, fmt.Errorf("engine: the groups in the backup are from different clusters: group %d has "+
				"cluster UUID %016x, and an earlier group has %016x", b.Group, uuid.Number, confirmed)
		}
		s.snaps[b.Group] = f
	}
	return s, nil
}

// origin returns a nonzero digest of the backup and the epoch margin. Nodes form a cluster only if their origins are equal.
func (p *refounding) origin() uint64 {
	h := sha256.New()
	for _, g := range p.Groups {
		if f := p.snapshot(g.Group); f != nil {
			h.Write(f.Sum[:])
		}
	}
	return binary.LittleEndian.Uint64(h.Sum(nil)) + 2*uint64(p.c.EpochMargin) | 1
}
