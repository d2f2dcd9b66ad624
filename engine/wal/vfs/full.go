package vfs

import (
	"bytes"
	"errors"
	"os"

	"github.com/paxbench/paxbench/internal/fileutil"
)

// This file holds the operations that let a node work on a full disk. Each is optional for a file system.

// linker is a file system with hard links.
type linker interface {
	link(existing, name string) error
}

func (osFS) link(existing, name string) error { return os.Link(existing, name) }

// Link makes name a hard link to an existing file. Unlike a new file, a link needs no inode, for which a full disk may
// have no space. The name is durable after SyncDir. Link returns errors.ErrUnsupported if fsys has no hard links.
func Link(fsys FS, existing, name string) error {
	if l, ok := fsys.(linker); ok {
		return l.link(existing, name)
	}
	return errors.ErrUnsupported
}

// storedReader is a file that can be read without the operating system's cache.
type storedReader interface {
	ReadStored(p []byte, off int64) error
}

// Stored reports whether the disk itself, and not just the page cache, holds p at offset off of f. Call it after a
// successful sync. An ordinary read proves nothing, because after a failed sync the cache still has data that never
// reached the disk.
func Stored(f File, p []byte, off int64) bool {
	r, ok := f.(storedReader)
	got := make([]byte, len(p))
	return ok && r.ReadStored(got, off) == nil && bytes.Equal(got, p)
}

// IsFull reports whether err means that the disk or a quota is full.
func IsFull(err error) bool {
	cause := fileutil.ShortageOf(err)
	return cause == fileutil.DiskFull || cause == fileutil.QuotaExceeded
}
