//go:build !linux || portable

package machine

import (
	"os"

	"golang.org/x/sys/unix"
)

// Linux reports whether this build uses the features of Linux. The build tag "portable" turns them off.
const Linux = false

func datasync(f *os.File) error { return f.Sync() }

func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
