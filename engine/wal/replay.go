package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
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
// that a crashed process wrote but never synced. The caller must not act on the records before then.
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
	if h.verdict.Torn && (l.c.RefuseTorn || l.c.SuspectTorn && l.c.Heals != nil && !l.c.Heals()) {
		return l.fail(&TornError{h.verdict})
	}
	if err := l.checkSuspect(h.verdict); err != nil {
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
	if err := wire.DecodeRecord(f, &r); err != nil {
		if newer := unknownRecord(w.name, frame, err); newer != nil {
			return newer
		}
		return &CorruptError{File: w.name, Offset: off, Reason: fmt.Sprintf("cannot decode the record: %v", err),
			Err: err}
	}
	if r.Kind == wire.KindRecMembers {
		l.noteMembers(frame)
	} else {
		l.groups.note(&r)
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
	if h.lastSeal != nil {
		if err := l.finishRotation(h.lastSeal); err != nil {
			return err
		}
	}
	f, err := fsys.Open(w.name)
	if err != nil {
		return fmt.Errorf("wal: open segment: %w", err)
	}
	if err := l.secureTail(f, w, h.verdict.Torn); err != nil {
		f.Close()
		return err
	}
	l.verdict = h.verdict
	l.reopenActive(f, w)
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
	if err := f.Writev([][]byte{s.seal[:]}, s.off); err != nil {
		return fmt.Errorf("wal: seal %s: %w", s.name, err)
	}
	if err := l.datasync(f); err != nil {
		return fmt.Errorf("wal: seal %s: %w", s.name, err)
	}
	return nil
}

// secureTail makes the newest segment durable up to the end of the log. If the tail was torn, it also zeroes the
// remainder of the segment.
//
// Before syncing, it rewrites the commit groups that are not known to be durable, along with the end marker. They may
// exist only in the page cache. If the previous process exited because a sync failed, the kernel has marked those pages
// clean, and another sync would succeed without writing them.
//
// Zeroing ensures that truncated records never reappear. Otherwise a new commit group could end exactly where a stale
// one begins, and replay would read the stale one as its successor.
func (l *Log) secureTail(f vfs.File, w *walker, torn bool) error {
	if plant.Is(plant.RecoveredNotSynced) && !torn {
		return nil
	}
	from, size := w.unproven[0].off, int64(len(w.p))
	w.mark.encode(l.mark[:], w.seed)
	_, pad := padding(w.off, size)
	if err := f.Writev([][]byte{w.p[from:w.off], l.mark[:], pad}, from); err != nil {
		return fmt.Errorf("wal: rewrite the end of %s: %w", w.name, err)
	}
	if torn && !plant.Is(plant.TailNotWiped) {
		const chunk = 1 << 20
		begin := w.off + groupHeaderSize + int64(len(pad))
		blank := make([]byte, min(chunk, size-begin))
		for off := begin; off < size; off += chunk {
			if err := f.Writev([][]byte{blank[:min(int64(len(blank)), size-off)]}, off); err != nil {
				return fmt.Errorf("wal: erase the torn tail of %s: %w", w.name, err)
			}
		}
	}
	if err := l.datasync(f); err != nil {
		return fmt.Errorf("wal: sync %s: %w", w.name, err)
	}
	return nil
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
		pos: w.off, next: w.next, chain: w.chain,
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
		if size == l.c.SegmentBytes && len(spares) < l.c.SparesMax {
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
