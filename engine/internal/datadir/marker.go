package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// WriteMarker durably writes a file in the data directory that must exist even if its text cannot be stored.
func (c *Settings) WriteMarker(name, text string) error {
	fsys, path := c.DirFS(), filepath.Join(c.Dir, name)
	if text != "" && vfs.ReplaceSmall(fsys, path, []byte(text)) == nil {
		return nil
	}
	f, err := fsys.Create(path) // a full disk may still have space for an empty file
	if errors.Is(err, fs.ErrExist) {
		return fsys.SyncDir(c.Dir)
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), fsys.SyncDir(c.Dir))
}

// HasMarker reports whether the data directory has the given file. It ignores only the errors that opening the log runs into
// as well, and explains better.
func (c *Settings) HasMarker(name string) (bool, error) {
	names, err := c.DirFS().List(c.Dir)
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
		return slices.Contains(names, name), nil
	}
	return false, fmt.Errorf("engine: read the data directory: %w", err)
}
