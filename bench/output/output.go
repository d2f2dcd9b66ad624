// Package output is plumbing for the benchmark: it writes results to the path that the user chose.
//
// A regular file is replaced atomically where possible, and keeps its owner and permissions. Symbolic links are
// followed. Other files, such as a pipe or /dev/null, are written to and never replaced.
package output

import (
	"bytes"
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

// readerLimit is how long a write waits for a named pipe to get a reader.
const readerLimit = 10 * time.Second

// Write writes data to path.
func Write(path string, data []byte) error { return Copy(path, bytes.NewReader(data), 0o644) }

// Copy writes all of src to path. If it creates the file, the permissions are mode before the umask.
func Copy(path string, src io.Reader, mode fs.FileMode) error {
	p, err := resolve(path)
	p.mode = mode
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
	case p.mustOverwrite():
		return p.overwrite(src)
	}
	return p.replace(src)
}

// copyAndClose writes all of src to f and closes f.
func copyAndClose(f *os.File, src io.Reader) error {
	_, err := io.Copy(f, src)
	if closed := f.Close(); err == nil {
		err = closed
	}
	return err
}

// replace writes a temporary file and renames it to p.path. If permissions or a mount prevent that, it overwrites the
// existing file in place.
func (p *destination) replace(src io.Reader) error {
	f, err := createTemp(p.path, p.mode)
	if err == nil && p.info != nil {
		if err = p.inherit(f); err != nil {
			discardTemp(f)
		}
	}
	if err != nil {
		if p.info == nil {
			return err
		}
		return p.overwrite(src)
	}
	_, err = io.Copy(f, src)
	if err == nil {
		err = f.Sync() // otherwise a power loss could leave an empty file under the new name
	}
	if err == nil {
		err = os.Rename(f.Name(), p.path)
		if err != nil && p.info != nil { // for example, the file is bind-mounted into a container
			if _, err = f.Seek(0, io.SeekStart); err == nil {
				err = p.overwrite(f)
			}
		}
	}
	discardTemp(f)
	return err
}

// inherit gives f the owner and permissions of the file that f will replace.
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
	return f.Chmod(p.info.Mode())
}

// mustOverwrite reports whether the file has other hard links or an access control list. Replacing the file would lose
// both.
func (p *destination) mustOverwrite() bool {
	list, err := unix.Getxattr(p.path, "system.posix_acl_access", nil)
	return p.info.Sys().(*syscall.Stat_t).Nlink > 1 || err == nil && list > 0
}

func (p *destination) overwrite(src io.Reader) error {
	f, err := os.OpenFile(p.path, os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	return copyAndClose(f, src)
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
		if !isNoReader(err) {
			return f, err
		}
		if time.Since(begin) >= limit {
			return nil, fmt.Errorf("the named pipe has no reader after %v; start the reading program first", limit)
		}
	}
}
