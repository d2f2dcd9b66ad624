package snapshot

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// Index wraps fs with an in-memory cache of the file names in dir, indexed by group. Each group lists its own files at
// startup and after every snapshot, which would be slow without the cache when there are thousands of groups. All
// changes to the directory must go through the returned FS.
func Index(fs FS, dir string) FS { return &index{FS: orOS(fs), dir: dir} }

type index struct {
	FS
	dir string

	mu    sync.Mutex
	names map[wire.GroupID]map[string]bool // nil until the directory has been read
}

// list returns the names of group g's files in dir. The result may include other names as well.
func list(fs FS, dir string, g wire.GroupID) ([]string, error) {
	if w, ok := fs.(interface{ Unwrap() FS }); ok { // a wrapper that changes no names
		fs = w.Unwrap()
	}
	x, ok := fs.(*index)
	if !ok || dir != x.dir {
		return fs.List(dir)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.names == nil {
		all, err := x.FS.List(dir)
		if err != nil {
			return nil, err
		}
		x.names = map[wire.GroupID]map[string]bool{}
		for _, name := range all {
			x.put(name)
		}
	}
	return slices.Collect(maps.Keys(x.names[g])), nil
}

// groupOf returns the group that the named file belongs to, or 0 if it is not a snapshot, temporary or part file.
func groupOf(name string) wire.GroupID {
	if g, _, ok := ParseName(strings.TrimSuffix(name, tmpSuffix)); ok {
		return g
	}
	g, _, _, ok := parsePartName(name)
	if !ok {
		return 0
	}
	return g
}

func (x *index) put(name string) {
	g := groupOf(name)
	if x.names[g] == nil {
		x.names[g] = map[string]bool{}
	}
	x.names[g][name] = true
}

// changed updates the cache after an operation that removed one name, added one, or both. An empty name is ignored. If
// the operation failed with an unknown effect, the cache is dropped so that the directory is read again.
func (x *index) changed(gone, there string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.names == nil:
		return
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		x.names = nil
		return
	}
	if name := filepath.Base(gone); gone != "" {
		delete(x.names[groupOf(name)], name)
	}
	if there != "" && err == nil {
		x.put(filepath.Base(there))
	}
}

func (x *index) Create(name string) (FileHandle, error) {
	f, err := x.FS.Create(name)
	x.changed("", name, err)
	return f, err
}

func (x *index) OpenPart(name string) (FileHandle, error) {
	f, err := x.FS.OpenPart(name)
	x.changed("", name, err)
	return f, err
}

func (x *index) Rename(from, to string) error {
	err := x.FS.Rename(from, to)
	x.changed(from, to, err)
	return err
}

func (x *index) Remove(name string) error {
	err := x.FS.Remove(name)
	x.changed(name, "", err)
	return err
}
