package runner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/paxbench/paxbench/bench/env"
	"golang.org/x/sys/unix"
)

// DefaultDataDir is the default parent of a run's directory.
const DefaultDataDir = "paxbench-data"

// ownerFile is the name of a lock file in the directory of a run. The run holds the lock while it uses the directory,
// and the kernel releases the lock when the process exits. An unlocked owner file therefore marks a directory left
// behind by a killed run.
const ownerFile = "running"

// Dir is a directory that a run created and owns.
type Dir struct {
	Path  string // absolute path
	owner *os.File
}

// MakeDir creates a directory like os.MkdirTemp and locks it. If the file system does not support locks, the
// directory gets no owner file and is never reported as a leftover.
func MakeDir(parent, pattern string) (*Dir, error) {
	path, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return nil, err
	}
	if path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	name := filepath.Join(path, ownerFile)
	owner, err := os.Create(name + ".new")
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	// Lock the file before renaming it into place, so that no other process ever sees it unlocked.
	if lock(owner) == nil {
		err = os.Rename(name+".new", name)
	} else {
		err = os.Remove(name + ".new")
	}
	return &Dir{path, owner}, err
}

func lock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// Remove removes the directory. It removes the owner file last, so that an interrupted removal is still recognized as a
// leftover.
func (d *Dir) Remove() error {
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return errors.Join(err, d.owner.Close())
	}
	for _, e := range entries {
		if e.Name() != ownerFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.Path, e.Name())))
		}
	}
	if err != nil {
		return errors.Join(err, d.owner.Close())
	}
	err = os.RemoveAll(d.Path)
	closed := d.owner.Close()
	if err != nil { // NFS cannot remove a file while it is open, so retry after closing
		err = os.RemoveAll(d.Path)
	}
	return errors.Join(err, closed)
}

// empty reports whether the directory holds nothing but the owner file.
func (d *Dir) empty() bool {
	entries, err := os.ReadDir(d.Path)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != ownerFile })
}

// keep releases the directory without removing it. It will not be reported as a leftover.
func (d *Dir) keep() error {
	err := os.Remove(filepath.Join(d.Path, ownerFile))
	if errors.Is(err, fs.ErrNotExist) { // the file system does not support locks
		err = nil
	}
	return errors.Join(err, d.owner.Close())
}

// Leftover is a directory that a killed run left behind. It stays locked until Release, Remove or Keep is called.
type Leftover struct {
	Dir   string
	Bytes int64 // disk space used
	own   Dir
}

// ownNames matches the directories that runs, loads and probes create. ownEntries matches the entries that they
// contain.
var (
	ownNames   = regexp.MustCompile(`^(run-\d{8}-\d{6}|probe|paxbench-load)-\d+$`)
	ownEntries = regexp.MustCompile(`^(` + ownerFile + `|` + ClusterDir + `|history(-part-\d+)?|probe-.*|pipe\d+)$`)
)

// Leftovers returns the directories that killed runs left in dataDir. It skips directories that are in use, were kept
// on purpose, or contain files that the user added.
func Leftovers(dataDir string) (all []*Leftover) {
	entries, err := os.ReadDir(dataDir)
	if err != nil {
		return nil
	}
	for _, e := range entries {
		if !e.IsDir() || !ownNames.MatchString(e.Name()) {
			continue
		}
		if l := leftover(filepath.Join(dataDir, e.Name())); l != nil {
			all = append(all, l)
		}
	}
	return all
}

func leftover(dir string) *Leftover {
	owner, err := os.OpenFile(filepath.Join(dir, ownerFile), os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil
	}
	entries, err := os.ReadDir(dir)
	strange := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !ownEntries.MatchString(e.Name()) })
	if err != nil || strange || lock(owner) != nil {
		owner.Close()
		return nil
	}
	bytes, _ := env.Bytes(dir) // unreadable files are not counted
	return &Leftover{Dir: dir, Bytes: bytes, own: Dir{dir, owner}}
}

// Remove removes the directory.
func (l *Leftover) Remove() error {
	if err := l.own.Remove(); err != nil {
		return fmt.Errorf("bench: removing leftover data: %w", err)
	}
	return nil
}

// Keep leaves the directory in place and stops later runs from reporting it as a leftover.
func (l *Leftover) Keep() error { return l.own.keep() }

// Release unlocks the directory and leaves it unchanged.
func (l *Leftover) Release() error { return l.own.owner.Close() }
