package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire/plant"
)

// rotate ends the active segment and begins the next one, in which a record of need bytes fits.
//
//  1. Everything in the active segment is made durable.
//  2. Header and opening group are written into a spare file and made durable.
//  3. The spare gets the segment's name, and the directory is synced. From here on the segment exists.
//  4. The old segment gets its seal, and is synced. From here on the new segment must exist.
//  5. Records go to the new segment.
//
// The seal comes after the new segment so that a crash between the two leaves something to finish, not something missing;
// it must be durable before anything else is in the new segment, so that a lost newest segment is noticed.
func (l *Log) rotate(need int) error {
	if err := l.flush(); err != nil {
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
	r.img = newImage(h, recs, l.c.after(old.size), need)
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

// rotation is a change of segments from the moment on when the next one may have its name. The old segment then takes
// nothing but its seal, which the next one's header knows: a change that is held up is finished before anything else is
// written.
type rotation struct {
	file  vfs.File // of the next segment
	name  string   // of the file, as long as it is a spare
	used  bool     // see spare
	img   *image
	seal  [groupHeaderSize]byte // of the old segment
	tried bool                  // the file may have the segment's name
	named bool                  // it has, durably
}

// finishRotating does steps 3 to 5, as far as they are not done. Each of them may be repeated.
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
	if err := old.file.Writev([][]byte{r.seal[:]}, old.pos); err != nil {
		return l.failWrite(fmt.Errorf("wal: seal segment %d: %w", old.id, err))
	}
	if err := l.datasync(old.file); err != nil {
		return l.fail(fmt.Errorf("wal: seal segment %d: %w", old.id, err))
	}
	l.sealed = append(l.sealed, segment{old.id, old.size, l.groups.drainMax()})
	l.noteHolders()
	l.rotation = nil
	return l.activate(r.file, r.img, r.used)
}

// nameNext gives the next segment its name. A file that is gone from its old one has been renamed by an earlier try that
// reported an error.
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

// prepareNext makes the file of the segment that begins with r.img. A file that could not be filled for want of room is given
// up, and with it the room that it takes.
func (l *Log) prepareNext(r *rotation) (err error) {
	if err := l.openSpare(r); err != nil {
		return err
	}
	if err := r.img.writeTo(r.file); err != nil {
		r.file.Close()
		_ = l.c.FS.Remove(r.name) // if it stays, the next replay clears it away
		return err
	}
	return nil
}

// openSpare opens a spare for r, or makes one.
func (l *Log) openSpare(r *rotation) (err error) {
	if r.img.header.Size == l.c.after(l.active.size) {
		if s := l.keeper.claim(r.img.header.Size); s.name != "" {
			r.name, r.used = filepath.Join(l.c.Dir, s.name), s.used
			if r.file, err = l.c.FS.Open(r.name); err != nil {
				l.keeper.publish([]spare{s})
			}
			return err
		}
	}
	r.name = filepath.Join(l.c.Dir, segmentName(r.img.header.ID)+tmpSuffix)
	if r.file, err = createZeroed(l.c.FS, r.name, r.img.header.Size); err != nil {
		return err
	}
	l.stats.created.Add(1)
	l.keeper.room()
	return nil
}

// activate makes f, which begins with img, the active segment, and closes the old one.
func (l *Log) activate(f vfs.File, img *image, used bool) error {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	old := l.active.file
	l.active = active{
		id: img.header.ID, size: img.header.Size, file: f, seed: img.header.seed(),
		pos: img.pos, next: img.next(), chain: img.group.CRC,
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
