package snapshot

import (
	"cmp"
	"io"
	"os"

	"github.com/paxbench/paxbench/internal/fileutil"
)

// FS is the file system interface that this package uses. Wherever an FS is accepted, nil means the operating system's
// file system. The simulator supplies an implementation that can crash. Names are paths, and every error is passed on
// to the caller.
type FS interface {
	Create(name string) (FileHandle, error)   // creates or truncates a file and opens it for writing
	Open(name string) (FileHandle, error)     // opens a file for reading
	OpenPart(name string) (FileHandle, error) // opens or creates a file for reading and writing, without truncating
	Rename(from, to string) error             // replaces the target if it exists
	Remove(name string) error
	List(dir string) ([]string, error) // returns base names, in any order
	SyncDir(dir string) error          // makes creations, renames and removals in dir durable
}

// FileHandle is an open file. All reads and writes take an explicit offset.
type FileHandle interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	Sync() error // makes earlier writes durable
	Close() error
}

type osFS struct{}

// osFile adds Size to *os.File.
type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// OS returns the operating system's file system.
func OS() FS { return osFS{} }

// orOS returns fs, or the operating system's file system if fs is nil.
func orOS(fs FS) FS { return cmp.Or(fs, OS()) }

func openOS(name string, flag int) (FileHandle, error) {
	f, err := fileutil.OpenAsOwner(name, flag, 0o600) // owner only, because snapshots contain client data
	if err != nil {
		return nil, err
	}
	var file FileHandle = osFile{f}
	if f, ok := file.(interface{ readAhead() }); ok {
		f.readAhead()
	}
	return file, nil
}

func (osFS) Create(name string) (FileHandle, error) {
	return openOS(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

func (osFS) Open(name string) (FileHandle, error) { return openOS(name, os.O_RDONLY) }

func (osFS) OpenPart(name string) (FileHandle, error) { return openOS(name, os.O_RDWR|os.O_CREATE) }

func (osFS) Rename(from, to string) error { return os.Rename(from, to) }

func (osFS) Remove(name string) error { return fileutil.RemoveInSteps(name) }

func (osFS) List(dir string) ([]string, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}

func (osFS) SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = f.Sync()
	return cmp.Or(err, f.Close())
}
