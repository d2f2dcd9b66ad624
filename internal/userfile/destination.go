package userfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// linksMax is the number of symbolic links that Linux follows in one path.
const linksMax = 40

// destination describes the file that an output path refers to.
type destination struct {
	path string      // with all symbolic links resolved
	fd   int         // the open descriptor that path names (as /dev/stdout does), or -1
	info fs.FileInfo // nil if the file does not exist yet
	mode fs.FileMode // permissions to create the file with

	atomic bool // a regular file must be replaced, and never overwritten
}

// resolve follows the symbolic links in path. It returns an error if the destination cannot take output.
func resolve(path string) (destination, error) {
	p := destination{fd: -1}
	var err error
	if p.path, p.fd, err = follow(path); err != nil {
		return p, err
	}
	p.info, err = os.Stat(p.path)
	if errors.Is(err, fs.ErrNotExist) && p.fd < 0 {
		return p, nil
	}
	if err != nil {
		return p, err
	}
	switch mode := p.info.Mode(); {
	case mode.IsDir():
		return p, errors.New("it is a directory; name a file")
	case p.fd >= 0:
	case mode&fs.ModeSocket != 0:
		return p, errors.New("it is a socket; name a file")
	case mode&fs.ModeDevice != 0 && mode&fs.ModeCharDevice == 0:
		return p, errors.New("it is a block device; name a file")
	}
	return p, nil
}

// follow returns the path that remains after resolving all symbolic links. That path need not exist. If a link leads to
// one of this process's descriptors, as /dev/stdout does, follow stops there and also returns the descriptor, because
// reopening the file would overwrite it from the start.
func follow(path string) (string, int, error) {
	own := fmt.Sprintf("/proc/%d/fd", os.Getpid())
	if !filepath.IsAbs(path) {
		here, err := os.Getwd()
		if err != nil {
			return "", -1, err
		}
		path = here + "/" + path // filepath.Join would remove "x/..", which is wrong if x is a symbolic link.
	}
	for range linksMax {
		dir, name := filepath.Split(path)
		real, err := filepath.EvalSymlinks(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return "", -1, fmt.Errorf("there is no directory %s", filepath.Clean(dir))
		case err != nil:
			return "", -1, err
		case name == "":
			return "", -1, errors.New("it is a directory; name a file")
		}
		path = filepath.Join(real, name)
		if fd, err := strconv.Atoi(name); err == nil && real == own {
			return path, fd, nil
		}
		to, err := os.Readlink(path)
		if err != nil { // path is not a symbolic link
			return path, -1, nil
		}
		if !filepath.IsAbs(to) {
			to = real + "/" + to
		}
		path = to
	}
	return "", -1, errors.New("too many levels of symbolic links")
}

// CheckOutput returns an error if path cannot be written to. It does not change the file.
func CheckOutput(path string) error {
	p, err := resolve(path)
	if err != nil {
		return err
	}
	switch {
	case p.fd >= 0:
		flags, err := unix.FcntlInt(uintptr(p.fd), unix.F_GETFL, 0)
		if err == nil && flags&unix.O_ACCMODE == unix.O_RDONLY {
			err = errors.New("it is open for reading only")
		}
		return err
	case p.info == nil:
		return checkNew(p.path)
	case p.info.Mode()&fs.ModeNamedPipe != 0: // don't open a pipe, because its reader may start later
		return unix.Access(p.path, unix.W_OK)
	}
	f, err := os.OpenFile(p.path, os.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return errors.Unwrap(err)
	}
	return f.Close()
}

// checkNew tries to create a file in the directory of path. Checking permissions is not enough, because root passes
// that check even in directories such as /proc.
func checkNew(path string) error {
	f, err := createTemp(path, 0o600)
	if err != nil {
		return fmt.Errorf("no file can be made in %s: %w", filepath.Dir(path), errors.Unwrap(err))
	}
	discardTemp(f)
	return nil
}

// CheckOutputDir returns an error if files cannot be written into the directory path. The directory need not exist yet.
func CheckOutputDir(path string) error {
	path, err := filepath.Abs(path)
	for err == nil {
		var info fs.FileInfo
		switch info, err = os.Stat(path); {
		case err == nil && !info.IsDir():
			return fmt.Errorf("%s is not a directory", path)
		case err == nil:
			return checkNew(filepath.Join(path, "x"))
		case errors.Is(err, fs.ErrNotExist):
			if _, link := os.Lstat(path); link == nil {
				return fmt.Errorf("%s is a broken symbolic link", path)
			}
			path, err = filepath.Dir(path), nil
		}
	}
	return err
}

// Same reports whether the paths a and b name the same file, so that one output would replace or corrupt the other. It
// returns false for terminals and other character devices.
func Same(a, b string) bool {
	p, errA := resolve(a)
	q, errB := resolve(b)
	if errA != nil || errB != nil {
		return false
	}
	if p.info == nil || q.info == nil {
		return p.info == q.info && p.path == q.path
	}
	return sameFile(p.info, q.info)
}

// IsFile reports whether path names the open file f. Like Same, it returns false for character devices.
func IsFile(path string, f *os.File) bool {
	p, err := resolve(path)
	if err != nil || p.info == nil {
		return false
	}
	info, err := f.Stat()
	return err == nil && sameFile(p.info, info)
}

func sameFile(a, b fs.FileInfo) bool { return a.Mode()&fs.ModeCharDevice == 0 && os.SameFile(a, b) }
