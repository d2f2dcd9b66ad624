package snapshot

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/internal/plant"
)

// syncBytes is the number of bytes written between syncs. With a single sync at the end, the file system would flush a
// large file all at once, and delay the write-ahead log's syncs on the same disk.
const syncBytes = 8 << 20

// cachedBytes is how much of a new snapshot stays in the page cache. Few snapshots are ever read, and reusing the same
// pages costs less than taking gigabytes from other files.
const cachedBytes = 64 << 20

// Write creates the snapshot described by m in dir, with the content that body writes. It returns the file's path and
// size in bytes. On success, the file is complete and durable under its final name. On error, the directory is
// unchanged, except for a temporary file that Clean removes. If a snapshot of the same slot existed, it may have been
// replaced by the complete new file.
//
// Write calls body once, on the calling goroutine. It streams the output, so memory use depends on the compression
// window and not on the snapshot's size.
//
// If fs is nil, Write uses the operating system's file system. Calls for the same group and slot must not overlap.
func Write(fs FS, dir string, m Meta, body func(io.Writer) error) (path string, size int64, err error) {
	fs = orOS(fs)
	path = filepath.Join(dir, Name(m.Group, m.Slot))
	tmp := path + tmpSuffix
	f, err := fs.Create(tmp)
	if err != nil {
		return "", 0, fmt.Errorf("snapshot: create: %w", err)
	}
	size, err = writeFile(f, m, body)
	if cerr := f.Close(); err == nil && cerr != nil {
		err = fmt.Errorf("snapshot: close %s: %w", tmp, cerr)
	}
	if err != nil {
		_ = fs.Remove(tmp) // best effort: a leftover temporary file is never read
		return "", 0, err
	}
	isNew := absent(fs, path)
	if err := install(fs, dir, tmp, path); err != nil {
		if isNew { // Keep a file that existed before this call, because the log may already have been trimmed up to it.
			_ = fs.Remove(path) // best effort: if the file stays, it is a complete snapshot
		}
		return "", 0, err
	}
	return path, size, nil
}

// absent reports whether the file certainly does not exist.
func absent(fs FS, path string) bool {
	f, err := fs.Open(path)
	if err == nil {
		_ = f.Close()
	}
	return errors.Is(err, os.ErrNotExist)
}

// install durably renames a complete, synced temporary file to its final name.
func install(fs FS, dir, tmp, path string) error {
	if err := fs.Rename(tmp, path); err != nil {
		_ = fs.Remove(tmp)
		return fmt.Errorf("snapshot: rename: %w", err)
	}
	return syncName(fs, dir)
}

// syncName makes the name of a new snapshot durable.
func syncName(fs FS, dir string) error {
	if plant.Is(plant.SnapshotNameNotSynced) {
		return nil
	}
	if err := fs.SyncDir(dir); err != nil {
		return fmt.Errorf("snapshot: sync directory %s: %w", dir, err)
	}
	return nil
}

// writeFile writes header, stream and trailer to f and syncs it.
func writeFile(f FileHandle, m Meta, body func(io.Writer) error) (int64, error) {
	if len(m.Notes) > NotesMax {
		return 0, fmt.Errorf("snapshot: notes of %d bytes, limit %d", len(m.Notes), NotesMax)
	}
	w := &fileWriter{f: f, sum: sha256.New()}
	if _, err := w.Write(appendNotes(appendHeader(nil, m), m)); err != nil {
		return 0, err
	}
	z := newPacker(w)
	defer z.release()
	raw := &countingWriter{w: z}
	if err := body(raw); err != nil {
		_ = z.Close()
		return 0, fmt.Errorf("snapshot: write body: %w", err)
	}
	if err := z.Close(); err != nil {
		return 0, fmt.Errorf("snapshot: compress: %w", err)
	}
	t := trailer{raw: raw.n, stream: uint64(w.at - headerSize)}
	w.sum.Write(appendLengths(nil, t.raw, t.stream))
	w.sum.Sum(t.sum[:0])
	w.sum = nil
	if _, err := w.Write(appendTrailer(nil, t)); err != nil {
		return 0, err
	}
	if plant.Is(plant.RenameBeforeSync) {
		return w.at, nil
	}
	if err := f.Sync(); err != nil {
		return 0, fmt.Errorf("snapshot: sync: %w", err)
	}
	return w.at, nil
}

// fileWriter appends to a file, hashes the bytes it writes, and syncs after every syncBytes.
type fileWriter struct {
	f      FileHandle
	at     int64
	synced int64
	sum    hash.Hash // nil while the trailer is being written
}

func (w *fileWriter) Write(p []byte) (int, error) {
	n, err := w.f.WriteAt(p, w.at)
	w.at += int64(n)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	if err != nil {
		return n, fmt.Errorf("snapshot: write: %w", err)
	}
	if w.sum != nil {
		w.sum.Write(p)
	}
	if w.at-w.synced >= syncBytes {
		if err := w.f.Sync(); err != nil {
			return n, fmt.Errorf("snapshot: sync: %w", err)
		}
		w.synced = w.at
		if f, ok := w.f.(interface{ uncache(from int64) }); ok && w.at > cachedBytes {
			f.uncache(cachedBytes)
		}
	}
	return n, nil
}

// countingWriter counts the bytes written through it.
type countingWriter struct {
	w io.Writer
	n uint64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += uint64(n)
	return n, err
}
