//go:build unix

package machine

import (
	"math"

	"golang.org/x/sys/unix"
)

// RaiseFileLimit raises the soft open-file limit to the hard limit. The Go runtime does so at startup, but the limit
// may have been lowered since.
func RaiseFileLimit() {
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &l) == nil && l.Cur < l.Max {
		l.Cur = l.Max
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &l) // on failure, keep the current limit
	}
}

// FileLimit returns the process's current open-file limit, which may change at run time.
func FileLimit() int {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil || uint64(l.Cur) > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(l.Cur)
}
