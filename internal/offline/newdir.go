package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/fileutil"
)

// This file fills an empty data directory atomically: after a crash at any point, the directory is complete, empty
// or marked as unfinished. A node refuses to start on an unfinished directory, and the next attempt cleans it up.
//
// The directory is often the root of a volume, which cannot be renamed and whose parent is read-only. So all work
// happens inside it:
//
//  1. Create the marker file.
//  2. Build the contents in a subdirectory.
//  3. Write the names of the new entries to the marker file, so that the next attempt knows what it may delete.
//  4. Move the entries up, and remove the subdirectory.
//  5. Remove the marker file.

const (
	markerName = "paxbench-incomplete"
	workName   = markerName + ".d"
)

// CheckFinished returns an error if an attempt to fill dir is in progress or was interrupted.
func CheckFinished(dir string) error {
	if _, err := os.Lstat(filepath.Join(dir, markerName)); err != nil {
		return nil
	}
	return fmt.Errorf("%s is incomplete, because a restore or refound did not finish writing it: "+
		"run that command again", dir)
}

// CheckEmpty returns an error unless dir is missing, empty or unfinished. A new volume counts as empty, although it
// contains lost+found.
func CheckEmpty(dir string) error {
	_, err := leftovers(dir)
	return err
}

// leftovers returns the entries that an earlier attempt left in dir, except the marker file. It returns an error if dir
// contains anything else.
func leftovers(dir string) (left []string, err error) {
	names, err := vfs.OS().List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var own []string
	if slices.Contains(names, markerName) {
		moved, err := os.ReadFile(filepath.Join(dir, markerName))
		if err != nil {
			return nil, err
		}
		own = append(strings.Fields(string(moved)), workName)
	}
	for _, name := range names {
		if slices.Contains(own, name) {
			left = append(left, name)
		} else if name != markerName && name != "lost+found" {
			return nil, fmt.Errorf("%s is not empty (it contains %q): name another directory, or stop its node and "+
				"move its contents away", dir, name)
		}
	}
	return left, nil
}

// NewDir is an attempt to fill a directory. Write the contents to Data and call Commit. Call Close in any case.
type NewDir struct {
	dir       string
	lock      *os.File // the open directory, which holds the flock
	made      bool     // Begin created the directory
	committed bool
}

// BeginNewDir locks dir and marks it as unfinished. The directory must pass CheckEmpty, and is created if necessary.
func BeginNewDir(dir string) (*NewDir, error) {
	_, err := os.Stat(dir)
	s := &NewDir{dir: dir, made: errors.Is(err, fs.ErrNotExist)}
	if err := vfs.OS().MkdirAll(dir); err != nil {
		return nil, err
	}
	if s.lock, err = os.Open(dir); err != nil {
		return nil, err
	}
	// Fail only if another process holds the lock. Any other error means that the file system cannot lock directories,
	// which must not prevent a restore.
	if err = syscall.Flock(int(s.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == syscall.EWOULDBLOCK {
		s.unlock()
		return nil, fmt.Errorf("another restore or refound is writing %s: wait until it has finished", dir)
	}
	if err := run(s.beginSteps()); err != nil {
		s.unlock()
		return nil, err
	}
	return s, nil
}

// Data returns the directory whose entries Commit moves into place. The caller must sync what it writes there.
func (s *NewDir) Data() string { return filepath.Join(s.dir, workName, "data") }

// Scratch returns a directory for temporary files on the same volume.
func (s *NewDir) Scratch() string { return filepath.Join(s.dir, workName, "scratch") }

// Commit moves the contents of Data into place and durably marks the directory as finished.
func (s *NewDir) Commit() error {
	names, err := vfs.OS().List(s.Data())
	if err == nil {
		err = run(s.commitSteps(names))
	}
	s.committed = err == nil
	return err
}

// Close unlocks the directory. Unless Commit has succeeded, it first removes what was written. If that fails, the
// directory stays marked as unfinished.
func (s *NewDir) Close() {
	if !s.committed && run([]step{s.clear, s.sync, s.unmark}) == nil && s.made {
		_ = os.Remove(s.dir) // an empty directory does no harm
	}
	s.unlock()
}

// A step is a file system operation. The steps are listed as values so that a test can stop after each of them.
type step func() error

func run(steps []step) error {
	for _, s := range steps {
		if err := s(); err != nil {
			return err
		}
	}
	return nil
}

func (s *NewDir) beginSteps() []step {
	return []step{
		s.clear, s.sync,
		func() error { return s.mark(nil) }, s.sync,
		func() error { return vfs.OS().MkdirAll(s.Data()) },
		func() error { return vfs.OS().MkdirAll(s.Scratch()) },
	}
}

func (s *NewDir) commitSteps(names []string) []step {
	steps := []step{
		func() error { // Check again, because a node may have started on the directory just before BeginNewDir marked it.
			return CheckEmpty(s.dir)
		},
		func() error { return s.mark(names) },
	}
	for _, name := range names {
		steps = append(steps, func() error {
			return os.Rename(filepath.Join(s.Data(), name), filepath.Join(s.dir, name))
		})
	}
	return append(steps,
		s.sync, func() error { return os.RemoveAll(filepath.Join(s.dir, workName)) },
		s.sync, s.unmark, s.sync)
}

// clear removes everything that an attempt has written, except the marker file.
func (s *NewDir) clear() error {
	left, err := leftovers(s.dir)
	for _, name := range left {
		err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, name)))
	}
	return err
}

// mark writes the marker file, with the names of the entries that are about to be moved into place.
func (s *NewDir) mark(names []string) error {
	f, err := fileutil.OpenAsOwner(filepath.Join(s.dir, markerName), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(names, "\n"))
	return errors.Join(err, f.Sync(), f.Close())
}

func (s *NewDir) unmark() error { return os.Remove(filepath.Join(s.dir, markerName)) }

func (s *NewDir) sync() error { return vfs.OS().SyncDir(s.dir) }

// unlock releases the lock explicitly, because a child process may hold a copy of the descriptor until it calls exec.
func (s *NewDir) unlock() {
	_ = syscall.Flock(int(s.lock.Fd()), syscall.LOCK_UN)
	_ = s.lock.Close()
}
