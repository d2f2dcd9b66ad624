package machine

import (
	"os"

	"golang.org/x/sys/unix"
)

func datasync(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }

// blockBytes returns the unit of the block counts in s. It is not Bsize, which is the preferred size of a transfer.
func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Frsize) }
