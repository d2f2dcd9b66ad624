package userfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file writes results to the path that the user chose.
//
// A regular file is not touched until its new contents are complete. It is then replaced atomically where possible, and
// keeps its owner and permissions. Symbolic links are followed. Other files, such as a pipe or /dev/null, are written
// to and never replaced.

// readerLimit is how long a write waits for a named pipe to get a reader.
const readerLimit = 10 * time.Second

// Write writes data to path.
func Write(path string, data []byte) error { return Copy(path, bytes.NewReader(data), 0o644) }

// Copy writes all of src to path. If it creates the file, the permissions are mode before the umask. It overwrites a file
// that has other hard links or cannot be replaced, so a kill may then leave that file damaged.
func Copy(path string, src io.Reader, mode fs.FileMode) error { return copyTo(path, src, mode, false) }

// Replace is like Copy, but fails unless it can replace a regular file atomically. Other hard links to the file keep the
// old contents.
func Replace(path string, src io.Reader, mode fs.FileMode) error {
	return copyTo(path, src, mode, true)
}

func copyTo(path string, src io.Reader, mode fs.FileMode, atomic bool) error {
	p, err := resolve(path)
	p.mode = mode
	p.atomic = atomic
	if err == nil {
		err = p.write(src)
	}
	if err != nil {
		return fmt.Errorf("output %s: %w", path, err)
	}
	return nil
}

func (p *destination) write(src io.Reader) error {
	switch {
	case p.fd >= 0:
		own, err := unix.FcntlInt(uintptr(p.fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return err
		}
		return copyAndClose(os.NewFile(uintptr(own), p.path), src)
	case p.info == nil:
		return p.replace(src)
	case !p.info.Mode().IsRegular():
		f, err := p.open(readerLimit)
		if err != nil {
			return err
		}
		return copyAndClose(f, src)
	}
	return p.replace(src)
}

// copyAndClose writes all of src to f and closes f.
func copyAndClose(f *os.File, src io.Reader) error {
	_, err := io.Copy(f, src)
	return cmp.Or(err, f.Close())
}

// replace writes a temporary file and renames it to p.path. If hard links, permissions or a mount prevent that, it
// copies the temporary file over the existing file, unless p.atomic is set.
func (p *destination) replace(src io.Reader) error {
	exists := p.info != nil
	mode := p.mode
	if exists {
		mode = 0o600 // the existing file may be private
	}
	f, err := createTemp(p.path, mode)
	if err != nil && !exists {
		return err
	}
	if err == nil {
		defer discardTemp(f)
	}
	if err == nil && exists {
		err = p.inherit(f)
	}
	if err != nil && p.atomic {
		return notReplaceable(err)
	}
	linked := exists && p.info.Sys().(*syscall.Stat_t).Nlink > 1
	rename := err == nil && (p.atomic || !linked)
	if f == nil { // only the file is writable, not its directory
		if f, err = os.CreateTemp("", "paxbench-*.tmp"); err != nil {
			return p.overwriteFromMemory(src)
		}
		defer discardTemp(f)
	}
	size, err := io.Copy(f, src)
	if err == nil {
		err = f.Sync() // otherwise a power loss could leave an empty file under the new name
	}
	if err != nil {
		return err
	}
	if rename {
		switch err := os.Rename(f.Name(), p.path); {
		case err == nil:
			return syncDir(filepath.Dir(p.path))
		case !exists:
			return err
		case p.atomic:
			return notReplaceable(err)
		} // the file may be bind-mounted into a container, and can still be overwritten
	}
	return p.overwrite(f, size)
}

func notReplaceable(cause error) error {
	return fmt.Errorf("the file is unchanged, because it cannot be replaced in one step (%w): name a new file, or a file "+
		"of your own that is not a mount point, in a directory that you may write to", cause)
}

// syncDir makes a rename in dir durable. It succeeds if the directory is unreadable or cannot be synced at all.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer d.Close()
	if err := d.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// inherit gives f the owner, permissions and access control list of the file that f will replace.
func (p *destination) inherit(f *os.File) error {
	own, err := f.Stat()
	if err != nil {
		return err
	}
	old, is := p.info.Sys().(*syscall.Stat_t), own.Sys().(*syscall.Stat_t)
	if old.Uid != is.Uid || old.Gid != is.Gid {
		if err := f.Chown(int(old.Uid), int(old.Gid)); err != nil {
			return err
		}
	}
	if err := f.Chmod(p.info.Mode()); err != nil {
		return err
	}
	const aclName, aclMax = "system.posix_acl_access", 64 << 10
	acl := make([]byte, aclMax)
	if n, err := unix.Getxattr(p.path, aclName, acl); err == nil && n > 0 {
		return unix.Fsetxattr(int(f.Fd()), aclName, acl[:n], 0)
	}
	return nil
}

// overwriteFromMemory is for when no temporary file can be made, as in a container with a read-only root.
func (p *destination) overwriteFromMemory(src io.Reader) error {
	data, err := io.ReadAll(src)
	if err != nil {
		return err
	}
	return p.overwrite(bytes.NewReader(data), int64(len(data)))
}

// overwrite copies size bytes from src over the existing file. It first appends the part that makes the file longer, so
// that a full disk is noticed while the old contents are still intact.
func (p *destination) overwrite(src io.ReaderAt, size int64) error {
	f, err := os.OpenFile(p.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	old, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	copyRange := func(from, to int64) error {
		if _, err := io.Copy(io.NewOffsetWriter(f, from), io.NewSectionReader(src, from, to-from)); err != nil {
			return err
		}
		return f.Sync()
	}
	if size > old {
		if err := copyRange(old, size); err != nil {
			return errors.Join(err, f.Truncate(old))
		}
	}
	if err := copyRange(0, min(old, size)); err != nil {
		return fmt.Errorf("the file is partly overwritten: %w", err)
	}
	return errors.Join(f.Truncate(size), f.Sync())
}

// createTemp creates an empty file in the directory of path. Unlike os.CreateTemp, it uses the given mode and the
// umask.
func createTemp(path string, mode fs.FileMode) (*os.File, error) {
	for {
		name := filepath.Join(filepath.Dir(path), fmt.Sprintf(".paxbench-%08x.tmp", rand.Uint32()))
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
		if !os.IsExist(err) {
			return f, err
		}
	}
}

// discardTemp closes a file made by createTemp and removes it, unless it has been renamed.
func discardTemp(f *os.File) {
	_ = f.Close()
	_ = os.Remove(f.Name())
}

// open opens a pipe or a device for writing. It fails if a pipe gets no reader within limit.
func (p *destination) open(limit time.Duration) (*os.File, error) {
	if p.info.Mode()&fs.ModeNamedPipe == 0 {
		return os.OpenFile(p.path, os.O_WRONLY|unix.O_NOCTTY, 0)
	}
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		f, err := os.OpenFile(p.path, os.O_WRONLY|unix.O_NONBLOCK, 0)
		if !errors.Is(err, unix.ENXIO) { // ENXIO: the pipe has no reader
			return f, err
		}
		if time.Since(begin) >= limit {
			return nil, fmt.Errorf("the named pipe has no reader after %v; start the reading program first", limit)
		}
	}
}
