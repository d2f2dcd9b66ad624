package bench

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

// ownerFile is in the directory of a run as long as the directory is the run's own, and its process holds the lock of it. The
// kernel drops the lock with the process. So a directory whose file nobody holds is left over from a run that was killed.
const ownerFile = "running"

// ownDir is a directory that a run has made for itself.
type ownDir struct {
	path  string // absolute
	owner *os.File
}

// makeOwnDir makes a directory as os.MkdirTemp does. Where the file system has no locks nobody will know whose it was.
func makeOwnDir(parent, pattern string) (*ownDir, error) {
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
	// Locked before it gets its name: nobody may ever find it free.
	if lock(owner) == nil {
		err = os.Rename(name+".new", name)
	} else {
		err = os.Remove(name + ".new")
	}
	return &ownDir{path, owner}, err
}

func lock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// remove removes the directory. The owner file goes last: if it is cut short, the rest is still known as left over.
func (d *ownDir) remove() error {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return errors.Join(err, d.owner.Close())
	}
	for _, e := range entries {
		if e.Name() != ownerFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, e.Name())))
		}
	}
	if err != nil {
		return errors.Join(err, d.owner.Close())
	}
	err = os.RemoveAll(d.path)
	closed := d.owner.Close()
	if err != nil { // NFS keeps the names of open files
		err = os.RemoveAll(d.path)
	}
	return errors.Join(err, closed)
}

// keep gives the directory to whoever wants to look at it.
func (d *ownDir) keep() error {
	err := os.Remove(filepath.Join(d.path, ownerFile))
	if errors.Is(err, fs.ErrNotExist) { // there are no locks here
		err = nil
	}
	return errors.Join(err, d.owner.Close())
}

// Leftover is a directory that a killed run has left behind. It is locked against other processes until Release, Remove or Keep.
type Leftover struct {
	Dir   string
	Bytes int64 // on the disk
	own   ownDir
}

// ownNames are the directories that runs, loads and probes make, ownEntries what is in them.
var (
	ownNames   = regexp.MustCompile(`^(run-\d{8}-\d{6}|probe|paxbench-load)-\d+$`)
	ownEntries = regexp.MustCompile(`^(` + ownerFile + `|` + clusterDir + `|history(-part-\d+)?|probe-.*|pipe\d+)$`)
)

// Leftovers finds what killed runs have left in dataDir. It leaves out directories that a live run uses, that were kept on purpose, or that
// somebody has put files of their own into.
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
	bytes, _ := env.Bytes(dir) // what cannot be read is not counted
	return &Leftover{Dir: dir, Bytes: bytes, own: ownDir{dir, owner}}
}

// Remove removes the directory.
func (l *Leftover) Remove() error {
	if err := l.own.remove(); err != nil {
		return fmt.Errorf("bench: removing leftover data: %w", err)
	}
	return nil
}

// Keep leaves the directory to its user: later runs do not offer to remove it.
func (l *Leftover) Keep() error { return l.own.keep() }

// Release changes nothing.
func (l *Leftover) Release() error { return l.own.owner.Close() }
