//go:build unix

package openfiles

import (
	"math"

	"golang.org/x/sys/unix"
)

// RaiseLimit raises the soft open-file limit to the hard limit. The Go runtime does so at startup, but the limit
// may have been lowered since.
func RaiseLimit() {
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &l) == nil && l.Cur < l.Max {
		l.Cur = l.Max
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &l) // on failure, keep the current limit
	}
}

// Limit returns the process's current open-file limit, which may change at run time.
func Limit() int {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil || uint64(l.Cur) > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(l.Cur)
}
