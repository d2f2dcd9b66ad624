package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Replay reads the log, calls fn for every record in order, and prepares the log for Append. It must be called exactly
// once, right after Open. fn may be nil. The Record and its Frame are valid only during the call, so fn must retain the
// frame if it keeps it. fn also receives the records that the log writes at the start of each segment, which repeat
// earlier state.
//
// If Replay refuses the log, it returns a *CorruptError, a *VersionError or, if so configured, a *TornError, and
// changes nothing on disk. It also returns errors from fn and from the file system. After any error the log is
// unusable, and the caller must discard what fn received.
//
// When Replay returns nil, any torn tail has been erased and every record passed to fn is durable, including records
// that a crashed process wrote but never synced. The caller must not act on the records before then. On a full disk,
// the erasure is postponed until the next write.
func (l *Log) Replay(fn func(*wire.Record) error) error {
	if l.state != opened || l.Err() != nil {
		panic("BUG: wal: Replay called twice or after Close")
	}
	h, err := readHistory(l.c.FS, l.c.Dir, l.id, historyVisitor{
		record: func(w *walker, off int64, _ wire.LSN, frame []byte) error { return l.replay(w, off, frame, fn) },
		end: func(w *walker, _ ending) {
			l.sealed = append(l.sealed, segment{w.header.ID, w.header.Size, l.groups.drainMax()})
		},
	})
	if err != nil {
		return l.fail(err)
	}
	unfinished := h.verdict.Unfinished && l.c.Discards != nil && l.c.Discards(h.verdict)
	if h.verdict.Torn && (l.c.RefuseTorn || l.c.SuspectTorn && !unfinished && l.c.Heals != nil && !l.c.Heals()) {
		return l.fail(&TornError{h.verdict})
	}
	if err := l.checkSuspect(h.verdict, unfinished); err != nil {
		return l.fail(err)
	}
	if err := l.recover(h); err != nil {
		return l.fail(err)
	}
	l.start()
	return nil
}

// replay decodes one record, updates the log's state, and passes the record to fn.
func (l *Log) replay(w *walker, off int64, frame []byte, fn func(*wire.Record) error) error {
	f := wire.GetCopy(frame)
	defer f.Release()
	var r wire.Record
	if err := w.decode(off, f, &r); err != nil {
		return err
	}
	if r.Kind == wire.KindRecMembers {
		l.noteMembers(frame)
	} else {
		l.groups.note(&r)
		l.groups.index(&r, location{w.header.ID, off})
	}
	if fn == nil {
		return nil
	}
	return fn(&r)
}

// recover makes the replayed records durable, erases any torn tail, and positions the log for appending.
func (l *Log) recover(h *history) error {
	fsys, dir, w := l.c.FS, l.c.Dir, h.tail
	// Sync the directory first, so that the newest segment's name is durable. The next step writes a header (the seal)
	// into the previous segment, stating that the newest one exists. If a power loss kept the seal but lost the name,
	// the log would be refused as incomplete.
	if err := fsys.SyncDir(dir); err != nil {
		return fmt.Errorf("wal: sync directory %s: %w", dir, err)
	}
	l.holdPlace()
	if s := h.lastSeal; s != nil {
		if err := l.runOrPostpone(func() error { return l.finishRotation(s) }); err != nil {
			return err
		}
	}
	f, err := fsys.Open(w.name)
	if err != nil {
		return fmt.Errorf("wal: open segment: %w", err)
	}
	l.verdict, l.cuts = h.verdict, h.cuts
	l.reopenActive(f, w)
	if err := l.secureTail(h); err != nil {
		l.active.file = nil
		f.Close()
		return err
	}
	return l.cleanUp(h)
}

// finishRotation rewrites and syncs the header that closes the second-newest segment (its seal). After a crash, that
// header may be missing or unsynced.
func (l *Log) finishRotation(s *sealed) error {
	f, err := l.c.FS.Open(s.name)
	if err != nil {
		return fmt.Errorf("wal: open segment: %w", err)
	}
	defer f.Close()
	if err := l.writeSeal(f, s); err != nil {
		return fmt.Errorf("wal: seal %s: %w", s.name, err)
	}
	return nil
}

// secureTail makes the newest segment durable up to the end of the log, and erases an incomplete write after it.
//
// Before syncing, it rewrites the commit groups that are not known to be durable, along with the end marker. They may
// exist only in the page cache. If the previous process exited because a sync failed, the kernel has marked those pages
// clean, and another sync would succeed without writing them.
//
// On a full disk, the rewrite may have to wait. The node must not act on records that may not be durable, so secureTail
// then checks that the disk already holds them.
func (l *Log) secureTail(h *history) error {
	w, f := h.tail, l.active.file
	if plant.Is(plant.RecoveredNotSynced) && !h.verdict.Torn && !h.cut {
		return l.clearCuts()
	}
	from := w.unproven[0].off
	unproven := w.at(from)[:w.off-from]
	var mark [groupHeaderSize]byte
	w.mark.encode(mark[:], w.seed)
	_, pad := padding(w.off, l.active.size)
	err := l.runOrPostpone(func() error {
		for _, s := range h.stale { // these go first, or a kill would leave a torn tail behind the new end marker
			if err := f.Writev([][]byte{zeros[:s.size]}, s.off); err != nil {
				return fmt.Errorf("wal: erase the torn tail of %s: %w", l.verdict.File, err)
			}
		}
		if err := f.Writev([][]byte{unproven, mark[:], pad}, from); err != nil {
			return fmt.Errorf("wal: rewrite the end of %s: %w", l.verdict.File, err)
		}
		if err := l.datasync(f); err != nil {
			return fmt.Errorf("wal: sync %s: %w", l.verdict.File, err)
		}
		return l.clearCuts()
	})
	if err != nil || len(l.postponed) == 0 {
		return err
	}
	if err := l.datasync(f); err != nil {
		return fmt.Errorf("wal: sync %s: %w", w.name, err)
	}
	if !vfs.Stored(f, unproven, from) {
		return l.catchUp()
	}
	return l.renewCuts(h.cut)
}

// extent is a range of bytes in a segment.
type extent struct{ off, size int64 }

// findStale returns the parts of the newest segment, after the end marker, that must be zeroed. Those are the remains of
// incomplete writes. Otherwise a new commit group could end exactly where a stale one begins, and replay would read the
// stale one as its successor. The remains would also make the next unfinished write look like damage. If a full disk cut
// the last write short, it returns only the commit group headers, to need as little space as possible.
func (h *history) findStale() (parts []extent) {
	w := h.tail
	if plant.Is(plant.TailNotWiped) && !h.cut {
		return nil
	}
	_, pad := padding(w.off, w.header.Size)
	for off := w.off + groupHeaderSize + int64(len(pad)); off < w.header.Size; off += sectorSize {
		var header groupHeader
		if !header.decode(w.sector(off), w.header.ID, w.seed) && (h.cut || off >= tableStart(w.header.Size) || w.untouched(off)) {
			continue
		}
		if n := len(parts) - 1; n >= 0 && parts[n].off+parts[n].size == off && parts[n].size < int64(len(zeros)) {
			parts[n].size += sectorSize
		} else {
			parts = append(parts, extent{off, sectorSize})
		}
	}
	return parts
}

// reopenActive makes the newest segment the active one.
func (l *Log) reopenActive(f vfs.File, w *walker) {
	last := l.sealed[len(l.sealed)-1]
	l.sealed = l.sealed[:len(l.sealed)-1]
	for _, m := range last.max {
		g := l.groups.get(m.group)
		g.slotMax = max(g.slotMax, m.slot)
	}
	l.active = active{
		id: w.header.ID, size: w.header.Size, file: f, seed: w.seed,
		pos: w.off, next: w.next, chain: w.chain, table: w.usedTable(),
	}
	l.oldest = w.oldest
	l.appended.Store(uint64(w.next - 1))
	l.durable.Store(uint64(w.next - 1))
	l.stats.live.Store(int64(len(l.sealed)) + 1)
	l.stats.size.Store(l.active.size)
	for _, s := range l.sealed {
		l.stats.size.Add(s.size)
	}
}

// cleanUp removes temporary files. It passes spare files and obsolete segments to the spareManager for reuse.
func (l *Log) cleanUp(h *history) error {
	fsys, dir := l.c.FS, l.c.Dir
	for _, n := range h.tmps {
		err := fsys.Remove(filepath.Join(dir, n))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			// A missing file is not an error. The list may include the temporary file that checkSuspect has since
			// renamed or removed.
			return fmt.Errorf("wal: remove: %w", err)
		}
	}
	var spares []spare
	for _, n := range h.spares {
		path := filepath.Join(dir, n)
		size, err := fileSize(fsys, path)
		if err != nil {
			return err
		}
		serial, _ := parseName(n, sparePrefix)
		l.spareManager.serial = max(l.spareManager.serial, serial)
		if l.keepsSpare(size, len(spares)) {
			spares = append(spares, spare{name: n, size: size})
			continue
		}
		if err := fsys.Remove(path); err != nil {
			return fmt.Errorf("wal: remove: %w", err)
		}
	}
	l.spareManager.publish(spares)
	var freed []segment
	for _, id := range h.leftovers {
		size, err := fileSize(fsys, filepath.Join(dir, segmentName(id)))
		if err != nil {
			return err
		}
		freed = append(freed, segment{id: id, size: size})
	}
	if len(freed) == 0 {
		return nil
	}
	return l.spareManager.recycle(freed)
}

func fileSize(fsys FS, name string) (int64, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return 0, fmt.Errorf("wal: open: %w", err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return 0, fmt.Errorf("wal: size of %s: %w", name, err)
	}
	return size, nil
}
