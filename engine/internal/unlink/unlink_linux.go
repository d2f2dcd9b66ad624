package unlink

import (
	"os"

	"golang.org/x/sys/unix"
)

// step is how many bytes of a removed file are freed at a time.
const step = 4 << 20

// InSteps is os.Remove, but frees a large file in steps. The name goes first, so nobody opens a shortened file.
func InSteps(name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return os.Remove(name)
	}
	defer f.Close() // frees what is left
	if err := os.Remove(name); err != nil {
		return err
	}
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil || st.Size <= step || st.Nlink > 0 || !onlyUser(f) {
		return nil // it is small, or others still need it: a hard link, a peer that is being sent it, an operator's copy
	}
	for size := st.Size - step; size > 0 && f.Truncate(size) == nil; size -= step {
	}
	return nil
}

// onlyUser reports whether it is certain that nobody else has the file open, in any process. Only then does Linux grant a write lease.
func onlyUser(f *os.File) bool {
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return false
	}
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return err == nil
}
