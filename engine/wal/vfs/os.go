package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/internal/fileutil"
)

// OS returns the operating system's file system.
func OS() FS { return osFS{} }

// Direct is like OS, but writes bypass the page cache (O_DIRECT) whenever the platform and the write's alignment allow
// it. For files that are synced after every write and rarely read, this saves a copy, the kernel's dirty page tracking,
// and memory. A sync then only has to flush the disk's own cache. As with OS, data is durable only after a sync.
func Direct() FS { return osFS{direct: true} }

type osFS struct{ direct bool }

// Files and directories are accessible only to their owner, because they contain client data.
const (
	fileMode = 0o600
	dirMode  = 0o700
)

func (osFS) MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	var missing []string
	for d := dir; ; d = filepath.Dir(d) {
		if _, err := os.Stat(d); err == nil || !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, d)
	}
	if err := fileutil.MkdirAllAsOwner(dir, dirMode); err != nil {
		return err
	}
	for _, d := range missing {
		if err := syncDir(filepath.Dir(d)); err != nil {
			return err
		}
	}
	return nil
}

func (osFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (s osFS) Create(name string) (File, error) {
	return openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, s.direct)
}

func (s osFS) Open(name string) (File, error)   { return openFile(name, os.O_RDWR, s.direct) }
func (osFS) OpenRead(name string) (File, error) { return openFile(name, os.O_RDONLY, false) }
func (osFS) Rename(from, to string) error       { return os.Rename(from, to) }
func (osFS) Remove(name string) error           { return fileutil.RemoveInSteps(name) }
func (osFS) SyncDir(dir string) error           { return syncDir(dir) }

func openFile(name string, flag int, direct bool) (File, error) {
	f, err := fileutil.OpenAsOwner(name, flag, fileMode)
	if err != nil {
		return nil, err
	}
	return newOSFile(f, direct), nil
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return wrapUnsupported("fsync of directories", d.Sync())
}

const zeroChunk = 1 << 20

// zeroFill writes size zero bytes at the start of f. Reserving blocks with fallocate is not equivalent: the file's
// metadata marks such blocks as unwritten, so the first write into each one makes fdatasync write metadata as well.
func zeroFill(f File, size int64) error {
	zeros := make([]byte, min(size, zeroChunk))
	for off := int64(0); off < size; off += int64(len(zeros)) {
		if err := f.Writev([][]byte{zeros[:min(int64(len(zeros)), size-off)]}, off); err != nil {
			return err
		}
	}
	return nil
}

func (f *osFile) ReadAt(p []byte, off int64) (int, error) { return f.f.ReadAt(p, off) }

func (f *osFile) Size() (int64, error) {
	st, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}
