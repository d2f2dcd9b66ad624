package vfs

import (
	"bytes"
	"os"
)

// This file holds the operations that let a node work on a full disk. Each is optional for a file system.

// linker is a file system with hard links.
type linker interface {
	link(existing, name string) error
}

func (osFS) link(existing, name string) error { return os.Link(existing, name) }

// AddName creates a file whose content does not matter, and fails with fs.ErrExist if it exists. Where possible, the
// file is a hard link to existing, because a full disk may have no space for an inode. The name is durable after
// SyncDir.
func AddName(fsys FS, name, existing string) error {
	if l, ok := fsys.(linker); ok && l.link(existing, name) == nil {
		return nil
	}
	f, err := fsys.Create(name)
	if err != nil {
		return err
	}
	return f.Close()
}

// storedReader is a file that can be read without the operating system's cache.
type storedReader interface {
	readStored(p []byte, off int64) error
}

// Stored reports whether the disk itself is known to hold p at offset off of f. Call it after a successful sync. An
// ordinary read cannot show this, because the cache keeps data that an earlier, failed sync has lost.
func Stored(f File, p []byte, off int64) bool {
	r, ok := f.(storedReader)
	got := make([]byte, len(p))
	return ok && r.readStored(got, off) == nil && bytes.Equal(got, p)
}
