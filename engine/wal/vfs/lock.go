package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"

	"github.com/paxbench/paxbench/internal/fileutil"
	"golang.org/x/sys/unix"
)

type osLock struct{ f *os.File }

// Lock uses flock. The kernel releases the lock when the process exits, so a crash leaves nothing to clean up.
func (osFS) Lock(name string) (io.Closer, error) {
	f, err := fileutil.OpenAsOwner(name, os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	if err := flock(f, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		defer f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, &LockedError{Name: name, PID: readPID(f)}
		}
		return nil, wrapUnsupported("locks", &fs.PathError{Op: "flock", Path: name, Err: err})
	}
	writePID(f)
	return &osLock{f}, nil
}

func flock(f *os.File, how int) error {
	for {
		if err := unix.Flock(int(f.Fd()), how); err != unix.EINTR {
			return err
		}
	}
}

func readPID(f *os.File) int {
	p := make([]byte, pidBytes)
	n, _ := f.ReadAt(p, 0)
	pid, _ := strconv.Atoi(string(bytes.TrimSpace(p[:n])))
	return pid
}

// pidBytes is the size of a lock file, which holds the process ID padded with spaces and a newline.
const pidBytes = 32

// writePID records this process as the lock's holder. It overwrites the file in place, because truncating it first
// would require a new block, which a full disk cannot supply. If the write fails, the lock is still held, but other
// processes cannot name the holder.
func writePID(f *os.File) {
	_, _ = f.WriteAt(fmt.Appendf(nil, "%-*d\n", pidBytes-1, os.Getpid()), 0)
}

// Close releases the lock. It keeps the file, because removing it would let two processes lock different files with the
// same name.
//
// The explicit unlock is necessary because a newly forked child holds a copy of the descriptor until it calls exec.
// Closing only our descriptor would leave the file locked for that moment.
func (l *osLock) Close() error {
	return errors.Join(flock(l.f, unix.LOCK_UN), l.f.Close())
}
