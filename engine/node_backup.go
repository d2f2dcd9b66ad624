package engine

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/offline"
)

// Backup writes a backup of all groups to w, for [Restore] or 'paxbench restore', and returns each group's
// description. The backup contains every write that was acknowledged before the call. It works on any node that has
// state, and waits for a quorum until ctx ends. After an error, w holds an incomplete backup, which restore refuses.
// It returns ErrDiverged while the replicas differ. Unlike the command, it does not compare them once more.
func (n *Node) Backup(ctx context.Context, w io.Writer) ([]Backup, error) {
	archive := offline.NewBackupWriter(w)
	var groups []Backup
	for _, g := range n.groups {
		b, err := g.backUp(ctx, archive)
		if err != nil {
			return nil, fmt.Errorf("engine: backup of group %d: %w", g.id, err)
		}
		groups = append(groups, b)
	}
	if err := archive.Close(); err != nil {
		return nil, fmt.Errorf("engine: backup: %w", err)
	}
	return groups, nil
}

// backUp adds the group to a backup.
func (g *Group) backUp(ctx context.Context, archive *offline.BackupWriter) (Backup, error) {
	if err := g.ReadBarrier(ctx); err != nil {
		return Backup{}, err
	}
	s, err := g.backupOf(0, func() bool { return g.pause(ctx) == nil })
	if err != nil {
		return Backup{}, cmp.Or(ctx.Err(), err)
	}
	b := g.describeBackup(s)
	archive.BeginGroup(b.Group, b.Slot, b.Size, &b)
	if s == nil {
		return b, archive.Err()
	}
	defer s.Close()
	check := snapshot.NewCheck()
	for buf := make([]byte, min(b.Size, 1<<20)); archive.Left() > 0 && archive.Err() == nil; {
		_, size, err := s.Next(buf)
		if size == 0 {
			err = cmp.Or(err, io.ErrUnexpectedEOF)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return b, err
		}
		check.Write(buf[:size])
		archive.Append(buf[:size])
	}
	return b, cmp.Or(archive.Err(), check.Err())
}
