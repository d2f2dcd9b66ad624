//go:build !portable

package machine

import (
	"os"

	"golang.org/x/sys/unix"
)

// Linux reports whether this build uses the features of Linux. The build tag "portable" turns them off.
const Linux = true

func datasync(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }

// blockBytes returns the unit of the block counts in s. It is not Bsize, which is the preferred size of a transfer.
func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Frsize) }

// Allocate gives f disk space for size bytes without writing them, or returns errors.ErrUnsupported.
func Allocate(f *os.File, size int64) error { return unix.Fallocate(int(f.Fd()), 0, 0, size) }
