//go:build !linux || portable

package machine

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Linux reports whether this build uses the features of Linux. The build tag "portable" turns them off.
const Linux = false

func datasync(f *os.File) error { return f.Sync() }

func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Bsize) }

// Allocate gives f disk space for size bytes without writing them, or returns errors.ErrUnsupported.
func Allocate(*os.File, int64) error { return errors.ErrUnsupported }
