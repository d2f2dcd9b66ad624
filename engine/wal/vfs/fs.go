// Package vfs is plumbing for the engine: it defines the file system interface that the write-ahead log uses. The
// interface has only the operations that the log needs, and each one states when its effect becomes durable. This lets
// a simulator replace the disk and lose exactly the data that a real disk may lose.
//
// OS returns the real file system.
package vfs

import (
	"errors"
	"fmt"
	"io"
	"math"
)

// SectorSize is the number of bytes that a disk is assumed to write atomically.
const SectorSize = 512

// FS is a file system. Names are paths. Every error wraps its cause, such as fs.ErrNotExist or syscall.ENOSPC.
// Implementations are safe for concurrent use.
type FS interface {
	// MkdirAll creates dir and any missing parents. The new directories are durable when it returns.
	MkdirAll(dir string) error
	// List returns the sorted base names of the entries in dir.
	List(dir string) ([]string, error)
	// Create creates an empty file and opens it for reading and writing. It fails with fs.ErrExist if the file exists.
	// The directory entry is durable after SyncDir.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (File, error)
	// OpenRead opens an existing file for reading only.
	OpenRead(name string) (File, error)
	// Rename renames a file within its directory, replacing the target if it exists. The change is durable after
	// SyncDir.
	Rename(from, to string) error
	// Remove deletes a file. The change is durable after SyncDir.
	Remove(name string) error
	// SyncDir makes the entries of dir durable: creations, renames and removals.
	SyncDir(dir string) error
	// Lock takes an exclusive lock on the named file, creating it if necessary, and writes the process ID into it. The
	// lock is released when the result is closed or the process exits. Lock returns a *LockedError if the lock is
	// already held.
	Lock(name string) (io.Closer, error)
}

// File is an open file. Only one goroutine may write to it. Datasync may run concurrently with writes, and then covers
// the writes that finished before it began.
type File interface {
	// Writev writes bufs consecutively, starting at offset off. It returns an error unless it wrote everything.
	Writev(bufs [][]byte, off int64) error
	// ReadAt implements io.ReaderAt.
	ReadAt(p []byte, off int64) (int, error)
	// Size returns the file's size in bytes.
	Size() (int64, error)
	// Preallocate extends a new file to size bytes, and reserves and zeroes every block so that later writes change no
	// metadata. The change is durable after Sync.
	Preallocate(size int64) error
	// Sync makes content and size durable (fsync).
	Sync() error
	// Datasync makes the content durable (fdatasync). An error is fatal, because unsynced data may be lost even if a
	// later call succeeds.
	Datasync() error
	Close() error
}

// Reserver is implemented by a File that can reserve disk space without writing to it.
type Reserver interface {
	// Reserve is like Preallocate but does not write the zeros. The file still reads as zeros, but the first write into
	// each block changes metadata, which Datasync must then write too.
	Reserve(size int64) error
}

// Reserve extends the new file f to size bytes. It uses f's Reserve method if there is one, and Preallocate otherwise.
func Reserve(f File, size int64) error {
	if r, ok := f.(Reserver); ok {
		return r.Reserve(size)
	}
	return f.Preallocate(size)
}

// Uninterrupted reports whether a process that is killed in f.Writev(bufs, off) writes either all or none of the first
// size bytes. The kernel looks for a kill before each page of a buffered write, but completes a direct one.
func Uninterrupted(f File, bufs [][]byte, off, size int64) bool {
	const page = 4096
	d, ok := f.(interface {
		writesAtOnce([][]byte, int64, int64) bool
	})
	return off%page+size <= page || ok && d.writesAtOnce(bufs, off, size)
}

// ErrLocked matches every *LockedError in errors.Is.
var ErrLocked = errors.New("locked by another process")

// LockedError reports that a lock is already held.
type LockedError struct {
	Name string
	PID  int // the holder's process ID, or 0 if unknown
}

func (e *LockedError) Error() string {
	if e.PID == 0 {
		return fmt.Sprintf("%s is locked by another process", e.Name)
	}
	return fmt.Sprintf("%s is locked by process %d", e.Name, e.PID)
}

// Is makes errors.Is(err, ErrLocked) true.
func (e *LockedError) Is(target error) bool { return target == ErrLocked }

// ReadFile returns the content of the named file.
func ReadFile(fsys FS, name string) ([]byte, error) {
	p, err := ReadStart(fsys, name, math.MaxInt)
	if err == io.EOF {
		err = nil
	}
	return p, err
}

// ReadStart returns up to limit bytes from the start of the named file. It returns io.EOF if the file shrinks meanwhile.
func ReadStart(fsys FS, name string, limit int) ([]byte, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	p := make([]byte, min(size, int64(limit)))
	n, err := f.ReadAt(p, 0)
	if n == len(p) {
		err = nil
	}
	return p[:n], err
}
