package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/plant"
)

// rotate ends the active segment and starts a new one that has space for a record of the given size in bytes. The steps
// are:
//
//  1. Sync the active segment.
//  2. Write the new segment's header and first commit group into a spare file, and sync it.
//  3. Rename the spare and sync the directory. The new segment now exists.
//  4. End the old segment with a seal, a header which states that the next segment exists, write its sector table, and
//     sync both.
//  5. Switch appends to the new segment.
//
// The seal is written after the new segment exists, so that a crash between steps 3 and 4 does not look like a lost
// segment. The seal must be durable before any record is appended to the new segment, so that replay notices if that
// segment is lost.
func (l *Log) rotate(need int) error {
	if err := l.flush(); err != nil {
		return err
	}
	if err := l.freeObsolete(); err != nil { // on a full disk, the next segment may need their space
		return err
	}
	old := &l.active
	recs := l.opening()
	seal := sealOf(old.id, old.next, l.oldest, old.chain)
	r := &rotation{}
	seal.encode(r.seal[:], old.seed)
	h := segmentHeader{
		Cluster: l.id.Cluster, Node: l.id.Node, Members: l.Members(), ID: old.id + 1, First: old.next,
		Oldest: l.oldest, Salt: l.c.Salt(), Prev: seal.CRC,
	}
	r.img = newImage(h, recs, l.nextSize(), need)
	for _, rec := range recs {
		rec.Frame.Release()
	}
	if err := l.prepareNext(r); err != nil {
		return l.failWrite(fmt.Errorf("wal: begin segment %d: %w", h.ID, err))
	}
	if err := l.datasync(r.file); err != nil {
		r.file.Close()
		return l.fail(fmt.Errorf("wal: begin segment %d: %w", h.ID, err))
	}
	l.rotation = r
	return l.finishRotating()
}

// rotation holds the state of an unfinished switch to a new segment (steps 3 to 5 of Log.rotate). The new segment's
// header already fixes where the old segment ends, so nothing more can be appended to the old segment. If a transient
// error interrupts the switch, the log must finish it before any other write.
type rotation struct {
	file  vfs.File // the new segment's file
	name  string   // the file's path before the rename
	used  bool     // the file is a former segment, so its blocks have already been written
	img   *image
	seal  [groupHeaderSize]byte // the header that closes the old segment
	tried bool                  // the rename was attempted and may have happened
	named bool                  // the rename is durable
}

// finishRotating performs the remaining steps of a pending rotation, if there is one. Each step is safe to repeat.
func (l *Log) finishRotating() error {
	r := l.rotation
	if r == nil {
		return nil
	}
	if !r.named {
		if err := l.nameNext(r); err != nil {
			return l.failWrite(fmt.Errorf("wal: begin segment %d: %w", r.img.header.ID, err))
		}
		r.named = true
	}
	old := &l.active
	if err := l.writeSeal(old.file, &sealed{off: old.pos, size: old.size, seal: r.seal, table: old.table}); err != nil {
		return l.failWrite(fmt.Errorf("wal: seal segment %d: %w", old.id, err))
	}
	l.sealed = append(l.sealed, segment{old.id, old.size, l.groups.drainMax()})
	l.noteHolders()
	l.rotation = nil
	l.holdPlace() // retry reserving a directory entry, in case the disk was full last time
	return l.activate(r.file, r.img, r.used)
}

// writeSeal durably writes a segment's seal, and the sector table for the next use of its file. The table's entries
// beyond the seal stay as they are, like their sectors. An older build may have left no space for the table.
func (l *Log) writeSeal(f vfs.File, s *sealed) error {
	err := f.Writev([][]byte{s.seal[:]}, s.off)
	if at := tableStart(s.size); err == nil && s.off < at {
		err = f.Writev([][]byte{s.table.add(s.seal[:], zeros[:sealSize-groupHeaderSize])}, at)
	}
	if err != nil {
		return err
	}
	return l.datasync(f)
}

// nameNext durably renames the prepared file to the new segment's name. If the file is missing on a retry, an earlier
// attempt has already renamed it.
func (l *Log) nameNext(r *rotation) error {
	err := l.c.FS.Rename(r.name, filepath.Join(l.c.Dir, segmentName(r.img.header.ID)))
	if err != nil && !(r.tried && errors.Is(err, fs.ErrNotExist)) {
		r.tried = true
		return err
	}
	r.tried = true
	if plant.Is(plant.SegmentNameNotSynced) {
		return nil
	}
	return syncDir(l.c.FS, l.c.Dir)
}

// prepareNext opens the file for the new segment and writes r.img into it. If the write fails, it removes the file to
// free the space.
func (l *Log) prepareNext(r *rotation) (err error) {
	if err := l.openSpare(r); err != nil {
		return err
	}
	if err := r.img.writeTo(r.file); err != nil {
		r.file.Close()
		_ = l.c.FS.Remove(r.name) // best effort: the next Replay deals with a leftover file
		return err
	}
	return nil
}

// openSpare opens the file for the new segment and stores it in r.file. It uses a spare file of the right size if there
// is one, unless an older build has left it without a sector table. Otherwise it creates a file.
func (l *Log) openSpare(r *rotation) (err error) {
	if r.img.header.Size == l.nextSize() {
		if s := l.spareManager.claim(r.img.header.Size); s.name != "" {
			r.name, r.used = filepath.Join(l.c.Dir, s.name), s.used
			if r.file, err = l.c.FS.Open(r.name); err != nil {
				l.spareManager.publish([]spare{s})
				return err
			}
			if hasTable(r.file, s.size) {
				return nil
			}
			r.file.Close()
			_ = l.c.FS.Remove(r.name) // best effort: the next Replay deals with a leftover file
		}
	}
	r.used = false
	r.name = filepath.Join(l.c.Dir, segmentName(r.img.header.ID)+tmpSuffix)
	if r.file, err = createZeroed(l.c.FS, r.name, r.img.header.Size); err != nil {
		return err
	}
	l.stats.created.Add(1)
	l.spareManager.unblock()
	return nil
}

// activate makes f the active segment and closes the old one. img must already have been written to f.
func (l *Log) activate(f vfs.File, img *image, used bool) error {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	old := l.active.file
	l.active = active{
		id: img.header.ID, size: img.header.Size, file: f, seed: img.header.seed(),
		pos: img.pos, next: img.next(), chain: img.group.CRC, table: l.active.table[:0].add(img.bytes[:img.pos]),
	}
	if used {
		l.active.filled = l.active.size
	}
	l.appended.Store(uint64(img.next() - 1))
	l.durable.Store(uint64(img.next() - 1))
	l.stats.live.Add(1)
	l.stats.size.Add(img.header.Size)
	if err := old.Close(); err != nil {
		return l.fail(fmt.Errorf("wal: close segment %d: %w", img.header.ID-1, err))
	}
	return nil
}
