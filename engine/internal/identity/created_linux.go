//go:build !portable

package identity

import "golang.org/x/sys/unix"

// created returns the time at which a file was created, in nanoseconds. ok is false if the file system does not say.
func created(file string) (at int64, ok bool) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, file, 0, unix.STATX_BTIME, &st)
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec), err == nil && st.Mask&unix.STATX_BTIME != 0
}
