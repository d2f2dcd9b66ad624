//go:build !portable

package fileutil

import (
	"os"

	"golang.org/x/sys/unix"
)

// step is how many bytes of a removed file are freed at a time.
const step = 4 << 20

// RemoveInSteps is like os.Remove, but frees a large file's space in steps. It removes the name first, so that no process can
// open a partly truncated file.
func RemoveInSteps(name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return os.Remove(name)
	}
	defer CloseInSteps(f)
	return os.Remove(name)
}

// CloseInSteps closes a file that has been removed and is open for writing, and frees its space in steps.
func CloseInSteps(f *os.File) {
	defer f.Close() // closing frees the remaining space
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil || st.Size <= step || st.Nlink > 0 || !onlyUser(f) {
		return // the file is small, still has a name, or is open elsewhere
	}
	for size := st.Size - step; size > 0 && f.Truncate(size) == nil; size -= step {
	}
}

// onlyUser reports whether f is certainly the only open descriptor for the file in any process. It tests this by taking
// a write lease, which Linux grants only in that case.
func onlyUser(f *os.File) bool {
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return false
	}
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return err == nil
}
