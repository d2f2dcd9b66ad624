package diskkv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/record"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// osFS is the real file system. Its files are private, and belong to the owner of their directory.
type osFS struct{ vfs.FS }

func (osFS) MkdirAll(dir string, _ fs.FileMode) error { return fileutil.MkdirAllAsOwner(dir, 0o700) }

func (o osFS) Create(name string) (vfs.File, error) {
	_ = os.Remove(name) // a copy may share the file through a hard link
	var f *os.File
	err := awaitSpace(func() (err error) {
		f, err = fileutil.OpenAsOwner(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	if err != nil {
		return nil, err
	}
	f.Close()
	return o.OpenReadWrite(name)
}

// Remove frees a file in steps. On a disk that is mounted with discard, freeing even one table at once stalls the log.
func (osFS) Remove(name string) error { return fileutil.RemoveInSteps(name) }

// RemoveAll frees the files of an instance in steps.
func (o osFS) RemoveAll(dir string) error {
	if info, err := os.Lstat(dir); err == nil && info.IsDir() {
		names, _ := o.List(dir)
		for _, name := range names {
			_ = fileutil.RemoveInSteps(filepath.Join(dir, name)) // what remains is tried again below
		}
	}
	return o.FS.RemoveAll(dir)
}

// patiently opens a file. It waits out a lack of descriptors rather than stop the node.
func patiently(open func() (vfs.File, error)) (vfs.File, error) {
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if f, err := open(); fileutil.ShortageOf(err) != fileutil.FilesExhausted || time.Now().After(end) {
			return f, err
		}
	}
}

// files is the file system and the logger of one Pebble instance. It records the instance's first error, wherever that
// occurs, and lets nothing more become durable afterwards. Pebble would retry some errors forever and exit on others.
// Reading continues until a read fails, so that the node can save the state of a deleted store.
type files struct {
	vfs.FS
	id     string // see pageSum
	held   heldTables
	memory *memory

	ingesting []byte // the table that Ingest is adding; only its goroutine uses it

	once   sync.Once
	err    error         // may be read once failed is closed
	failed chan struct{} // closed at the first error
	frozen atomic.Bool   // Pebble no longer knows what its manifest holds, so it must not remove tables

	readErr atomic.Pointer[error] // the first error of a read

	mu       sync.Mutex // keeps removals from starting, and guards manifest
	manifest written    // the newest manifest
}

// written describes what has been written to a file.
type written struct {
	name string
	size int
	sum  uint32
}

// report records err unless it is nil, and returns the first error.
func (f *files) report(err error) error {
	if err != nil {
		f.once.Do(func() { f.err = err; close(f.failed) })
	}
	if await.Closed(f.failed) {
		return f.err
	}
	return nil
}

// reportRead is report for the result of a read. It returns the first error of a read.
func (f *files) reportRead(err error) error {
	if err != nil {
		first := err // only this copy escapes to the heap
		f.readErr.CompareAndSwap(nil, &first)
		_ = f.report(err)
	}
	if first := f.readErr.Load(); first != nil {
		return *first
	}
	return nil
}

func (*files) Infof(string, ...any) {}

// Fatalf returns, and Pebble then returns an error.
func (f *files) Fatalf(format string, args ...any) {
	f.frozen.Store(true)
	for _, arg := range args {
		if err, ok := arg.(error); ok { // keep its type, or a full disk would count as damage
			_ = f.report(err)
		}
	}
	_ = f.report(fmt.Errorf(format, args...))
}

// backgroundError is called before Pebble repeats a flush or a compaction.
func (f *files) backgroundError(err error) {
	if f.report(err) != errClosed {
		time.Sleep(10 * time.Millisecond)
	}
}

var errClosed = errors.New("the store is closed")

func isTable(name string) bool    { return strings.HasSuffix(name, ".sst") }
func isLog(name string) bool      { return strings.HasSuffix(name, ".log") }
func isManifest(name string) bool { return strings.HasPrefix(filepath.Base(name), "MANIFEST-") }

func (f *files) paged(file vfs.File, name string, report func(error) error) *pagedFile {
	seed := crc32.Checksum([]byte(f.id+filepath.Base(name)), wire.Castagnoli)
	return &pagedFile{File: file, name: name, seed: seed, report: report}
}

// freezes records err unless it is nil, and reports whether the instance has failed. Pebble must then believe that its
// change of the manifest has succeeded: after a failed one, its tables' metadata is inconsistent and its compactions panic.
func (f *files) freezes(err error) bool {
	if f.report(err) == nil {
		return false
	}
	f.frozen.Store(true)
	return true
}

func (f *files) Create(name string) (vfs.File, error) {
	file, err := f.create(name)
	if err != nil && !isTable(name) && f.freezes(err) {
		return nothing(), nil
	}
	return file, err
}

func (f *files) create(name string) (vfs.File, error) {
	if isLog(name) {
		return nothing(), nil // Pebble creates a log even if it uses none
	}
	if err := f.report(nil); err != nil {
		return nil, err
	}
	create := f.FS.Create
	if isTable(name) {
		create = func(name string) (vfs.File, error) {
			return f.memory.newWriter(func() (vfs.File, error) { return f.held.create(f.FS, name) })
		}
	}
	file, err := patiently(func() (vfs.File, error) { return create(name) })
	switch {
	case err != nil:
		return nil, f.report(err)
	case isTable(name):
		return f.paged(file, name, f.report), nil
	}
	// A marker is valid as soon as it exists. Pebble does not sync it, and removes the previous one at once.
	if err := cmp.Or(file.Sync(), syncDir(f.FS, filepath.Dir(name))); err != nil {
		file.Close()
		return nil, f.report(err)
	}
	if isManifest(name) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.manifest = written{name: name}
		return manifestFile{file, f}, nil
	}
	return file, nil
}

func (f *files) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	switch {
	case name == ingestName:
		return vfs.NewMemFile(f.ingesting), nil
	case isTable(name):
		return f.openTable(name, f.reportRead, func() (vfs.File, error) { return f.held.open(f.FS, name) })
	case isLog(name), strings.HasPrefix(filepath.Base(name), "OPTIONS-"): // they hold nothing that a store needs
		return vfs.NewMemFile(nil), nil
	case isManifest(name):
		f.manifest.name = name // Pebble reads a manifest only before it starts any goroutine that uses files
		p, err := readStart(f.FS, name, math.MaxInt)
		return vfs.NewMemFile(withoutUnfinishedRecord(p)), err
	}
	return f.FS.Open(name, options...)
}

// withoutUnfinishedRecord cuts off a manifest's last record if the file ends within it. A record that spans two blocks
// takes two writes, and Pebble may call the manifest corrupt after a crash between them (cockroachdb/pebble#4562).
func withoutUnfinishedRecord(manifest []byte) []byte {
	for records := record.NewReader(bytes.NewReader(manifest), 0); ; {
		start := records.Offset()
		r, err := records.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		if err == io.ErrUnexpectedEOF {
			return manifest[:start]
		} else if err != nil {
			return manifest
		}
	}
}

func (f *files) openTable(name string, report func(error) error, open func() (vfs.File, error)) (vfs.File, error) {
	file, err := patiently(open)
	if err != nil {
		return nil, report(err)
	}
	table := f.paged(file, name, report)
	info, err := table.Stat()
	if err != nil {
		file.Close()
		return nil, report(err)
	}
	table.size = info.Size()
	return table, nil
}

func (f *files) Stat(name string) (fs.FileInfo, error) {
	info, err := f.FS.Stat(name)
	if err == nil && isTable(name) {
		_, _ = f.held.open(f.FS, name) // to hold it: Pebble asks for the size of every table when it opens
		info = pagedInfo{info}
	}
	return info, err
}

// Remove takes mu only to wait for a running check, which may still read the file. A later check does not list the
// file, because Pebble no longer uses it. The space is freed without mu, because commands wait for checks.
func (f *files) Remove(name string) error {
	f.mu.Lock()
	f.held.drop(name)
	f.mu.Unlock()
	if f.frozen.Load() || name == ingestName {
		return nil
	}
	return f.FS.Remove(name)
}

// Lock does nothing, because the store has locked the parent directory.
func (*files) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// OpenDir ignores Pebble's syncs of the directory, because each new file syncs its own name. Pebble skips a sync while
// another is running, although that one may have begun before the file existed (cockroachdb/pebble#3755).
func (*files) OpenDir(string) (vfs.File, error) { return nothing(), nil }

func syncDir(fsys vfs.FS, name string) error {
	dir, err := patiently(func() (vfs.File, error) { return fsys.OpenDir(name) })
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// nothing returns a file that discards what is written to it.
func nothing() vfs.File { return &emptyFile{vfs.NewMemFile(nil)} }

type emptyFile struct{ vfs.File }

func (emptyFile) Write(p []byte) (int, error) { return len(p), nil }
func (emptyFile) Sync() error                 { return nil }

// manifestFile is a manifest that is being written. A table becomes part of the store only through it.
type manifestFile struct {
	vfs.File
	of *files
}

func (m manifestFile) Write(p []byte) (int, error) {
	m.of.mu.Lock()
	defer m.of.mu.Unlock()
	if !m.of.freezes(nil) {
		w := &m.of.manifest
		w.size, w.sum = w.size+len(p), crc32.Update(w.sum, wire.Castagnoli, p)
		_, err := m.File.Write(p)
		m.of.freezes(err)
	}
	return len(p), nil
}

func (m manifestFile) Sync() error {
	m.of.freezes(m.File.Sync())
	return nil
}
