package fileutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// This file creates files and directories on behalf of the user who owns the enclosing directory.
//
// A node usually runs as a user of its own, and an operator runs commands such as "wal repair" on its data directory as
// root. The files in that directory are accessible only to their owner, so the node could not start if they belonged to
// root. If the process does not run as root, the functions behave exactly as in package os.

// OpenAsOwner is like os.OpenFile. If root creates the file, it gets the owner and group of its directory. An existing
// file keeps its owner.
func OpenAsOwner(name string, flag int, mode fs.FileMode) (*os.File, error) {
	if flag&os.O_CREATE != 0 {
		if dir := openForeign(filepath.Dir(name)); dir != nil {
			defer dir.Close()
			// O_EXCL ensures that only a new file changes its owner, and never the target of a link.
			if f, err := dir.OpenFile(filepath.Base(name), flag|os.O_EXCL, mode); err == nil {
				dir.give(f)
				return f, nil
			}
		}
	}
	return os.OpenFile(name, flag, mode)
}

// MkdirAllAsOwner is like os.MkdirAll. Each directory that root creates gets the owner and group of its parent.
func MkdirAllAsOwner(name string, mode fs.FileMode) error {
	name = filepath.Clean(name)
	parent, base := filepath.Dir(name), filepath.Base(name)
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) || parent == name {
		return os.MkdirAll(name, mode)
	}
	if err := MkdirAllAsOwner(parent, mode); err != nil {
		return err
	}
	dir := openForeign(parent)
	if dir == nil {
		return os.MkdirAll(name, mode)
	}
	defer dir.Close()
	if dir.Mkdir(base, mode) != nil {
		return os.MkdirAll(name, mode)
	}
	f, err := dir.OpenFile(base, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	dir.give(f)
	return f.Close()
}

// foreignDir is an open directory that belongs to a user other than root.
type foreignDir struct {
	*os.Root
	uid, gid int
}

// openForeign opens the named directory if new files in it must be handed to its owner. Otherwise it returns nil: if
// this process is not root, if root owns the directory, or if all users share it, like /tmp.
func openForeign(name string) *foreignDir {
	if os.Geteuid() != 0 {
		return nil
	}
	dir, err := os.OpenRoot(name)
	if err != nil {
		return nil
	}
	if info, err := dir.Stat("."); err == nil && info.Mode()&fs.ModeSticky == 0 {
		if s, ok := info.Sys().(*syscall.Stat_t); ok && s.Uid != 0 {
			return &foreignDir{dir, int(s.Uid), int(s.Gid)}
		}
	}
	dir.Close()
	return nil
}

// give makes the directory's owner the owner of f. It ignores errors, because some file systems have no owners or don't
// let root change them, and a node that runs as root must still work there.
func (d *foreignDir) give(f *os.File) { _ = f.Chown(d.uid, d.gid) }
