package snapshot

import (
	"errors"
	"io/fs"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// memFS adapts memfs.FS, the in-memory file system with simulated crashes, to this package's FS interface. It has one
// directory, "d".
type memFS struct{ *memfs.FS }

func newMemFS() memFS {
	m := memfs.New()
	if err := m.MkdirAll("d"); err != nil {
		panic("BUG: " + err.Error())
	}
	m.CrashAt(0) // reset the operation counter
	return memFS{m}
}

type memFile struct{ vfs.File }

func (f memFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.Writev([][]byte{p}, off); err != nil {
		return 0, err
	}
	return len(p), nil
}

func handle(f vfs.File, err error) (FileHandle, error) {
	if err != nil {
		return nil, err
	}
	return memFile{f}, nil
}

func (m memFS) Create(name string) (FileHandle, error) {
	f, err := m.FS.Create(name)
	if errors.Is(err, fs.ErrExist) {
		if err = m.Remove(name); err == nil {
			f, err = m.FS.Create(name)
		}
	}
	return handle(f, err)
}

func (m memFS) Open(name string) (FileHandle, error) { return handle(m.OpenRead(name)) }

func (m memFS) OpenPart(name string) (FileHandle, error) {
	f, err := m.FS.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return m.Create(name)
	}
	return handle(f, err)
}
